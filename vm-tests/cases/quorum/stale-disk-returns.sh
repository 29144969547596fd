#!/bin/bash
# DRBD 9, two boxes: the Primary loses its disk, and is written over the network. The other box goes off, and the disk comes back.
# Its old copy stays detached. With the other box back nothing is missing.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "only with DRBD 9 does a box record which copies continued"
need_cluster 2

make_volume 1 db "size=64M replicas=2"
use 2 db

say "box2 is written without its disk, and box1 goes off"
must "$LAB" pull-disk box2 box2-d1
until_box 2 60 "echo old >/mnt/db/letter && sync /mnt/db/letter && drbdsetup status db | grep ' disk:Diskless'"
must box 2 "echo newest >/mnt/db/letter && umount /mnt/db"
must "$LAB" power-off box1
until_box 2 90 "drbdsetup status db | grep Connecting"

say "the disk comes back, and is not attached"
must "$LAB" add-disk box2 4G --serial box2-d1
until_box 2 120 "grep 'box1 has writes that' /cluster/volumes/db/state"
until_box 2 60 "grep 'volumes/db: waits for.*box1' /cluster/debug/plan"
must box 2 "drbdsetup status db | grep ' disk:Diskless'"

say "box1 comes back"
must "$LAB" power-on box1
ends_with_newest 2 db
