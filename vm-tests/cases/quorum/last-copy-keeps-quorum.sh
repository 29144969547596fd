#!/bin/bash
# DRBD 9: box2 dies, and then box3 loses its tie-breaker. DRBD knows that box2 has no quorum, so box3 keeps its own. box2 is
# removed: box3 closes the link and drops it, while the volume is mounted. Then a second copy is made.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "tie-breakers are DRBD 9's"
need_cluster 3

say "the volume moves, so box2 may know of another tie-breaker"
make_volume 1 db "size=64M place=box1,box2"
must box 1 "echo box2 box3 >$V/db/place && holdfast wait db --synced --timeout 600"
until_box 1 180 "drbdsetup show db | grep 'quorum.*32' && [ \$(drbdsetup status db | grep -c peer-disk:UpToDate) = 2 ]"
use 3 db
must box 1 "echo any >$V/db/place"

say "box2 dies, and box3 loses the tie-breaker"
must "$LAB" power-off box2
until_box 3 60 "drbdsetup status db | grep 'box2 connection:Connecting' && grep '^box1 .*box2:Connecting' $V/db/status"
for number in 1 3; do must box $number "ip rule add dport 7000 blackhole"; done
until_box 3 60 "[ \$(drbdsetup status db | grep -c connection:Connecting) = 2 ]"
must box 3 "echo newer >/mnt/db/letter && sync"

say "box2 is removed"
until_box 1 120 "rmdir /cluster/nodes/box2"
until_box 3 60 "drbdsetup status db >/tmp/db && ! grep -w box2 /tmp/db"
must box 3 "journalctl -u holdfast | grep 'close the link of db'"
must box 3 "echo newest >/mnt/db/letter && sync"
unmount 3 db

say "box1 gets the second copy"
for number in 1 3; do must box $number "ip rule del dport 7000 blackhole"; done
until_box 1 180 "drbdsetup status db | grep ' disk:UpToDate'"
mount_on 1 db
expect_eq "what box1 reads" "$(box 1 cat /mnt/db/letter)" newest
unmount 1 db
remove_volume 1 db
must "$LAB" down
