#!/bin/bash
# A sync target loses power, and with it blocks that count as synced. It is verified and repaired without a command, on DRBD 9
# also while it is in use there. A box's disk keeps its cache in the lab, so the script takes blocks away itself.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3
make_volume 1 db "size=40M place=box1,box2"
below="if=/dev/holdfast-main/db.0 bs=1M iflag=direct status=none"

say "box2 misses writes, and is resynced slowly"
must box 1 "echo c-max-rate=250 >$V/db/options"
until_box 2 60 "drbdsetup show db | grep 'c-max-rate.*250k'"
promote 1 db
must box 2 "systemctl stop holdfast; drbdadm disconnect db"
must box 1 "yes new | dd of=$V/db/device bs=1M count=40 iflag=fullblock oflag=direct status=none"
demote 1 db
must box 2 "systemctl start holdfast"
until_box 2 60 "dd $below count=2 | uniq | xargs | grep -x new"

say "box2 loses power, and a part of what it has acknowledged"
must box 2 "dd if=/dev/zero of=/dev/holdfast-main/db.0 bs=64k count=1 oflag=direct status=none"
must "$LAB" power-off box2
must "$LAB" power-on box2
until_box 1 120 "grep -x verify $V/db/check"
if [ "$GENERATION" = 9 ]; then
    until_box 2 60 "exec 3<>$V/db/device && { sleep 1000 >/dev/null 2>&1 & echo \$! >/run/opened; }"
fi
must box 1 "echo c-max-rate=1G >$V/db/options"

say "it gets those blocks again, and only those"
until_box 1 120 "grep '^ok ' $V/db/checked && grep -x none $V/db/check"
expect_eq "box2's copy" "$(box 2 "dd $below count=40 | uniq")" new
must box 2 "dmesg | grep 'will sync 64 KB'"
[ "$GENERATION" = 8 ] || must box 2 "grep -x box2 $V/db/used-by && kill \$(cat /run/opened)"
healthy 30
remove_volume 1 db
