#!/bin/bash
# A copy syncs from the neighbour of a Primary that it cannot reach, and that Primary is demoted meanwhile. DRBD 9 then leaves the
# copy Inconsistent, with idle links. holdfast completes it.
# deadline: 600
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "DRBD 8.4 has one peer"
need_cluster 3
make_volume 1 db "size=16M place=box2,box3"
healthy 120
CHECKSUM="dd if=/dev/holdfast-main/db.0 bs=1M count=16 iflag=direct status=none | cksum"

say "box3 misses the client's writes, and begins a slow resync from box2"
for number in 1 2 3; do must box $number "systemctl stop holdfast"; done
must box 3 "drbdadm disconnect db && drbdadm peer-device-options --c-plan-ahead=0 --resync-rate=500k db"
must box 1 "drbdadm primary db && dd if=/dev/urandom of=/dev/holdfast/db bs=1M count=12 oflag=direct status=none"
must box 3 "drbdadm connect db:box2"
until_box 3 60 "drbdsetup status db | grep SyncTarget"

say "the client is demoted, and meets box3 before the resync ends"
must box 1 "drbdadm secondary db"
must box 3 "drbdadm connect db:box1 && drbdadm wait-connect db && drbdsetup status db | grep SyncTarget"
until_box 3 120 "! drbdsetup status db | grep SyncTarget"
must box 3 "drbdadm dstate db | grep ^Inconsistent"

say "box3's report arrives last, and is all that changes for box2"
for number in 1 2; do must box $number "systemctl start holdfast"; done
until_box 2 60 "echo 31m >/cluster/heal-after"
must box 3 "systemctl start holdfast"
healthy 120
must box 2 "journalctl -u holdfast | grep 'db: .*reconnecting to that peer'"
expect_eq "the copy on box3" "$(box 3 "$CHECKSUM")" "$(box 2 "$CHECKSUM")"
must "$LAB" down
