#!/bin/bash
# The daemon of the box that writes is killed after each step of a snapshot, once together with the process that holds: I/O goes on,
# and the snapshot has failed or is the same on both boxes. With DRBD 8.4 a hold that ends lets no write past the votes.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
need_cluster 3
thin_pool 512M
make_volume 1 db "size=32M pool=fast place=box2,box3"
use 2 db
PACE=0.5 start_writer 2 db

# has_ended SNAPSHOT: either way; then it goes.
has_ended() {
    until_box 1 90 "grep -E '^(ready|failed)' $V/db/snapshots/$1/state"
    box 1 "cat $V/db/snapshots/$1/state"
    if box 1 "grep -qx ready $V/db/snapshots/$1/state"; then
        until_box 2 60 "grep -x ready $V/db/snapshots/$1/state"
        expect_eq "snapshot $1 on box3" "$(snapshot_sum 3 db "$1")" "$(snapshot_sum 2 db "$1")"
    fi
    must box 1 "rmdir $V/db/snapshots/$1"
    writer_goes_on 2 db
    healthy 90
}

daemon='kill -9 $(systemctl show -P MainPID holdfast)'
for step in prepare hold take resume; do
    say "killed after: $step"
    after_step 2 $V/db/snapshots/$step ": $step " "$daemon"
    writer_goes_on 2 db
    has_ended $step
done
say "killed together with the process that holds"
after_step 2 $V/db/snapshots/both ": hold " "$daemon \$(ls /run/holdfast/holds)"
writer_goes_on 2 db
has_ended both

say "a daemon that hangs"
must box 1 "echo 12s >/cluster/snapshot-pause"
after_step 2 $V/db/snapshots/hangs ": hold " "kill -STOP \$(systemctl show -P MainPID holdfast)"
writer_goes_on 2 db
box 2 "kill -CONT \$(systemctl show -P MainPID holdfast)" || say "the watchdog has ended it"
has_ended hangs

if [ "$GENERATION" = 8 ]; then
    say "box2 is cut off while it holds"
    must box 1 "echo 60s >/cluster/snapshot-pause"
    after_step 2 $V/db/snapshots/cut ": hold " "kill -STOP \$(ls /run/holdfast/holds)"
    must "$LAB" cut box2
    until_box 2 60 "drbdsetup events2 --now db | grep 'suspended:.*fencing'"
    before=$(acked 2 db)
    must box 2 "kill -CONT \$(ls /run/holdfast/holds)"
    sleep 15
    must box 2 "drbdsetup events2 --now db | grep 'suspended:.*fencing'"
    expect_eq "the writes that were acknowledged without a vote" "$(acked 2 db)" "$before"
    must "$LAB" mend
    has_ended cut
fi
until_box 3 60 "[ \$(lvs --noheadings holdfast-fast | wc -l) = 2 ]"
ends_whole 2 3 db
