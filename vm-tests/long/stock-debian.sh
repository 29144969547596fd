#!/bin/bash
# A box that has holdfast's package comes back after a reboot, a power cut, and without one of its disks, with its volume
# mounted by /etc/fstab; nobody waits for a volume before they can log in. On ordinary Debian: its own kernel, initramfs and units.
# An upgrade and the removal of the package touch no volume.
# DEB names the package, if it was made before. RELEASES="bookworm trixie" names the releases, one after the other.
# PARTS names what is done on each: one_box (if not said), thin_pool, three_boxes, by_hand. BOXES=3 adds three_boxes.
# QUICK=yes: only the reboot and the power cut. DRBD_MODULES=DIR has DRBD 9's modules for the release's kernel.
# deadline: 5400
exec {typed}<&0 # lib/common.sh closes it
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/stock.sh"
. "$(dirname "$0")/../lib/stock-fstab.sh"
. "$(dirname "$0")/../lib/thin-check.sh"

one_box() {
    local disk
    for disk in first second; do truncate -s 1G "$work/$disk"; done
    must "$stock/image.sh" box "$work" n1 10.9.0.1
    on n1 "$work/first"
    must at n1 "holdfast init --disk /dev/vdb --name stock"
    eventually 60 at n1 "grep -x n1 /cluster/leader"
    must at n1 "grep '^$([ -n "${DRBD_MODULES:-}" ] && echo 9 || echo 8)\.' /cluster/nodes/n1/drbd"
    volume n1 "size=64M replicas=1"
    must "$stock/box.py" plug "$work" n1 2 "$work/second"
    eventually 60 at n1 "grep -x claimed /cluster/nodes/n1/disks/vdc/state"

    say "$1: a reboot"
    must "$stock/box.py" reboot "$work" n1
    mounted n1
    at n1 "systemd-analyze; lvs; ps -C holdfast -o rss,args; systemctl --failed --no-legend" || :

    say "$1: a power cut, and a disk that had nothing on it is gone"
    must "$stock/box.py" off "$work" n1
    on n1 "$work/first"
    eventually 200 at n1 "grep -x 'by itself' /srv/db/letter"
    eventually 60 at n1 "grep 'disks/vdc .* is missing' /cluster/health"
    must "$stock/box.py" plug "$work" n1 2 "$work/second"
    mounted n1
    if [ -n "${QUICK:-}" ]; then
        end_all
        return
    fi

    say "$1: the disk with the volume is gone; people can log in, and the volume is mounted when the disk is there"
    must "$stock/box.py" off "$work" n1
    on n1 - "$work/second"
    eventually 120 at n1 "systemctl is-active systemd-user-sessions"
    must at n1 "! grep ' /srv/db ' /proc/mounts; ! systemctl is-failed local-fs.target remote-fs.target"
    must "$stock/box.py" plug "$work" n1 1 "$work/first"
    eventually 120 at n1 "grep -x n1 /cluster/volumes/db/used-by"
    must at n1 "systemctl start srv-db.mount"
    mounted n1

    say "$1: a line of fstab without any of these options"
    must at n1 "sed -i 's/_netdev,nofail,[^ ]*/defaults/' /etc/fstab && sync"
    must "$stock/box.py" reboot "$work" n1
    eventually 200 at n1 "grep -x 'by itself' /srv/db/letter"
    must at n1 "systemctl is-active holdfast local-fs.target && ! journalctl -b | grep -i 'ordering cycle'"

    say "$1: an upgrade restarts the daemon and nothing else; a purge leaves the volume in use"
    # Without triggers: a new initramfs takes minutes in here, and image.sh has made one.
    must at n1 "pid=\$(systemctl show -P MainPID holdfast) && dpkg --no-triggers -i /root/holdfast.deb && systemctl is-active holdfast &&
        [ \"\$(systemctl show -P MainPID holdfast)\" != \"\$pid\" ] && echo upgraded >/srv/db/letter && sync"
    must at n1 "dpkg --no-triggers --purge holdfast | grep 'vgremove holdfast-main' && ! systemctl is-active holdfast &&
        echo purged >/srv/db/letter && sync && grep ' /srv/db ' /proc/mounts"
    end_all
}

# time_to_mount: cuts n1's power, and sets TAKEN to the seconds from power-on until db is mounted. The box's own clock tells, so
# that no polling slows its boot.
time_to_mount() {
    must at n1 sync
    must "$stock/box.py" off "$work" n1
    on n1 "$work/first"
    must at n1 "systemctl start srv-db.mount"
    TAKEN=$(($(at n1 "systemctl show -P ActiveEnterTimestampMonotonic srv-db.mount") / 1000000))
    mounted n1
}

# all_is_back FULL_CHECKS: every line of fstab is mounted, after so many full checks of the thin pool in all.
all_is_back() {
    mounted n1
    check_fstab_lines n1
    eventually 60 at n1 "[ -b /cluster/volumes/db/snapshots/s/device ] && [ -b /dev/holdfast-main/mine ]"
    # LVM starts this unit only for a group that the initramfs has left alone.
    must at n1 "journalctl -b -o cat | grep 'Started.*lvm-activate-holdfast-main'"
    expect_eq "the number of full checks" "$(at n1 "wc -l </root/full-checks")" "$1"
}

# make_other_module: /root/drbd.ko in the next box is its DRBD module, version LOADED, relabelled as version OTHER and unsigned.
make_other_module() {
    local module
    module=$(find "$work"/tree/usr/lib/modules/*/{updates,kernel} -name 'drbd.ko*' 2>/dev/null | head -n 1)
    LOADED=$(modinfo -F version "$module")
    OTHER=${LOADED%?}$(((${LOADED: -1} + 1) % 10))
    xz -dcf "$module" | perl -0777 -pe "s/\Q$LOADED\E/$OTHER/g; s/~Module signature appended~\n\$//" >"$work/tree/root/drbd.ko"
}

# close_volumes: n1 stops using its thin pool.
close_volumes() {
    must at n1 "systemctl stop \$(systemctl list-units --plain --no-legend -t mount,swap | cut -d ' ' -f 1 |
        xargs -d '\n' -I{} find /run/systemd/generator.early -maxdepth 1 -type f -name {} -printf '%f ') holdfast && drbdadm down all"
}

# The thin pool that the README creates, a full thin_check that takes 200 s, lines of fstab that depend on volumes, and a new module.
thin_pool() {
    local plain
    rm -f "$work/first" && truncate -s 2G "$work/first"
    make_other_module
    must "$stock/image.sh" box "$work" n1 10.9.0.1
    on n1 "$work/first"
    must at n1 "holdfast init --disk /dev/vdb --thin --name stock"
    eventually 60 at n1 "grep -x n1 /cluster/leader"
    volume n1 "size=64M replicas=1"
    add_fstab_lines n1
    must at n1 "echo 60s >/cluster/snapshot-pause && mkdir /cluster/volumes/db/snapshots/s && holdfast wait --timeout 120 db@s"
    must at n1 "lvcreate -qq -L 4M -n mine holdfast-main"

    say "$1: a power cut, and another with a slow thin_check"
    time_to_mount
    plain=$TAKEN
    must at n1 "$(slow_thin_check 'sleep 200')"
    time_to_mount
    say "$1: power-on to mount: $TAKEN s with the slow thin_check, $plain s without, ratio $(awk "BEGIN { printf \"%.2f\", $TAKEN / $plain }")"
    all_is_back 0

    say "$1: a reboot with another DRBD module"
    TIMEOUT=900 must at n1 "cd /lib/modules/* && rm -f updates/drbd.ko && install -D -t updates/dkms /root/drbd.ko && depmod"
    eventually 60 at n1 "grep 'DRBD $OTHER is installed, but $LOADED is running' /cluster/health"
    must "$stock/box.py" reboot "$work" n1
    all_is_back 0
    must at n1 "grep -x $OTHER /sys/module/drbd/version && ! grep 'is installed, but' /cluster/health"

    say "$1: a shutdown with an unused pool, and a boot without its disk"
    close_volumes
    must at n1 "systemctl --no-block poweroff"
    eventually 120 grep -a 'reboot: Power down' "$work/n1.console"
    on n1
    check_fstab_without_volume n1
    expect_eq "the number of full checks" "$(at n1 "wc -l </root/full-checks")" 0

    say "$1: a flagged pool, and a power cut during its check"
    must "$stock/box.py" plug "$work" n1 1 "$work/first"
    eventually 120 at n1 "grep -x n1 /cluster/volumes/db/used-by"
    close_volumes
    must at n1 "$(flag_thin_pool holdfast-main)"
    must at n1 "systemctl start holdfast"
    eventually 60 at n1 "grep . /root/full-checks"
    must "$stock/box.py" off "$work" n1
    on n1 "$work/first"
    eventually 120 at n1 "grep 'waits for thin_check' /cluster/volumes/db/state"
    eventually 30 at n1 "echo 2d >/cluster/trash-keep"
    must at n1 "pgrep -x slow-check && systemctl is-active systemd-user-sessions"
    all_is_back 2
    end_all
}

# all_on: n1 to n3 get power at the same time.
all_on() {
    local n pid pids=()
    started=(n1 n2 n3)
    for n in 1 2 3; do
        on "n$n" "$work/disk$n" &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do wait "$pid" || fail "a box did not come up"; done
}

# three_new: n1 to n3, each with the package and a blank disk.
three_new() {
    local n
    for n in 1 2 3; do
        truncate -s 1G "$work/disk$n"
        must "$stock/image.sh" box "$work" "n$n" "10.9.0.$n"
    done
    all_on
}

by_hand() {
    three_new
    echo "n1, n2 and n3 are up, each with a blank /dev/vdb. In another terminal:"
    echo "    $stock/box.py sh $work n1 'holdfast init --disk /dev/vdb --name lab'"
    echo "    $stock/box.py reboot $work n1"
    read -r -u "$typed" -p "Enter ends them. " || :
    end_all
}

three_boxes() {
    local n join
    three_new
    must at n1 "holdfast init --disk /dev/vdb --name stock"
    for n in 2 3; do
        eventually 60 at n1 "grep -x n1 /cluster/leader"
        join=$(at n1 "cat /cluster/token")
        must at "n$n" "holdfast join $join"
    done
    for n in 2 3; do eventually 60 at n1 "grep -x claimed /cluster/nodes/n$n/disks/vdb/state"; done
    is_well n1
    volume n1 "size=64M place=n1,n2"
    eventually 120 at n1 "holdfast wait --synced --timeout 30 db"
    for n in 3 2 1; do
        say "$1: n$n of three boxes reboots"
        must "$stock/box.py" reboot "$work" "n$n"
        mounted n1
    done
    say "$1: three boxes, cut off all at once"
    end_all
    all_on
    mounted n1
    end_all
}

[ "${BOXES:-1}" != 3 ] || PARTS="${PARTS:-one_box} three_boxes"
for release in ${RELEASES:-bookworm}; do
    install "$release"
    for part in ${PARTS:-one_box}; do "$part" "$release"; done
done
