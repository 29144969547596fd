#!/bin/bash
# DRBD 9: a box without a copy writes. One copy's box goes off, and later the other loses its disk while no daemon runs there. The
# old copy comes back while the device is still open. It is not opened when that ends, and with the disk back nothing is missing.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "clients are DRBD 9's"
need_cluster 3

HAS_NO_QUORUM="drbdsetup show db | grep -E 'quorum\s+32'"

make_volume 1 db "size=64M place=box2,box3"
until_box 1 120 "[ \$(drbdsetup status db | grep -c peer-disk:UpToDate) = 2 ]"
use 1 db

say "box2 is off; box1 writes to box3, which then loses its disk"
must "$LAB" power-off box2
until_box 3 60 "drbdsetup status db | grep 'box2 connection:Connecting'"
must box 1 "echo newest >/mnt/db/letter && sync"
must box 3 "systemctl stop holdfast"
must "$LAB" pull-disk box3 box3-d1
until_box 1 60 "dd if=/dev/holdfast/db of=/dev/null count=1 bs=4k iflag=direct; drbdsetup status db | grep peer-disk:Diskless"

say "box2 comes back, and box1 closes the device"
must "$LAB" power-on box2
until_box 2 120 "drbdsetup status db | grep 'box1 role:Primary' && drbdsetup status db | grep 'box3 role:Secondary'"
until_box 2 60 "$HAS_NO_QUORUM"
must box 1 "umount /mnt/db"
must box 2 "sleep 10; $HAS_NO_QUORUM"
for number in 1 2; do must_fail box $number "dd if=/dev/zero of=/dev/holdfast/db count=0 conv=notrunc"; done
must box 3 "systemctl start holdfast"

say "the disk comes back"
must "$LAB" add-disk box3 4G --serial box3-d1
ends_with_newest 2 db
