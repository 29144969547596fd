#!/bin/bash
# DRBD 9: one of two copies is off, and the other keeps its quorum only through the tie-breaker. A fourth box becomes a client, as for
# a virtual machine that fails over. The quorum is never lost, and the copy that returns gets what the client wrote.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "clients are DRBD 9's"
need_cluster 4

make_volume 1 db "size=64M place=box2,box3"
if box 1 "test -d /cluster/volumes/db/on/box4"; then new=1; else new=4; fi
use 3 db
must box 3 "echo old >/mnt/db/letter && sync"

say "box3 dies, and box$new takes over"
must "$LAB" power-off box3
until_box 2 60 "drbdsetup status db | grep 'box3 connection:Connecting'"
until_box $new 60 "grep -x 'box[124]' /cluster/leader"
must box $new "mkdir /cluster/volumes/db/on/box$new && holdfast wait --here --timeout 120 db"
mount_on $new db
must box $new "grep -x old /mnt/db/letter && echo newest >/mnt/db/letter && sync"
must_fail box 2 "dmesg | grep 'drbd db.*quorum( yes -> no )'"

say "box3 returns while the client writes"
start_writer $new db
must "$LAB" power-on box3
until_state $new db ready 240
writer_goes_on $new db
stop_writer $new db
unmount $new db
ends_with_newest 3 db
