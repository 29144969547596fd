#!/bin/bash
# DRBD 9: box4 has one of three copies, is off, and is removed. box3's kernel is not told and goes on counting it. box4 comes back, and
# box3 is cut off from box2: only one of them can be written. Then the volume is restored from the trash, with a quorum from the start.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "the quorum of a volume is DRBD 9's"
need_cluster 4

make_volume 1 db "size=64M replicas=3 place=box2,box3,box4"
use 2 db
unmount 2 db

say "box4 is off and is removed; the tie-breaker waits for box3"
must box 3 "mount --bind /etc/drbd.d/db.res /etc/drbd.d/db.res"
must "$LAB" power-off box4
until_box 1 60 "grep -w away /cluster/nodes/box4/state"
until_box 1 120 "rmdir /cluster/nodes/box4"
must_fail box 1 "ls /cluster/nodes/box4"
until_box 2 60 "drbdsetup status db | grep -w box1"
until_box 1 60 "grep 'volumes/db: waits for box3' /cluster/debug/plan"
must_fail box 1 "drbdsetup status db"

say "box2 and box3 lose each other, and box4 comes back"
must "$LAB" cut box2 box3
must "$LAB" power-on box4
until_box 2 60 "drbdsetup status db | grep quorum:no"
must box 2 "dd if=/dev/zero of=/dev/holdfast/db count=0 conv=notrunc 2>&1 | grep 'Read-only file system'"
until_box 3 180 "mkdir -p /mnt/db && mount --read-write /dev/holdfast/db /mnt/db"
must box 3 "echo newest >/mnt/db/letter && umount /mnt/db"

say "box3 is told, and nothing is missing"
must "$LAB" mend
must box 3 "umount /etc/drbd.d/db.res"
must box 1 "echo replicas=2 place=box2,box3 >$V/db/spec"
until_box 1 180 "[ \$(drbdsetup status db | grep -c peer-disk:UpToDate) = 2 ]"
mount_on 2 db
expect_eq "what box2 reads" "$(box 2 cat /mnt/db/letter)" newest
unmount 2 db

say "db is restored while its copies are apart"
until_box 1 60 "rmdir $V/db"
must "$LAB" cut box2 box3
until_box 1 120 "mv /cluster/trash/db@* $V/db"
until_box 2 60 "drbdsetup status db | grep quorum:no"
until_box 3 60 "drbdsetup status db | grep quorum:no"
must "$LAB" mend
must box 2 "holdfast wait db --synced --timeout 600"
mount_on 3 db
expect_eq "what box3 reads" "$(box 3 cat /mnt/db/letter)" newest
unmount 3 db
remove_volume 1 db
must "$LAB" down
