# Helpers for a real guest, guest.s, on the volume `web`. Its copies are on box2 and box3. box1 leads, and logs the guest's writes.
# It runs without SMM, which its BIOS would enter for each request: with it, an emulated migration has left the guest executing garbage.
# shellcheck shell=bash

LIB=$(dirname "$LAB")/lib
GUEST_LOG=/run/guest.log
# Not a multiple of 256 KiB. For such sizes, QEMU 7.2 clears the dirty bitmap without resetting the emulator's TLB
# (cpu_physical_memory_sync_dirty_bitmap), so a migration can miss writes to memory and corrupt the guest. KVM is not affected.
GUEST_MEMORY=16392k

# guest_cluster: a fresh cluster of three boxes with QEMU and libvirt.
guest_cluster() {
    export LAB_MEMORY=1536 LAB_PACKAGES=qemu-system-x86,qemu-utils,libvirt-daemon-system,libvirt-clients,virtinst,openssh-server
    must "$LAB" down
    need_cluster 3
}

# assemble_guest N DEVICE: box N writes the guest to the device, and box1 begins a new log.
assemble_guest() {
    local folder
    folder=$(mktemp -d)
    must as --32 -o "$folder/guest.o" "$LIB/guest.s"
    must ld -m elf_i386 -Ttext 0x7c00 -e 0x7c00 --oformat binary -o "$folder/guest" "$folder/guest.o"
    must box "$1" "dd of=$2 bs=4k conv=sync,fsync iflag=fullblock status=none" <"$folder/guest"
    rm -r "$folder"

    must box 1 "cat >/run/guest_log.py; pkill -f '^python3 /run/guest_log'
        setsid python3 /run/guest_log.py >$GUEST_LOG 2>&1 </dev/null &" <"$LIB/guest_log.py"
}

make_guest_volume() {
    make_volume 1 web "size=64M place=box2,box3"
    promote 2 web
    assemble_guest 2 /dev/holdfast/web
    demote 2 web
}

# guest_writes PATTERN: a box whose number matches the regular expression acknowledges more writes.
guest_writes() {
    local count="grep -c ' box$1 wrote' $GUEST_LOG" before
    before=$(box 1 "$count; true")
    until_box 1 60 "[ \$($count) -gt $((before + 5)) ] || grep -E 'stale|repeated' $GUEST_LOG || ! tail -n 3 $GUEST_LOG"
    guest_lost_nothing
}

# The guest has read nothing stale, and no acknowledged write was lost.
guest_lost_nothing() {
    expect_eq "the guest's complaints" "$(box 1 "grep -v -E ' (wrote|failed)$' $GUEST_LOG; true")" ""
}

guest_had_no_error() {
    expect_eq "the guest's I/O errors" "$(box 1 "grep failed $GUEST_LOG; true")" ""
}

# longest_gap COMMAND...: prints the milliseconds of the longest time between two writes while the command runs.
longest_gap() {
    local first
    first=$(box 1 "wc -l <$GUEST_LOG")
    "$@" >&2
    box 1 "awk 'NR > $first && \$1 - last > gap { gap = \$1 - last } { last = \$1 } END { print gap }' $GUEST_LOG"
}

# say_gap WHAT COMMAND...
say_gap() {
    local gap
    gap=$(longest_gap "${@:2}") || exit
    say "$1: the longest gap between writes was $gap ms"
}

# drop_on N RULE...: box N drops the incoming packets that match one of these rules of nftables.
drop_on() {
    local rule rules=''
    for rule in "${@:2}"; do rules+="$rule drop; "; done
    must box "$1" "nft 'table inet fault { chain in { type filter hook input priority 0; $rules}; }'"
}

# cut_replication A B: only the volume's link between these boxes fails.
cut_replication() {
    local port
    port=$(box "$1" "sed -n 's/.*address .*:\([0-9]*\);.*/\1/p' /etc/drbd.d/web.res | head -n 1")
    drop_on "$1" "ip saddr 10.77.0.$2 tcp "{sport,dport}" $port"
    drop_on "$2" "ip saddr 10.77.0.$1 tcp "{sport,dport}" $port"
}

# drop_nothing N...
drop_nothing() {
    local number
    for number; do must box "$number" "nft flush ruleset"; done
}

# On DRBD 8.4 a box stays Primary after it has closed the device.
release_roles() {
    [ "$GENERATION" = 9 ] || until_box 1 60 "for on in box2 box3; do echo secondary >$V/web/on/\$on/role; done"
    until_box 1 60 "grep -x -- - $V/web/used-by"
}

# The copies have rejoined without a command.
until_rejoined() {
    must box 1 "holdfast wait web --synced --timeout 400"
    healthy 120
}

# Plain QEMU. With -blockdev it keeps the disk open for writing from its start to its end, as under Proxmox.

