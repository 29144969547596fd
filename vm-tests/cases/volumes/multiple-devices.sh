#!/bin/bash
# A volume with two devices: both are written, grow, move, lose a disk, a box and all power together, and are had back from the trash.
# deadline: 1800
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

must box 2 "mkdir $V/db && mkdir $V/db/devices/1"
must_fail box 2 "echo 'size=64M place=box2,box3' >$V/db/spec"
must box 2 "echo 48M >$V/db/devices/1/size && echo 'size=64M place=box2,box3' >$V/db/spec"
must box 2 "holdfast wait db --synced --timeout 600"
must_fail box 2 "mkdir $V/db/devices/2"

# with_second N: box N has the second one's file system mounted on /mnt/second.
with_second() {
    must box "$1" "mkdir -p /mnt/second && mount /dev/holdfast/db@1 /mnt/second"
}
# Both files are as they were written.
whole() {
    must box "$1" "cd /mnt && sha256sum -c db/sum"
}

use 2 db
must box 2 "mkfs.ext4 -q $V/db/devices/1/device"
with_second 2
must box 2 "cd /mnt && head -c 9000000 /dev/urandom >db/file && head -c 9000000 /dev/urandom >second/file &&
    sha256sum db/file second/file >db/sum && sync"
start_writer 2 db

say "the second one grows, then the first"
must box 2 "echo 96M >$V/db/devices/1/size"
until_box 2 120 "[ \$(blockdev --getsize64 /dev/holdfast/db@1) -ge $((96 << 20)) ]"
must box 2 "echo 80M >$V/db/size"
until_box 2 120 "[ \$(blockdev --getsize64 /dev/holdfast/db) -ge $((80 << 20)) ]"
must box 2 "holdfast wait db --synced --timeout 600 && resize2fs /dev/holdfast/db@1 && resize2fs /dev/holdfast/db"

say "one of box3's two loses its disk, and has it again"
second=$(box 3 "basename \$(readlink -f /dev/holdfast/db@1)")
must box 3 "drbdsetup detach ${second#drbd}"
until_box 3 60 "drbdsetup status db --verbose | grep -c ' disk:UpToDate' | grep -x 2"
must box 2 "holdfast wait db --synced --timeout 600"

say "the copy on box3 moves to box1, in use"
must box 2 "echo box1 one-copy=yes >$V/db/on/box3/move-to"
until_box 2 240 "grep -qx UpToDate $V/db/on/box1/disk && ! grep -qx replica $V/db/on/box3/kind"
must box 2 "holdfast wait db --synced --timeout 600"
until_box 3 60 "! lvs holdfast-main/db.0 && ! lvs holdfast-main/db.1"

# Its old box votes again, as a tie-breaker, when it has let go of it.
[ "$GENERATION" = 8 ] || until_box 2 120 "grep -q 'any 1 can be lost now' $V/db/status"

say "box1 is without power, and misses what is written"
must "$LAB" power-off box1
must box 2 "cd /mnt && head -c 9000000 /dev/urandom >second/file && sha256sum db/file second/file >db/sum && sync"
writer_goes_on 2 db
must "$LAB" power-on box1
must box 2 "holdfast wait db --synced --timeout 600"
stop_writer 2 db
count=$(acked 2 db)
must box 2 "umount /mnt/second"
unmount 2 db

say "all boxes lose power; box1 has all of both"
for number in 1 2 3; do must "$LAB" power-off box$number; done
for number in 1 2 3; do must "$LAB" power-on box$number; done
healthy 300
mount_on 1 db
with_second 1
whole 1
has_numbers 1 db "$count"
must box 1 "umount /mnt/second"
unmount 1 db

say "removed, and had back"
until_box 1 30 "rmdir $V/db"
until_box 1 120 "! grep -q dying /cluster/status && [ ! -e /dev/holdfast/db@1 ]"
must box 1 "mv /cluster/trash/db@* $V/db && holdfast wait db --synced --timeout 600"
mount_on 2 db
with_second 2
whole 2
must box 2 "umount /mnt/second"
unmount 2 db
remove_volume 2 db
for number in 1 2; do must box $number "lvs --noheadings -o lv_name >/run/lvs && ! grep db /run/lvs"; done
[ "$(box 1 cat /cluster/leader)" = box1 ] || hand_to_box 1
