#!/bin/bash
# DRBD 9: two copies get their tie-breaker, and one box cannot write its .res file. It is cut off from the other copy, which is
# written. When it takes the new file, it has no quorum, and its old data cannot be opened.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "the quorum of a volume is DRBD 9's"
need_cluster 3

say "a volume is made without box3, and box2 does not learn that it comes"
must box 3 "systemctl stop holdfast"
until_box 1 60 "grep 'box3: away' /cluster/health"
must box 1 "mkdir $V/db && echo size=64M place=box1,box2 >$V/db/spec"
until_box 2 120 "[ \$(drbdsetup status db | grep -c disk:UpToDate) = 2 ]"
must box 2 "grep 'quorum off' /etc/drbd.d/db.res && mount --bind /etc/drbd.d/db.res /etc/drbd.d/db.res"
use 1 db
must box 3 "systemctl start holdfast"
until_box 1 120 "drbdsetup status db | grep peer-disk:Diskless"

say "box1 is written without box2, and then has the volume down"
must "$LAB" cut box1 box2
until_box 2 60 "drbdsetup status db | grep 'box1 connection:Connecting'"
must box 1 "echo newest >/mnt/db/letter && umount /mnt/db && systemctl stop holdfast && drbdsetup down db"
must "$LAB" mend

say "box2 takes the new file"
must box 2 "umount /etc/drbd.d/db.res"
until_box 2 180 "drbdsetup show db | grep 'quorum[[:space:]]*majority'"
must box 2 "drbdsetup status db | grep quorum:no"
must box 2 "dd if=/dev/zero of=/dev/holdfast/db count=0 conv=notrunc 2>&1 | grep 'Read-only file system'"

say "box1 comes back"
must box 1 "systemctl start holdfast"
ends_with_newest 2 db
