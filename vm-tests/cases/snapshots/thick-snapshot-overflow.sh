#!/bin/bash
# More of a volume is overwritten than its thick snapshot has room for. The snapshot fails, and its LV goes. Both copies
# stay good, and the next snapshot can be taken.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

# An emulated box takes seconds for each program.
must box 1 "echo 60s >/cluster/snapshot-pause"
make_volume 1 db "size=512M place=box2,box3"
use 2 db
must box 1 "mkdir $V/db/snapshots/backup && holdfast wait db@backup --timeout 300"
expect_eq "its box" "$(box 1 cat $V/db/snapshots/backup/on)" box3

say "more than its 260M are overwritten"
must box 2 "dd if=/dev/zero of=/mnt/db/file bs=1M count=280 conv=fsync status=none && echo newest >/mnt/db/letter"
must box 3 "dmesg | grep 'Invalidating snapshot'"
until_box 1 180 "grep ^failed $V/db/snapshots/backup/state"
until_box 3 60 "! lvs --noheadings -o origin | grep db"
expect_eq "the volume" "$(box 1 cat $V/db/state)" ready

say "the next one is taken"
must box 1 "cd $V/db/snapshots && rmdir backup && mkdir next && holdfast wait db@next --timeout 300 && rmdir next"
unmount 2 db
ends_with_newest 3 db
