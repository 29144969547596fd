#!/bin/bash
# A cluster of any release is upgraded with all daemons stopped, under a writer. Before that, an upgraded box refuses those before 0.4.0.
# Afterwards the volume grows: that resyncs one page if its release gave it no exact size, and never again.
# COMMIT names the release, a folder of tests/released.
# deadline: 3600
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/growth.sh"
. "$(dirname "$0")/../../lib/dead-disks.sh"
COMMIT=${COMMIT:-14cf50a}
. "$(dirname "$0")/../../lib/releases.sh"

released_cluster
make_volume 1 db "size=8M place=box2,box3"
sectors="cat /sys/block/\$(basename \$(readlink $V/db/device))/size"
before=$(box 3 "$sectors")
use 2 db
PACE=0.5 start_writer 2 db

if ! git -C "$repo" merge-base --is-ancestor b02d74eb "$COMMIT"; then
    say "an upgraded box refuses the others, and names the way out"
    install_on 3 new
    must box 3 "systemctl restart holdfast"
    until_box 3 90 "grep 'box1 is refused, since its holdfast is older than 0.4.0: upgrade all boxes' /cluster/health"
    until_box 1 60 "grep -x away /cluster/nodes/box3/state"
    must_fail box 2 "grep 'was removed' /cluster/health"
    writer_goes_on 2 db
fi

say "all daemons stop, and start upgraded"
for number in 1 2 3; do
    must box $number "systemctl stop holdfast"
    install_on $number new
done
writer_goes_on 2 db
for number in 1 2 3; do must box $number "systemctl start holdfast"; done
for number in 1 2 3; do healthy 240 $number; done
writer_goes_on 2 db
expect_eq "its size after the upgrade" "$(box 3 "$sectors")" "$before"

say "the first growth"
must box 3 "dmesg -C && echo 24M >$V/db/size && holdfast wait db --synced --timeout 300"
resynced=
[ "$before" = $((8 << 11)) ] || resynced="will sync 4 KB"
expect_eq "what was resynced" "$(box 3 "dmesg | grep -o 'will sync [1-9][0-9]* KB'")" "$resynced"

say "the second"
watch_copies
must box 2 "echo 40M >$V/db/size && holdfast wait db --timeout 300 && resize2fs \$(readlink $V/db/device)"
stop_writer 2 db
count=$(acked 2 db)
unmount 2 db
stayed_up_to_date
has_grown main 40 db
stores_numbers 3 db "$count"
# What comes next wants the lab's own installation.
must "$LAB" down
