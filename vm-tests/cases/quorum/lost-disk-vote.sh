#!/bin/bash
# DRBD 9: of three copies one is away, and one loses its disk on a box whose daemon does not run. The third is written with that kernel's
# vote, and goes away. The old copy comes back and gets the same vote: it is not opened by that. With the third back nothing is missing.
# Where that box's daemon runs, the copy that went on has its vote again after a cut.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "the quorum of a volume is DRBD 9's"
need_cluster 3

IS_STRICT="drbdsetup show db | grep -E 'quorum-minimum-redundancy\s+majority'"

# DRBD's word for a promotion without a quorum; a device that is not there would fail, too.
is_not_opened() {
    must box 2 "dd if=/dev/zero of=/dev/holdfast/db count=0 conv=notrunc 2>&1 | grep 'Read-only file system'"
}

# box1 first: in the other order, these overlapping failures can split the cluster store (docs/internals/known-cases.md).
restore_box1_and_disk() {
    must "$LAB" power-on box1
    until_box 2 120 "[ \$(drbdsetup status holdfast-meta | grep -c disk:UpToDate) -ge 2 ]"
    must "$LAB" add-disk box3 4G --serial box3-d1
    must box 2 "holdfast wait db --synced --timeout 600"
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
must box 2 "$IS_STRICT"
is_not_opened

say "where its kernel has counted that vote, it gives the quorum up"
must box 2 "drbdsetup resource-options db --quorum=2 --quorum-minimum-redundancy=off"
until_box 2 30 "drbdsetup show db | grep -E 'quorum\s+32'"
is_not_opened

say "box3's daemon finds the copy lost, and takes the resource down"
must box 3 "systemctl start holdfast"
until_box 3 120 "! drbdsetup status db"
is_not_opened

say "box1 and the disk come back"
restore_box1_and_disk
mount_on 2 db
expect_eq "what box2 reads" "$(box 2 cat /mnt/db/letter)" newest

say "with box3's daemon running, the copy that went on gets that vote back after a cut"
must "$LAB" power-off box1
must "$LAB" pull-disk box3 box3-d1
until_box 2 60 "echo later >/mnt/db/letter && sync /mnt/db/letter && drbdsetup status db | grep peer-disk:Diskless"
unmount 2 db
must "$LAB" cut box2 box3
until_box 2 60 "$IS_STRICT"
must "$LAB" mend
until_box 2 120 "mount /dev/holdfast/db /mnt/db"
until_box 2 30 "! $IS_STRICT && drbdsetup show db | grep -E 'on-no-quorum\s+io-error'"
expect_eq "what box2 reads" "$(box 2 cat /mnt/db/letter)" later
unmount 2 db
restore_box1_and_disk
remove_volume 2 db
healthy 240
