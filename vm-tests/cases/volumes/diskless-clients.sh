#!/bin/bash
# DRBD 9: a box without a copy writes a volume over the network, gets a copy while it does, and loses it again. 8.4 has no clients, and says so.
# deadline: 600
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

make_volume 1 db "size=64M place=box1,box2"
if [ "$GENERATION" = 8 ]; then
    say "no clients"
    must_fail box 1 "mkdir $V/db/on/box3"
    must box 1 "grep 'DRBD 8.* does not support diskless clients' $V/db/error"
    remove_volume 1 db
    exit 0
fi

say "box3, which only voted, is a client and writes"
expect_eq "box3" "$(box 1 cat $V/db/on/box3/kind)" tie-breaker
must box 1 "echo client >$V/db/on/box3/kind"
expect_eq "box3" "$(box 2 cat $V/db/on/box3/kind)" client
use 3 db
start_writer 3 db
must_fail box 1 "rmdir $V/db/on/box3"

say "it gets a copy while it writes, and loses it again"
must box 1 "echo replica >$V/db/on/box3/kind"
until_box 1 240 "grep -x UpToDate $V/db/on/box3/disk"
must box 1 "echo client >$V/db/on/box3/kind"
until_box 1 240 "grep -x Diskless $V/db/on/box3/disk && grep -x ready $V/db/state"
writer_goes_on 3 db

say "options of DRBD's change while it writes"
must box 1 "echo 'max-buffers=4000 c-max-rate=200M' >$V/db/options"
until_box 3 60 "drbdsetup show db | grep 'max-buffers.*4000'"
writer_goes_on 3 db
ends_whole 3 1 db
