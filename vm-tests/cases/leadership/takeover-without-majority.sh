#!/bin/bash
# Two of three boxes are gone for good, and with them the newest copy. By an operator's order the third leads and goes on with what it has. The
# others come back after all, and follow.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

make_volume 1 db "size=64M place=box1,box2"
use 1 db
must box 1 "echo old >/mnt/db/letter && sync"

say "the other copy is off while something is written"
must "$LAB" power-off box2
until_box 1 60 "grep -q '^box2 *away' /cluster/status"
must box 1 "echo new >/mnt/db/letter && sync"

say "then the other two burn down, and the old copy is all there is"
must "$LAB" power-off box1
must "$LAB" power-off box3
must "$LAB" power-on box2
until_box 2 120 "grep '^no leader' /cluster/health && grep '^volumes/db: stopped' /cluster/health"
must_fail box 2 "timeout 20 dd if=$V/db/device of=/dev/null bs=4k count=1"
until_box 2 60 "grep '^box2 can lead' /cluster/debug/takeover"
must box 2 "holdfast takeover --yes=box2"
expect_eq leader "$(box 2 cat /cluster/leader)" box2
must_fail box 2 "echo 'only box1' >$V/db/check"
must box 2 "echo 'only box2' >$V/db/check"
until_box 2 60 "grep -x none $V/db/check"
until_state 2 db degraded 60
mount_on 2 db
expect_eq letter "$(box 2 cat /mnt/db/letter)" old
must box 2 "echo newest >/mnt/db/letter && sync"
must_fail box 2 "echo 'only box2' >$V/db/check"

say "the others are back: what they had is dropped, and copies are made anew"
must "$LAB" power-on box1
must "$LAB" power-on box3
for number in 1 3; do until_box $number 240 "grep -x box2 /cluster/leader"; done
until_state 2 db ready 240
unmount 2 db
mount_on 1 db
expect_eq letter "$(box 1 cat /mnt/db/letter)" newest
unmount 1 db
remove_volume 1 db
must_fail box 1 "grep 'split brain' /cluster/health"
# Those that come count on a copy of the cluster's own state on box1, which may be on the two others now.
must "$LAB" down
