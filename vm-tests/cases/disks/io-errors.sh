#!/bin/bash
# A disk stays in its slot and gives errors. Once, and its copy is attached again; again and again, and it is made anew elsewhere. A volume group
# that was there before holdfast becomes a pool's.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

# The serial of the disk that db.0 of box2 lies on.
disk_of_lv() {
    box 2 "for disk in /dev/disk/by-id/virtio-*; do
            ! lvs --noheadings -o devices holdfast-main/db.0 | grep -q \"\$(readlink -f \$disk)(\" || echo \${disk##*/virtio-}
        done"
}

# db's copy on box2 fails once more.
give_errors() {
    box 2 "dmesg | grep -- '-> Failed' | wc -l >/run/errors"
    fail_lv 2 db.0
    until_box 2 60 "[ \$(dmesg | grep -c -- '-> Failed') -gt \$(cat /run/errors) ]"
}

"$LAB" add-disk box2 4G >/dev/null
until_box 2 60 "[ \$(vgs --noheadings -o pv_count holdfast-main) = 2 ]"
make_volume 1 db "size=64M place=box1,box2"
use 1 db
start_writer 1 db
bad=$(disk_of_lv)
place=/cluster/nodes/box2/disks/$(box 2 "basename \$(readlink -f /dev/disk/by-id/virtio-$bad)")

say "$bad gives an error: nobody who writes hears of it, and the copy is attached again"
give_errors
until_box 1 120 "grep -x UpToDate $V/db/on/box2/disk"
writer_goes_on 1 db
expect_eq "its state" "$(box 1 cat "$place/state")" claimed

say "again and again: it gets nothing new, and the copy that it cuts off after that is made anew on another disk"
for _ in 1 2; do
    give_errors
    until_box 1 240 "grep -x UpToDate $V/db/on/box2/disk"
done
until_box 1 30 "grep -x failing $place/state"
expect_eq "the disk that db is on" "$(disk_of_lv)" "$bad"
give_errors
until_box 1 240 "grep -x UpToDate $V/db/on/box2/disk"
expect_eq "its state" "$(box 1 cat "$place/state")" failing
must box 1 "grep '$(basename "$place") .*$bad.* is about to fail: it returned repeated' /cluster/health"
[ "$(disk_of_lv)" != "$bad" ] || fail "db is still on $bad"
writer_goes_on 1 db

say "one that says itself that it fails (SMART) is named before it gives an error"
good=$(disk_of_lv)
must box 2 "echo '{\"smart_status\":{\"passed\":false}}' >/run/smart
    printf '#!/bin/sh\ncase \"\$*\" in *%s) cat /run/smart; exit 8 ;; esac\n' \$(readlink -f /dev/disk/by-id/virtio-$good) >/usr/sbin/smartctl
    chmod +x /usr/sbin/smartctl && systemctl restart holdfast"
until_box 1 90 "grep '$good.* is about to fail: SMART reports that it is failing (on it: .*db' /cluster/health"
must box 2 "rm /usr/sbin/smartctl && systemctl restart holdfast"
until_box 1 90 "! grep SMART /cluster/health"
writer_goes_on 1 db

say "emptied, pulled out and put in again, it is room"
# A daemon that has just begun has not told its disks yet.
until_box 1 60 "echo none >$place/pool"
until_box 1 240 "grep -x blank $place/state"
must "$LAB" pull-disk box2 "$bad"
# A box that never saw it gone takes it for the same.
until_box 1 60 "[ ! -e $place ]"
must "$LAB" add-disk box2 4G --serial "$bad"
place=/cluster/nodes/box2/disks/$(box 2 "udevadm settle; basename \$(readlink -f /dev/disk/by-id/virtio-$bad)")
until_box 1 60 "grep 'released from its pool' $place/reason"
must box 1 "echo main >$place/pool"
until_box 1 60 "grep -x claimed $place/state"
healthy 240
ends_whole 1 2 db

say "a volume group that was there before becomes a pool's, as soon as nothing of it is open"
must box 1 "echo none >/cluster/pools/main/claim && mkdir /cluster/pools/old"
one=$("$LAB" add-disk box3 512M) two=$("$LAB" add-disk box3 512M)
must box 3 "udevadm settle && vgcreate vg0 /dev/disk/by-id/virtio-$one /dev/disk/by-id/virtio-$two
    lvcreate -Wn -n mine -L 600M vg0 && mkfs.ext4 -q /dev/vg0/mine && mount /dev/vg0/mine /mnt && echo kept >/mnt/letter"
place=/cluster/nodes/box3/disks/$(box 3 "basename \$(readlink -f /dev/disk/by-id/virtio-$one)")
until_box 1 60 "grep -x \"LVM's volume group vg0\" $place/reason"
must_fail box 1 "echo old >$place/pool"
must box 1 "echo 'old adopt=vg0' >$place/pool"
until_box 1 60 "grep 'vg0/mine is open' /cluster/health"
must box 3 "umount /mnt"
until_box 1 120 "[ \$(grep -lx old /cluster/nodes/box3/disks/*/pool | wc -l) = 2 ] && grep -x claimed $place/state"
must box 3 "udevadm trigger --settle --action=change /dev/holdfast-old/mine; ! udevadm info /dev/holdfast-old/mine | grep SYSTEMD_READY=0"
must box 3 "mount /dev/holdfast-old/mine /mnt && grep -x kept /mnt/letter && umount /mnt"
must box 1 "mkdir $V/there && echo size=64M pool=old replicas=1 >$V/there/spec && holdfast wait there"
must box 3 "lvs holdfast-old/there.0 && udevadm info /dev/holdfast-old/there.0 | grep SYSTEMD_READY=0"
remove_volume 1 there
healthy 60
