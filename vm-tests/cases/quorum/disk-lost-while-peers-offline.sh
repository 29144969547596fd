#!/bin/bash
# DRBD 9: of three copies one misses a write. The second goes off, and then the third loses its disk. The old copy comes back first,
# and is not opened with the vote of that box. With the second back nothing is missing.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "the quorum of a volume is DRBD 9's"
need_cluster 3

make_volume 1 db "size=64M replicas=3"
use 1 db

say "box2 is off, and box1 and box3 are written; box1 goes off"
must "$LAB" power-off box2
until_box 1 60 "drbdsetup status db | grep Connecting"
must box 1 "echo newest >/mnt/db/letter && umount /mnt/db"
until_box 3 30 "! drbdsetup status db | grep role:Primary"
must "$LAB" power-off box1
until_box 3 90 "! drbdsetup status db | grep peer-disk:UpToDate"

# Nothing is written without a quorum, so DRBD would not notice a disk that is pulled out.
say "box3 loses its disk"
must "$LAB" pull-disk box3 box3-d1
must box 3 "drbdsetup detach \$(drbdadm sh-minor db) --force"

say "box2 comes back, and does not take box3's vote"
must "$LAB" power-on box2
until_box 2 120 "drbdsetup status db | grep peer-disk:Diskless"
until_box 2 90 "grep 'volumes/db: waits for box3' /cluster/debug/plan && ! grep 'box3: away' /cluster/health"
# Its kernel still knows the generation of the lost disk. The model counts on that.
must box 3 "drbdsetup status db | grep -E 'peer-disk:(Consistent|Outdated)'"
must box 2 "for try in 1 2 3 4 5; do sleep 2; dd if=/dev/zero of=/dev/holdfast/db count=0 conv=notrunc 2>&1 | grep 'Read-only file system' || exit; done"

say "box1 comes back, and then the disk"
must "$LAB" power-on box1
until_box 2 300 "mkdir -p /mnt/db && mount /dev/holdfast/db /mnt/db"
expect_eq "what box2 reads" "$(box 2 cat /mnt/db/letter)" newest
unmount 2 db
must "$LAB" add-disk box3 4G --serial box3-d1
must box 2 "holdfast wait db --synced --timeout 600"
remove_volume 2 db
healthy 240
