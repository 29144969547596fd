#!/bin/bash
# Under raw I/O, a snapshot that meets a fault succeeds. Neither it nor anything else that suspends I/O leaves a request outstanding.
# If one is, `health` says so, and its command releases it. PARTS chooses.
# deadline: 3600
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
. "$(dirname "$0")/../../lib/raw.sh"
PARTS=${PARTS:-daemon link peer others hung}

thin_cluster
# With two volumes, DRBD 8.4's Primary suspends its LVs.
for name in db log; do
    make_volume 1 $name "size=64M place=box2,box3"
    prepare_raw 2 $name
done
[ "$GENERATION" = 8 ] || must box 1 "echo on-no-quorum=suspend-io >/cluster/groups/default/options"
# After a lost link, only a Primary shows which copy is current.
must box 2 "setsid sleep 1h 3<>/dev/holdfast/log >/dev/null 2>&1 &"
GROUP=/cluster/groups/default/snapshots

# under_load TITLE COMMAND...: runs it while db has the mixed load.
under_load() {
    say "$1"
    start_load 2 db mixed
    "${@:2}"
    must box 1 "holdfast wait db log --synced --timeout 600"
    stop_load 2 db
    healthy 180
    copies_are_identical db 2 3
}

# succeeds SNAPSHOTS WORD: the snapshot `faulty` in that directory is taken, and has that mark.
succeeds() {
    load_continues 2 db
    must box 2 "holdfast wait $1/faulty --timeout 600"
    expect_eq "its mark" "$(mark_in 2 $V/db/snapshots/faulty/device)" "$2"
    must box 2 "rmdir $1/faulty"
}

# with_fault SNAPSHOTS STEP FAULT: the fault follows that step on box2.
with_fault() {
    mark 2 db "$1-$2"
    after_step 2 "$1/faulty" ": $2 " "$3"
    until_box 2 120 "[ -e $1/faulty ]"
    succeeds "$1" "$1-$2"
}

daemon_faults() {
    local kill='kill -9 $(systemctl show -P MainPID holdfast)'
    with_fault $V/db/snapshots hold "$kill"
    with_fault $GROUP prepare "$kill"
    with_fault $GROUP hold "$kill \$(ls /run/holdfast/holds)"
}
! wants daemon || under_load "the daemon is killed" daemon_faults

# while_held COMMAND...: runs on the host while box2 holds a group's I/O.
while_held() {
    mark 2 db "$2"
    after_step 2 $GROUP/faulty ": hold " "kill -STOP \$(systemctl show -P MainPID holdfast)"
    must "$@"
    must box 2 "kill -CONT \$(systemctl show -P MainPID holdfast)"
    succeeds $GROUP "$2"
}

link_fails() {
    while_held "$LAB" cut box2 box3
    must "$LAB" mend
}
! wants link || under_load "the link fails" link_fails

peer_fails() {
    while_held "$LAB" power-off box3
    # Enough for a fallback snapshot, for which the resync and the writes wait.
    must box 2 "dd if=/dev/urandom of=/dev/holdfast/db bs=1M seek=16 count=48 oflag=direct status=none"
    must "$LAB" power-on box3
}
! wants peer || under_load "the peer loses power, and is resynced" peer_fails

other_suspensions() {
    must box 1 "echo 80M >$V/db/size && holdfast wait db --timeout 600"
    must box 1 "echo al-extents=997 max-buffers=4001 >$V/db/options"
    # DRBD 9 gets the activity log later.
    for number in 2 3; do until_box $number 120 "drbdsetup show db | grep 'max-buffers.*4001'"; done
    must box 1 "echo verify >$V/db/check"
    until_box 1 300 "grep '^ok ' $V/db/checked"

    must "$LAB" cut box2
    until_box 2 90 "drbdsetup events2 --now db | grep -E 'suspended:(fencing|quorum)'"
    must "$LAB" mend
}
if wants others; then
    under_load "growth, a new activity log, a verification, and the loss of the majority" other_suspensions
    # Any change ends the wait for the next attempt.
    must box 1 "echo al-extents=997 max-buffers=4002 >$V/db/options"
    for number in 2 3; do until_box $number 120 "drbdsetup show db | grep 'al-extents.*997'"; done
fi

# keep_in_flight COMMAND: the command's request waits for box2's LV, until release_lv.
keep_in_flight() {
    must box 2 "dmsetup suspend /dev/holdfast-main/db.0; setsid sh -c '$1; touch /run/released' >/dev/null 2>&1 &"
    until_box 2 30 "grep '[1-9]' $(sysfs db)/inflight"
}

release_lv() {
    must box 2 "dmsetup resume /dev/holdfast-main/db.0 && sleep 2"
}

# follow_health CAUSE: `health` on another box names a request with that cause. box2 runs the command at the end of that line.
follow_health() {
    local line
    until_box 1 120 "grep 'a request on box2 .*$1' /cluster/health"
    line=$(box 1 "grep 'a request on box2' /cluster/health")
    say "$line"
    must box 2 "${line##*: ssh box2 }"
}

if wants hung; then
    read_block='dd if=/dev/holdfast/db of=/dev/null bs=4k count=1 iflag=direct'
    say "a request that the local disk does not complete"
    keep_in_flight "$read_block"
    follow_health debugfs
    until_box 1 30 "grep 'a request on box2 .*local disk' /cluster/health"
    until_box 1 30 "grep 'problem volumes/db request-hung' /cluster/events"
    release_lv
    until_box 2 30 "rm /run/released"
    healthy 60

    if [ "$GENERATION" = 8 ]; then
        say "a read that suspend-io strands, as in 0.3.0, beside other I/O"
        keep_in_flight "$read_block"
        must box 2 "drbdadm suspend-io db"
        release_lv
        must box 2 "drbdadm resume-io db"
        start_load 2 db both
        follow_health "after a suspension"
        until_box 2 30 "rm /run/released"
        stop_load 2 db
        healthy 180

        say "a flush that the freeze after a lost link strands: an exception in docs/guarantees.md"
        keep_in_flight "sync /dev/holdfast/db"
        must "$LAB" cut box2
        until_box 2 90 "grep ' s[-a-z]*$' /proc/drbd | grep ^\$(realpath /dev/holdfast/db | tr -dc 0-9):"
        release_lv
        must "$LAB" mend
        until_box 1 120 "grep 'a request on box2 .*only a reboot' /cluster/health"
    fi
fi
must "$LAB" down
