#!/bin/bash
# Two boxes, which cannot vote: one that is cut off goes on writing, and the other can be told to. health says split brain
# when they meet, not for a mere cut; the way out in docs/recovery.md works. With three boxes: cases/quorum/votes-84.sh.
# With BY_HAND=yes it takes the way with DRBD's own tools.
# deadline: 600
. "$(dirname "$0")/../lib/common.sh"
need_cluster 2

make_volume 1 db "size=64M place=box1,box2"
use 2 db
must box 2 "echo before >/mnt/db/letter && sync"

say "box2 is cut off from box1: no split brain yet"
must "$LAB" cut box2 box1
until_state 1 db stopped 180
for _ in 1 2 3 4 5 6; do
    must_fail box 1 "grep 'split brain' /cluster/health"
    must box 1 "sleep 2"
done

say "box1 is told that box2 is off, and both write"
must box 1 "holdfast continue-without box2 --yes"
promote 1 db
# Nobody sees both: that there is one is found when they meet.
until_box 1 60 "mkdir -p /mnt/db && mount $V/db/device /mnt/db"
must box 1 "echo one >/mnt/db/letter && sync"
must box 2 "echo two >/mnt/db/letter && sync"

say "mended: health says it, and goes on saying it"
must "$LAB" mend
until_box 1 120 "grep 'volumes/db: split brain: ' /cluster/health"
must box 1 "grep -F 'degraded (split brain' $V/db/state"
[ "$GENERATION" = 9 ] || until_box 1 60 "grep -F '(-12)' /cluster/health | grep 'unmount it there'"
# box2 is no longer Primary: now only what DRBD found says it.
must box 2 "umount /mnt/db"
until_box 1 60 "[ \"\$(cat $V/db/used-by)\" = box1 ]"
for number in 1 2; do until_box $number 60 "dmesg | grep -qi split-brain && grep 'volumes/db: split brain: ' /cluster/health"; done
for _ in $(seq 20); do
    must box 1 "grep -q 'volumes/db: split brain: ' /cluster/health && sleep 2"
done

say "box2's writes are dropped"
if [ -n "${BY_HAND:-}" ]; then
    must box 2 "systemctl stop holdfast"
    box 2 "drbdadm disconnect db" || true
    must box 2 "drbdadm secondary db && drbdadm connect --discard-my-data db"
    box 1 "drbdadm connect db" || true
    until_box 2 120 "drbdadm dstate db | grep -qx UpToDate/UpToDate"
    must box 2 "systemctl start holdfast"
else
    must box 2 "echo only box1 >$V/db/check"
fi
must box 1 "grep -qx one /mnt/db/letter"
must box 1 "holdfast wait db --synced --timeout 600"
until_box 1 60 "! grep 'split brain' /cluster/health"
unmount 1 db
mount_on 2 db
must box 2 "grep -qx one /mnt/db/letter"
unmount 2 db
if [ -z "${BY_HAND:-}" ]; then
    say "they are in the trash"
    must box 2 "mv /cluster/trash/db.dropped@* $V/old && holdfast wait --primary --timeout 600 old"
    mount_on 2 old
    must box 2 "grep -qx two /mnt/old/letter"
    unmount 2 old
    remove_volume 1 old
fi
remove_volume 1 db
healthy 60
