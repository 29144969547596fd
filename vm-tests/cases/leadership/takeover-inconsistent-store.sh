#!/bin/bash
# Of two boxes the leader is gone, and the other's copy of the cluster's own state is Inconsistent. By an operator's order that box makes a
# new one of what it knows, and leads. The old leader comes back, and follows.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 2

until_box 2 60 "grep -x box1 /cluster/leader"
must box 2 "mkdir $V/db"
must "$LAB" power-off box1
must box 2 "systemctl stop holdfast && drbdadm down holdfast-meta && drbdadm invalidate holdfast-meta && systemctl start holdfast"
until_box 2 60 "drbdsetup status holdfast-meta | grep ' disk:Inconsistent'"

say "box2 takes over"
until_box 2 120 "grep 'one is created here in pool main' /cluster/debug/takeover"
# It says how it went, or that it may still lead: emulated boxes are slow.
box 2 "holdfast takeover --yes=box2" || true
until_box 2 120 "grep -x box2 /cluster/leader"
must box 2 "rmdir $V/db"

say "box1 is back"
must "$LAB" power-on box1
until_box 1 240 "grep -x box2 /cluster/leader && drbdadm dstate holdfast-meta | grep -x UpToDate/UpToDate"
must_fail box 1 "test -d $V/db"
must "$LAB" down
