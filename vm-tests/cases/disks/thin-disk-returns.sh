#!/bin/bash
# A box's only disk, with a thin pool, is pulled. Whether it returns soon or after its copies were replaced, the pool
# works again without a command. A volume that nobody uses does not keep it from that.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/raw.sh"
thin_cluster
make_volume 1 db "size=64M place=box2,box3"
make_volume 1 unused "size=8M place=box2,box3"
must box 1 "echo auto >$V/db/place && echo auto >$V/unused/place"

pull() {
    must "$LAB" pull-disk box3 box3-d1
    until_box 2 60 "! grep -x UpToDate $V/db/on/box3/disk"
}

# After the disk's return, `ok` must mean that the box can take a copy.
return_disk() {
    must "$LAB" add-disk box3 4G --serial box3-d1
    until_box 3 120 "dmsetup status holdfast--main-holdfast--thin-tpool | grep ' rw ' && grep -x ok /cluster/health"
    make_volume 1 new "size=8M place=box2,box3"
    remove_volume 1 new
}

say "the pool first fails when LVM suspends it, to refresh a copy that gave an error"
promote 3 db
mark 3 db first
must box 3 "dmsetup status >/dev/null; for part in holdfast--main-holdfast--thin_t{data,meta}; do
    dmsetup load \$part --table \"0 \$(blockdev --getsz /dev/mapper/\$part) error\" && dmsetup resume \$part || exit 1
done"
expect_eq "what box3 reads" "$(mark_in 3 /dev/holdfast/db)" first
until_box 3 60 "journalctl -u holdfast | grep 'LVM left it suspended'"
healthy 120 3
demote 3 db

say "it returns at once, and no request has noticed"
must "$LAB" pull-disk box3 box3-d1
must "$LAB" add-disk box3 4G --serial box3-d1
until_box 3 120 "! find /sys/block/dm-*/slaves -xtype l | grep . && grep -x ok /cluster/health"
expect_eq "what box3's LV has" "$(mark_in 3 /dev/holdfast-main/db.0)" first

say "it returns at once, under a writer"
use 2 db
start_writer 2 db
pull
return_disk

say "it returns after its copies were replaced"
must box 1 "echo box2 box3 | tee $V/db/place >$V/unused/place && holdfast wait --synced --timeout 300 db &&
    holdfast wait --synced --timeout 300 unused && echo auto | tee $V/db/place >$V/unused/place"
pull
until_box 1 120 "grep -x UpToDate $V/db/on/box1/disk"
return_disk
ends_whole 2 1 db
must "$LAB" down
