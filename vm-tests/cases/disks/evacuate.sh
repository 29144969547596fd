#!/bin/bash
# An operator wants a disk back while what is on it is written: it moves to the box's other disk, the disk leaves the pool and is
# blank. What the box's other disk has no room for goes to another box.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

disk_of() { box 2 "basename \$(readlink -f /dev/disk/by-id/virtio-$1)"; }

make_volume 1 db "size=64M place=box1,box2"
use 2 db
start_writer 2 db
first=$(disk_of box2-d1)

say "there is no other disk, and no other box that may take db"
must_fail box 1 "echo none >/cluster/nodes/box2/disks/$first/pool"
must box 1 "tail -n 1 /cluster/errors | grep 'cannot be emptied'"

say "with another disk there is room"
more=$("$LAB" add-disk box2 4G)
until_box 1 60 "grep -x claimed /cluster/nodes/box2/disks/$(disk_of "$more")/state"
must box 1 "echo none >/cluster/nodes/box2/disks/$first/pool"
until_box 1 300 "grep -x blank /cluster/nodes/box2/disks/$first/state"
expect_eq "what LVM has on it" "$(box 2 "pvs --noheadings -o vg_name /dev/$first 2>/dev/null | xargs")" ""
must box 2 "holdfast probe /dev/$first"
writer_goes_on 2 db
healthy 60
must "$LAB" pull-disk box2 box2-d1
until_box 1 60 "[ ! -e /cluster/nodes/box2/disks/$first ]"
must "$LAB" add-disk box2 4G --serial box2-d1
first=$(disk_of box2-d1)
say "it stays out until somebody hands it over"
until_box 1 60 "grep 'released from its pool' /cluster/nodes/box2/disks/$first/reason"
# Longer than any blank disk waits.
sleep 8
expect_eq "its state" "$(box 1 "cat /cluster/nodes/box2/disks/$first/state")" blank
must box 1 "echo main >/cluster/nodes/box2/disks/$first/pool"
until_box 1 60 "grep -x claimed /cluster/nodes/box2/disks/$first/state"
ends_whole 2 1 db

say "the box's other disk is too small: the copy goes to another box"
make_volume 1 db "size=400M place=box1,box2"
promote 1 db
must box 1 "dd if=/dev/urandom of=$V/db/device bs=1M count=64 oflag=direct status=none"
demote 1 db
must box 1 "echo none >/cluster/nodes/box2/disks/$(disk_of "$more")/pool"
until_box 1 300 "grep -x blank /cluster/nodes/box2/disks/$(disk_of "$more")/state"
must "$LAB" pull-disk box2 "$more"
small=$("$LAB" add-disk box2 300M)
until_box 1 60 "grep -x claimed /cluster/nodes/box2/disks/$(disk_of "$small")/state"
must box 1 "echo auto >$V/db/place && echo none >/cluster/nodes/box2/disks/$first/pool"
until_box 1 300 "grep -x blank /cluster/nodes/box2/disks/$first/state"
expect_eq "what LVM has on it" "$(box 2 "pvs --noheadings -o vg_name /dev/$first 2>/dev/null | xargs")" ""
healthy 120
must box 2 "! lvs --noheadings -o lv_name | grep -w db.0"
promote 1 db
sum=$(checksum 1 db)
demote 1 db
promote 3 db
expect_eq "what box3 has got" "$(checksum 3 db)" "$sum"
demote 3 db
remove_volume 1 db
# box2 is left with only its small disk.
must "$LAB" down
