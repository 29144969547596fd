#!/bin/bash
# DRBD 9: both other copies of the cluster store leave in good order, so the leader keeps its quorum alone. They have to get in again.
# The box with the lower node id begins a connection, and DRBD fails in another way at each end.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "quorum is DRBD 9's"
need_cluster 3
usual=$(box 1 cat /cluster/trash-keep)

for leader in 3 1; do
    hand_to_box $leader
    others=(2 $((4 - leader)))

    say "box$leader leads alone"
    for number in "${others[@]}"; do
        must box "$number" "systemctl stop holdfast; drbdadm disconnect holdfast-meta"
    done
    must box $leader "drbdsetup status holdfast-meta -v | grep -z 'role:Primary.*quorum:yes'"
    must box $leader "echo ${leader}h >/cluster/trash-keep"

    say "the other copies return"
    for number in "${others[@]}"; do
        must box "$number" "systemctl start holdfast"
    done
    until_box $leader 40 "[ \$(drbdsetup status holdfast-meta | grep -c 'disk:UpToDate') = 3 ]"
    healthy 60
    expect_eq "what was stored meanwhile" "$(box 2 cat /cluster/trash-keep)" ${leader}h
done
must box 1 "echo $usual >/cluster/trash-keep"
