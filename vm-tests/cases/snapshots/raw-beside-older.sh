#!/bin/bash
# Snapshots under raw I/O while one box with a copy runs 0.3.0, which calls suspend-io. RELEASED names that binary; without it, one is built.
# PARTS chooses.
# deadline: 5400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
. "$(dirname "$0")/../../lib/raw.sh"
need_drbd 8 "DRBD 9 is suspended by every version"
git -C "$(dirname "$0")" cat-file -e '57e2fa4d^{commit}' 2>/dev/null || skip "commit 57e2fa4d is not in the history of this clone"
RELEASED=${RELEASED:-$("$(dirname "$0")/../../build-release" 57e2fa4d)}
PARTS=${PARTS:-peer leader}

# downgrade N
downgrade() {
    must box "$1" "cat >/var/tmp/released && chmod +x /var/tmp/released && mount --bind /var/tmp/released /usr/sbin/holdfast" <"$RELEASED"
    must box "$1" "systemctl restart holdfast"
    until_box 2 120 "grep -x 0.3.0 /cluster/nodes/box$1/version"
}

thin_cluster
make_volume 1 db "size=64M place=box2,box3"
prepare_raw 2 db

say "a snapshot whose copies differ"
start_load 2 db mixed
marked_snapshot 2 db before
expect_eq "whether it is identical" "$IDENTICAL" 0
stop_load 2 db

say "box3 gets 0.3.0, which does not take its copy for that of box2"
downgrade 3
until_box 3 120 "[ \"\$(cat $V/db/snapshots/before/on)\" = box2 ]"
must box 1 "rmdir $V/db/snapshots/before"

# under_load N: box N uses the volume. box2 alone takes its snapshots, with the writes of either box.
under_load() {
    prepare_raw "$1" db
    start_load "$1" db mixed
    for name in one two three; do
        mark "$1" db "$name$1"
        must box 2 "mkdir $V/db/snapshots/$name$1 && holdfast wait db@$name$1 --timeout 600"
        expect_eq "its boxes" "$(box 2 cat "$V/db/snapshots/$name$1/on")" box2
        expect_eq "its mark" "$(mark_in 2 "$V/db/snapshots/$name$1/device")" "$name$1"
    done
    stop_load "$1" db
    demote "$1" db
}

if wants peer; then
    [ "$(box 1 cat /cluster/leader)" = box1 ] || hand_to_box 1
    say "the older box is Secondary"
    under_load 2
    say "the older box is Primary"
    under_load 3

    say "a rollback ends with identical copies"
    must box 2 "echo one3 >$V/db/from && holdfast wait db --synced --timeout 600"
    copies_are_identical db 2 3
fi

if wants leader; then
    say "an older leader cannot record that copies differ: the snapshot fails, and nothing hangs"
    downgrade 1
    until_box 1 120 "grep box /cluster/leader"
    hand_to_box 1
    promote 2 db
    start_load 2 db both
    until_box 2 60 "mkdir $V/db/snapshots/led"
    until_box 2 180 "grep '^failed.*upgrade all boxes' $V/db/snapshots/led/state"
    stop_load 2 db
fi
must "$LAB" down
