#!/bin/bash
# DRBD 9: the disk that a copy moves to is pulled, and `place` allows no other box. The new copy is kept while that disk
# may come back, and goes when the disk is given up. The writer notices nothing.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "only DRBD 9 has a third copy during a move"
need_cluster 3

make_volume 1 db "size=64M place=box1,box2"
use 2 db
PACE=0.5 start_writer 2 db
must box 1 "echo 'c-max-rate=250k' >$V/db/options && echo box2 box3 >$V/db/place"
until_box 3 120 "drbdsetup status db | grep SyncTarget"

say "box3's disk is pulled"
must "$LAB" pull-disk box3 box3-d1
until_box 1 120 "grep 'the copy on box3 is Diskless' $V/db/state"
# The grace period for a missing disk is over once the state names the pool. The leader has acted on that once it has dropped box3's
# copy of the cluster store.
until_box 1 120 "grep -w main $V/db/state && [ \$(grep -c 'disk.*/dev/holdfast-main/' /etc/drbd.d/holdfast-meta.res) = 2 ]"
must box 1 "grep 'the copy on box3 is Diskless' $V/db/state"

say "and is given up"
must box 1 "echo none >\$(grep -lx main /cluster/nodes/box3/disks/*/pool)"
until_box 1 180 "grep 'no box can take the copy' $V/db/state"
writer_goes_on 2 db

say "the move ends on a new disk"
must box 1 "echo 'c-max-rate=100M' >$V/db/options"
must "$LAB" add-disk box3 4G --serial box3-d2
must box 1 "holdfast wait db --synced --timeout 600"
must box 3 "drbdsetup status db | grep ' disk:UpToDate'"
ends_whole 2 3 db
