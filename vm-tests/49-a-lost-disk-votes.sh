#!/bin/bash
# DRBD 9: of three copies one is away, and one loses its disk on a box whose daemon does not run. The third is written with that kernel's
# vote, and goes away. The old copy comes back and gets the same vote: it is not opened by that. With the third back nothing is missing.
# deadline: 900
. "$(dirname "$0")/_lib.sh"
need_cluster 3
[ "$GENERATION" = 9 ] || skip "the quorum of a volume is DRBD 9's; these boxes have 8.4 (DRBD_MODULES=DIR for 9)"

# DRBD's word for a promotion without a quorum; a device that is not there would fail, too.
is_not_opened() {
    must box 2 "dd if=/dev/zero of=/dev/holdfast/db count=0 conv=notrunc 2>&1 | grep 'Read-only file system'"
}

make_volume 1 db "size=64M replicas=3"
use 1 db

say "box2 is off; box3's daemon is stopped, and its disk is pulled out; box1 is written"
must "$LAB" power-off box2
must box 3 "systemctl stop holdfast"
must "$LAB" pull-disk box3 box3-d1
until_box 1 60 "echo newest >/mnt/db/letter && sync /mnt/db/letter && drbdsetup status db | grep peer-disk:Diskless"
must box 1 "echo newest >/mnt/db/letter && umount /mnt/db"
must "$LAB" power-off box1

say "box2 comes back, and does not take box3's vote"
must "$LAB" power-on box2
until_box 2 90 "drbdsetup status db | grep peer-disk:Diskless"
until_box 2 30 "drbdsetup show db | grep -E 'quorum\s+32'"
is_not_opened

say "box3's daemon finds the copy lost, and takes the resource down"
must box 3 "systemctl start holdfast"
until_box 3 120 "! drbdsetup status db"
is_not_opened

say "box1 and the disk come back"
must "$LAB" power-on box1
must "$LAB" add-disk box3 4G --serial box3-d1
must box 2 "holdfast wait db --synced --timeout 600"
mount_on 2 db
expect_eq "what box2 reads" "$(box 2 cat /mnt/db/letter)" newest
unmount 2 db
remove_volume 2 db
healthy 240
