#!/bin/bash
# DRBD 9: a copy is cut off, and only the Primary notices. That writes and loses power, and the cut ends. DRBD calls the old copy
# UpToDate and lets it keep its quorum; its daemon gives that up, and so the tie-breaker loses its own. The Primary's box cannot
# be removed, and when it is back nothing is missing.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "tie-breakers are DRBD 9's"
need_cluster 3

# be_patient N BOX: the kernel of box N takes minutes to notice that BOX is gone.
be_patient() {
    local id="\$(drbdsetup status db -v | grep -oP '^  $2 node-id:\K\d+')"
    must box "$1" "drbdsetup net-options db $id --ping-int=100 --ping-timeout=300 --timeout=600"
}

make_volume 1 db "size=64M place=box2,box3"
until_box 1 120 "[ \$(drbdsetup status db | grep -c peer-disk:UpToDate) = 2 ]"
use 3 db
must box 3 "echo old >/mnt/db/letter && sync"
be_patient 1 box2
be_patient 2 box1
be_patient 2 box3
# A wait that has begun still ends after the old ten seconds.
sleep 11

say "box2 is cut off; box3 writes, and loses power"
must "$LAB" cut box2 box3
must "$LAB" cut box2 box1
must box 3 "echo newest >/mnt/db/letter && sync"
until_box 1 60 "grep '^box3 .*box2:Connecting' $V/db/status"
must "$LAB" power-off box3
must "$LAB" mend
until_box 2 180 "drbdsetup status db | grep 'box3 connection:Connecting' && grep '^box1 .*box3:Connecting' $V/db/status"
until_box 2 60 "journalctl -u holdfast | grep 'give up the quorum of db'"
until_box 2 60 "drbdsetup show db | grep 'quorum.*majority' && grep '^stopped.*no quorum' $V/db/state"
must box 2 "drbdsetup events2 --now db | grep ' disk:UpToDate.* quorum:no'"
must_fail box 2 "dd if=/dev/zero of=/dev/holdfast/db count=0 conv=notrunc"
until_box 1 30 "drbdsetup events2 --now db | grep 'device .* quorum:no'"
must_fail box 1 "dd if=/dev/holdfast/db of=/dev/null count=1"
until_box 1 120 "grep -x 'box[12]' /cluster/leader"
must_fail box 1 "rmdir /cluster/nodes/box3"
must box 1 "grep 'last known UpToDate copy of db' /cluster/errors"

say "box3 comes back"
must "$LAB" power-on box3
ends_with_newest 2 db