# install_qemu N: the host's QEMU becomes that of box N, whose image then needs none.
install_qemu() {
    local files=/var/tmp/qemu-system-x86_64
    QEMU="env LD_LIBRARY_PATH=$files QEMU_MODULE_DIR=$files $files/qemu-system-x86_64 -L $files"
    copy_program "$1" qemu-system-x86_64
    # Not every QEMU has TCG as a module.
    { echo /usr/share/seabios/bios-256k.bin; echo /usr/share/qemu/kvmvapic.bin; find /usr/lib/*/qemu -name accel-tcg-x86_64.so; } |
        tar -chP --transform 's|.*/||' -T - | must box "$1" "tar -C $files -x"
}

# start_qemu N [OPTION...]: on box N, with the disk DISK.
start_qemu() {
    must box "$1" "${QEMU:-qemu-system-x86_64} -machine smm=off -accel tcg,tb-size=8 -m $GUEST_MEMORY -nodefaults -display none \
        -daemonize -pidfile /run/qemu.pid -blockdev driver=host_device,node-name=disk,filename=${DISK:-/dev/holdfast/web},cache.direct=on \
        -device virtio-blk-pci,drive=disk -serial udp:10.77.0.1:4000 -monitor tcp:127.0.0.1:4444,server,nowait ${*:2}"
}

# receive_qemu N: it waits on box N for a migration.
receive_qemu() {
    start_qemu "$1" -incoming tcp:0.0.0.0:4445
}

# migrate_qemu FROM TO: only begins it.
migrate_qemu() {
    must box "$1" "exec 3<>/dev/tcp/127.0.0.1/4444; echo migrate -d tcp:10.77.0.$2:4445 >&3; head -n 2 <&3 >/dev/null"
}

# kill_qemu N...: if it runs there.
kill_qemu() {
    local number
    for number; do
        must box "$number" "[ ! -e /run/qemu.pid ] || { kill -9 \$(cat /run/qemu.pid); rm /run/qemu.pid; }"
    done
}

# libvirt

# domain NAME DEVICE [XML OF MORE DEVICES]: the XML of the guest. libvirt rounds memory to MiB, so QEMU's own options override it.
domain() {
    echo "<domain type='qemu' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
        <name>$1</name><uuid>$(md5sum <<<"$1" | cut -c 1-32)</uuid><memory unit='MiB'>16</memory>
        <os><type machine='pc'>hvm</type></os><features><acpi/><smm state='off'/><tcg><tb-cache unit='MiB'>8</tb-cache></tcg></features>
        <devices><controller type='usb' model='none'/><memballoon model='none'/>${3:-}
        <disk type='block'><driver name='qemu' type='raw' cache='none'/><source dev='$2'/><target dev='vda' bus='virtio'/></disk>
        <serial type='udp'><source mode='connect' host='10.77.0.1' service='4000'/></serial></devices>
        <qemu:commandline>$(printf "<qemu:arg value='%s'/>" -m size=$GUEST_MEMORY -machine memory-backend=unaligned \
            -object "memory-backend-ram,id=unaligned,size=$GUEST_MEMORY")</qemu:commandline></domain>"
}

# The libvirts of all boxes reach each other. The boxes share an image, so each needs an identity of its own.
connect_libvirts() {
    local number key
    key=$(box 1 "ssh-keygen -q -t ed25519 -N '' -f /run/key && tar -C /run -c key key.pub | base64 -w 0")
    for number in 1 2 3; do
        must box $number "mkdir -p /root/.ssh && cd /root/.ssh && base64 -d <<<$key | tar -x && mv key id_ed25519 && mv key.pub authorized_keys &&
            echo 'StrictHostKeyChecking accept-new' >config &&
            echo 'host_uuid = \"00000000-0000-4000-8000-00000000000$number\"' >>/etc/libvirt/libvirtd.conf &&
            systemctl restart libvirtd && sync"
    done
}

# power_on_libvirt N: a box resumes from a state in which libvirt had read the image's /etc, so that is restarted.
power_on_libvirt() {
    must "$LAB" power-on "box$1"
    must box "$1" "systemctl restart libvirtd"
}

# define_domain N NAME DEVICE [XML OF MORE DEVICES]
define_domain() {
    domain "${@:2}" | must box "$1" "cat >/run/domain.xml && virsh -q define /run/domain.xml && sync"
}

# serve_guest: it runs as a service, and has written.
serve_guest() {
    must box 1 "echo vm=web >$V/web/serve && holdfast wait web --timeout 300"
    guest_writes .
}

# The number of the box that runs the service.
guest_box() {
    box 1 "sed -n '1s/^running on box//p' $V/web/serving" | grep . || fail "web does not run"
}

# move_guest N: a planned move, until the guest writes there.
move_guest() {
    must box 1 "echo box$1 >$V/web/serve-on && holdfast wait web --timeout 300"
    guest_writes "$1"
}

# How often a QEMU of box2 and box3 was started other than for a migration.
boots() {
    local count='grep -e "^-msg" -e "^-incoming" /var/log/libvirt/qemu/web.log 2>/dev/null | awk "{ n += /msg/ ? 1 : -1 } END { print n + 0 }"'
    echo $(($(box 2 "$count") + $(box 3 "$count")))
}
