#!/bin/bash
# The leader and another box are away, without power or with their time standing still, so that nobody can lead: everything can be
# read, and a volume that needs neither goes on being written; a change is refused in bounded time, and no process hangs. When they
# are back, changes are taken again.
# deadline: 600
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

make_volume 1 db "size=64M replicas=1 place=box2"
use 2 db

# within SECONDS N COMMAND: on box N, and its exit code; 255, which is neither success nor a refusal, if it does not end in time.
within() {
    local seconds=$1 number=$2 code=0
    shift 2
    box "$number" "timeout -s KILL $seconds bash -c '$*'" || code=$?
    [ "$code" = 137 ] || return "$code"
    echo "box$number: not done within $seconds s: $*"
    return 255
}

# A process may be in D for a moment; one that hangs stays in it. With 8.4 the box that led has the cluster's own store frozen, not failed:
# there the kernel's own threads (children of process 2) wait for it, and nobody else may.
nobody_hangs() {
    local whose='$1 ~ /^D/'
    [ "$GENERATION" = 9 ] || whose="$whose && \$2 != 2"
    until_box "$1" 60 "! ps -eo stat,ppid,pid,comm | awk '$whose' | grep ."
}

while_away() {
    say "box2 sees that they are away"
    until_box 2 90 "grep -x away /cluster/nodes/box1/state && grep -x away /cluster/nodes/box3/state && grep -x -- - /cluster/leader"
    box 2 "cat /cluster/health; cat /cluster/status"
    must_fail box 2 "grep -x ok /cluster/health"
    say "reads go on"
    must within 15 2 "cat /cluster/status >/dev/null"
    must within 30 2 "ls -lR /cluster >/dev/null"
    must within 60 2 "find /cluster -type f ! -name token | xargs cat >/dev/null"
    until_state 2 db ready 180
    writer_goes_on 2 db
    say "writes are refused, soon"
    must_fail within 20 2 "echo 96M >$V/db/size"
    must_fail within 20 2 "mkdir $V/new"
    said=$(box 2 "mkdir $V/new 2>&1; true")
    [[ $said == *"Read-only file system"* ]] || fail "mkdir says: $said"
    said=$(box 2 "(echo 96M >$V/db/size) 2>&1; true")
    [[ $said == *"Read-only file system"* ]] || fail "echo says: $said"
    must box 2 "cat $V/db/error; grep -i leader $V/db/error"
    expect_eq size "$(box 2 cat $V/db/size)" 64M
    must_fail box 2 "ls $V/new"
    writer_goes_on 2 db
    nobody_hangs 2
}

and_back() {
    for number in 1 2 3; do until_box $number 180 "! grep -x -- - /cluster/leader && grep -x ok /cluster/health"; done
    # With 8.4 a copy that is still being made up counts for nobody: who has the other goes on without asking.
    for number in 1 2 3; do
        [ "$GENERATION" = 9 ] || until_box $number 120 "! grep '^ *999: cs:' /proc/drbd | grep -v UpToDate/UpToDate"
    done
    must box 3 "mkdir $V/new"
    must box 2 "rmdir $V/new"
    for number in 1 2 3; do until_state $number db ready 60; done
    writer_goes_on 2 db
}

start_writer 2 db
say "two boxes lose power, the leader with them"
for number in 3 1; do must "$LAB" power-off box$number; done
while_away
say "they have power again"
for number in 1 3; do must "$LAB" power-on box$number; done
and_back

say "their time stands still"
for number in 3 1; do must "$LAB" freeze box$number; done
while_away
say "their time goes on"
for number in 1 3; do must "$LAB" thaw box$number; done
and_back

ends_whole 2 2 db
hand_to_box 1
