#!/bin/bash
# Two boxes: the one that leads goes, nobody takes over by himself, and the other leads when it is told to. The old one comes back and
# follows. No wish is lost. A leader that loses only its disk hands over.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 2

must box 1 "grep -x ok /cluster/health && grep '^advice: ' /cluster/health"
must box 1 "mkdir $V/before"
say "with a leader that is there, nothing is taken over"
must_fail box 2 "holdfast takeover --yes=box2"
expect_eq leader "$(box 2 cat /cluster/leader)" box1

say "the leader loses power"
must "$LAB" power-off box1
until_box 2 90 "grep -x -- - /cluster/leader"
must_fail box 2 "mkdir $V/refused"
say "who is to be asked has to be there, or to spell the name out"
must_fail box 2 "holdfast takeover"
must_fail box 2 "holdfast takeover --yes=box1"
expect_eq leader "$(box 2 cat /cluster/leader)" -
must box 2 "holdfast takeover --yes=box2"
expect_eq leader "$(box 2 cat /cluster/leader)" box2
must box 2 "mkdir $V/new && [ -d $V/before ]"

say "and stays it when its daemon is killed"
must box 2 "kill -9 \$(systemctl show --value -p MainPID holdfast)"
until_box 2 60 "grep -x box2 /cluster/leader"

say "the old one is back"
must "$LAB" power-on box1
for number in 1 2; do until_box $number 240 "grep -x box2 /cluster/leader && grep -x ok /cluster/health"; done
must box 1 "[ -d $V/before ] && [ -d $V/new ]"
must_fail box 1 "holdfast takeover --yes=box1"

say "the leader's disk is pulled: it hands over, and the other leads without an order"
must "$LAB" pull-disk box2 box2-d1
until_box 1 90 "grep -x box1 /cluster/leader"
must box 2 "rmdir $V/before $V/new"
must_fail box 1 "ls $V/new"
must "$LAB" add-disk box2 4G --serial box2-d1
healthy 240
