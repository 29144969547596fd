#!/bin/bash
# DRBD 9: two copies get their tie-breaker, and the Primary takes the new file just after it has lost its peer. It keeps writing,
# and the copies reconnect without a command.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "the quorum of a volume is DRBD 9's"
need_cluster 3

say "a volume is created without box3, and box2, which writes to it, cannot replace its file"
must box 3 "systemctl stop holdfast"
until_box 1 60 "grep 'box3: away' /cluster/health"
must box 1 "mkdir $V/db && echo size=64M place=box1,box2 >$V/db/spec"
until_box 2 120 "[ \$(drbdsetup status db | grep -c disk:UpToDate) = 2 ]"
must box 2 "grep 'quorum off' /etc/drbd.d/db.res && mount --bind /etc/drbd.d/db.res /etc/drbd.d/db.res"
use 2 db
start_writer 2 db
must box 3 "systemctl start holdfast"
until_box 1 120 "drbdsetup status db | grep peer-disk:Diskless"

say "box2 loses the volume's links, and then takes the new file"
port=$(box 2 "sed -n 's/.*address .*:\([0-9]*\);.*/\1/p' /etc/drbd.d/db.res | head -n 1")
must box 2 "nft 'table inet fault { chain in { type filter hook input priority 0; tcp sport $port drop; tcp dport $port drop; }; }'"
until_box 2 60 "drbdsetup status db | grep 'box1 connection:Connecting'"
must box 2 "umount /etc/drbd.d/db.res"
until_box 2 180 "grep 'adjust db: .*No quorum' /cluster/health"
writer_goes_on 2 db

say "the links return"
must box 2 "nft flush ruleset"
until_box 2 120 "drbdsetup status db | grep peer-disk:UpToDate && drbdsetup show db | grep 'quorum[[:space:]]*majority'"
ends_whole 2 1 db
healthy 120
