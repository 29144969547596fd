#!/bin/bash
# DRBD 9: box3 has one of two copies, is off, and is removed. The client's kernel is not told, so box2 goes on counting box3, too. box3
# comes back, and is written while box2 is off. The volume stops until the two have met again, and nothing is lost.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "the quorum of a volume is DRBD 9's"
need_cluster 4

make_volume 1 db "size=64M place=box2,box3"
must box 1 "mkdir -p $V/db/on/box1 && echo client >$V/db/on/box1/kind"
until_box 2 120 "drbdsetup status db | grep -w box1 && ! drbdsetup status db | grep -w box4"
until_box 3 120 "! drbdsetup status db | grep -w box4"
until_box 1 120 "! grep -w box4 /etc/drbd.d/db.res && ! grep volumes/db /cluster/debug/plan"
use 2 db
unmount 2 db

say "box3 is off and is removed; box2 waits for the client"
must box 1 "mount --bind /etc/drbd.d/db.res /etc/drbd.d/db.res"
must "$LAB" power-off box3
until_box 1 60 "grep -w away /cluster/nodes/box3/state"
until_box 1 120 "rmdir /cluster/nodes/box3"
until_box 2 60 "grep 'volumes/db: waits for box1' /cluster/debug/plan"

say "box3 comes back, and is written without box2"
must "$LAB" power-on box3
until_box 3 180 "drbdsetup status db | grep peer-disk:UpToDate && drbdsetup status db | grep peer-disk:Diskless"
must "$LAB" power-off box2
until_box 3 180 "mkdir -p /mnt/db && mount --read-write /dev/holdfast/db /mnt/db"
must box 3 "echo newest >/mnt/db/letter && umount /mnt/db"
must "$LAB" power-off box3

say "all are told, and the old copy is not used"
must box 1 "umount /etc/drbd.d/db.res"
must "$LAB" power-on box2
until_box 1 240 "grep 'the copy on box3 was just evicted' $V/db/state"
until_box 1 120 "! drbdsetup status db | grep -w box3"
for number in 1 2; do
    must_fail box $number "dd if=/dev/zero of=/dev/holdfast/db count=0 conv=notrunc"
done

say "box3 is switched on once more, and the volume goes on with what it has"
must "$LAB" power-on box3
until_box 2 240 "! drbdsetup status db | grep -w box3"
mount_on 2 db
expect_eq "what box2 reads" "$(box 2 cat /mnt/db/letter)" newest
unmount 2 db
must "$LAB" down
