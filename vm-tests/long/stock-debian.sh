#!/bin/bash
# A box that has holdfast's package comes back after a reboot, a power cut, and without one of its disks, with its volume
# mounted by /etc/fstab; nobody waits for a volume before they can log in. On ordinary Debian: its own kernel, initramfs and units.
# An upgrade and the removal of the package touch no volume.
# DEB names the package, if it was made before. RELEASES="bookworm trixie" names the releases, one after the other.
# PARTS names what is done on each: one_box (if not said), three_boxes, by_hand. BOXES=3 is the first two.
# QUICK=yes: only the reboot and the power cut. DRBD_MODULES=DIR has DRBD 9's modules for the release's kernel.
# deadline: 5400
exec {typed}<&0 # lib/common.sh closes it
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/stock.sh"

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
    is_well n1
    volume n1 "size=64M place=n1,n2"
    # health is ok during the initial sync.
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

[ "${BOXES:-1}" != 3 ] || PARTS="one_box three_boxes"
for release in ${RELEASES:-bookworm}; do
    install "$release"
    for part in ${PARTS:-one_box}; do "$part" "$release"; done
done
