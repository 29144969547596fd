#!/bin/bash
# DRBD 9: a copy is given up with its disk, and the other is written while a new one is filled. That box loses power, and the old disk
# comes back. DRBD has noted nothing that tells the two apart, so the old copy stays out. Nothing that was written is missing.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "only with DRBD 9 does a box stay without its copy"
need_cluster 4

make_volume 1 db "size=1G place=box3,box4"
# The new copy is not to be whole before box3 goes.
must box 1 "echo auto >$V/db/place && echo 'c-max-rate=2M resync-rate=2M' >$V/db/options"
use 3 db
must box 3 "echo old >/mnt/db/letter"
unmount 3 db

say "box4's disk is pulled out, and its copy is given up"
must "$LAB" pull-disk box4 box4-d1
until_box 3 120 "drbdsetup status db | grep replication:SyncSource"

say "box3 is written, and loses power; the disk comes back"
mount_on 3 db
must box 3 "echo newest >/mnt/db/letter && sync"
must "$LAB" power-off box3
must "$LAB" add-disk box4 4G --serial box4-d1
until_box 1 120 "grep 'box4 keeps the copy that is due for removal' /cluster/health"

say "box3 comes back"
must box 1 "echo none >$V/db/options"
must "$LAB" power-on box3
until_box 3 120 "[ -d $V/db ]"
must box 3 "holdfast wait db --synced --timeout 900"
mount_on 3 db
expect_eq "what box3 reads" "$(box 3 cat /mnt/db/letter)" newest
expect_eq "how often box4 attached a copy" "$(box 4 "dmesg | grep -c ' db/0 .*Diskless -> Attaching'")" 1
unmount 3 db
remove_volume 3 db
healthy 240
