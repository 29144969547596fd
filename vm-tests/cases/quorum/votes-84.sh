#!/bin/bash
# DRBD 8.4 with three boxes, which vote: the loss of any one, the two copies cut off from each other, and a box that is cut off while
# another takes its volume over. What is frozen goes on or fails by itself, nothing acknowledged is lost, and there is no split brain.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 8 "DRBD 9 has a quorum: cases/quorum/isolated-primary.sh"
need_cluster 3

make_volume 1 db "size=64M place=box2,box3"
for number in 2 3; do until_box $number 60 "grep -q fence-peer /etc/drbd.d/db.res"; done
use 2 db
start_writer 2 db

no_votes_left() {
    for number in 1 2 3; do until_box $number 120 "[ -z \"\$(cat /cluster/debug/votes)\" ]"; done
}

whole() {
    until_box 1 180 "[ -d $V ]"
    must box 1 "holdfast wait db --synced --timeout 600"
    healthy 240
    no_votes_left
    must_fail box 1 "grep 'split brain' /cluster/health"
}

say "the copies are cut off from each other: who writes goes on, the other is not promoted"
must "$LAB" cut box2 box3
until_box 1 60 "grep -q '^db box2 ' /cluster/debug/votes"
writer_goes_on 2 db
must_fail box 3 "timeout 100 drbdadm primary db"
must "$LAB" mend
whole
writer_goes_on 2 db

say "the voter is gone"
must "$LAB" power-off box1
writer_goes_on 2 db
must "$LAB" power-on box1
whole

say "the voter and the other copy are gone: what is written freezes, and goes on when there is a majority again"
must "$LAB" power-off box1
must "$LAB" power-off box3
until_box 2 60 "drbdsetup status db --verbose | grep -q suspended:fencing"
must "$LAB" power-on box1
writer_goes_on 2 db
must "$LAB" power-on box3
whole

say "the other copy is gone"
must "$LAB" power-off box3
until_box 1 60 "grep -q '^db box2 ' /cluster/debug/votes"
writer_goes_on 2 db

say "then so is the one that has all, and the old one comes back: it is not promoted"
stop_writer 2 db
count=$(acked 2 db)
must box 2 "sync"
must "$LAB" power-off box2
must "$LAB" power-on box3
until_box 3 180 "grep -x Consistent $V/db/on/box3/disk && ! grep -x -- - /cluster/leader"
must box 1 "echo secondary >$V/db/on/box2/role && echo primary >$V/db/on/box3/role"
must box 3 "sleep 20"
must_fail box 3 "grep -qw box3 $V/db/used-by"
must "$LAB" power-on box2
until_box 3 240 "grep -qw box3 $V/db/used-by"
mount_on 3 db
has_numbers 3 db "$count"
whole

say "the box that uses it is cut off; another takes it over"
must box 3 "echo kept >/mnt/db/letter && sync"
must "$LAB" cut box3
until_box 3 60 "drbdsetup status db --verbose | grep -q suspended:fencing"
must box 3 "setsid dd if=/dev/zero of=/mnt/db/lost bs=4k count=1 conv=fsync >/run/lost 2>&1 &"
must box 1 "echo secondary >$V/db/on/box3/role && echo primary >$V/db/on/box2/role"
until_box 2 120 "grep -qw box2 $V/db/used-by"
mount_on 2 db
must box 2 "grep -qx kept /mnt/db/letter && echo newer >/mnt/db/letter && sync"

say "mended: the one that has lost is taken apart, and says what is to be done"
must "$LAB" mend
until_box 1 120 "grep 'volumes/db: box3 has detached its copy' /cluster/health"
# Read-only: where something else of the file system's met the error first.
until_box 3 60 "grep -E 'Input/output error|Read-only file system' /run/lost"
must box 3 "umount -l /mnt/db"
whole
must box 2 "grep -qx newer /mnt/db/letter"
unmount 2 db
mount_on 3 db
must box 3 "grep -qx newer /mnt/db/letter && ! [ -e /mnt/db/lost ]"
unmount 3 db
remove_volume 1 db
hand_to_box 1
healthy 60

say "the other copy of the cluster's own state fails at a write, and the leader's is the only daemon: that write needs votes"
other=$(box 2 "drbdsetup status holdfast-meta >/dev/null 2>&1 && echo 2 || echo 3")
for number in 2 3; do must box $number "systemctl stop holdfast"; done
keep=$(box 1 cat /cluster/trash-keep)
# After more than the 5 seconds between two exports: a change that comes alone has to be in the next, too.
must box 1 "sleep 12 && echo 4321s >/cluster/trash-keep"
# Neither the export nor what ext4 writes back later is to find the error first.
until_box 1 30 "grep -q '\"trash_keep_s\":4321' /run/holdfast/meta/store/export.txt"
must box 1 "sync -f /run/holdfast/meta"
fail_lv "$other" holdfast-meta
must box 1 "drbdadm dstate holdfast-meta | grep -x UpToDate/UpToDate"
must_fail box 1 "echo $keep >/cluster/trash-keep"
until_box 1 60 "grep 'has lost its disk, and too few boxes' /cluster/health"
must box $((5 - other)) "systemctl start holdfast"
until_box 1 120 "echo $keep >/cluster/trash-keep"
must box "$other" "systemctl start holdfast"
healthy 240
no_votes_left
