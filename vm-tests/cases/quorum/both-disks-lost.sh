#!/bin/bash
# DRBD 9: one of two copies loses its disk while its daemon does not run. The other is written, and loses its disk, too. The
# first disk comes back, and stays detached. With the other one back nothing is missing.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "only with DRBD 9 does a box record which copies continued"
need_cluster 3

make_volume 1 db "size=64M place=box2,box3"
use 3 db

say "box2 loses its copy unseen, and box3 is written"
must box 2 "systemctl stop holdfast && drbdsetup detach \$(drbdadm sh-minor db) --force"
must box 3 "echo newest >/mnt/db/letter && umount /mnt/db"

say "box3 loses its disk, and box2's daemon starts"
must "$LAB" pull-disk box3 box3-d1
must box 3 "drbdsetup detach \$(drbdadm sh-minor db) --force"
must box 2 "systemctl start holdfast"
until_box 2 120 "grep 'box3 may have writes that' $V/db/state"
until_box 2 60 "grep 'volumes/db: waits for box3: it may have writes' /cluster/debug/plan"
must box 2 "drbdsetup status db | grep ' disk:Diskless'"

say "the disk comes back"
must "$LAB" add-disk box3 4G --serial box3-d1
ends_with_newest 2 db
