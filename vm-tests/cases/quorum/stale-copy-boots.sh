#!/bin/bash
# DRBD 9: box1 runs with only the tie-breaker, and dies. The volume continues with box2's older copy. box1 boots without a
# network, and must not keep the quorum that its metadata remember: neither if box2 was off, nor if it was Outdated.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "quorum is DRBD 9's"
need_cluster 3

for box2 in off outdated; do
    hand_to_box 3
    make_volume 1 db "size=64M place=box1,box2"

    say "box1 writes while box2 is $box2, and then loses power"
    if [ $box2 = off ]; then must "$LAB" power-off box2; else must "$LAB" cut box1 box2; fi
    until_box 1 60 "drbdsetup status db | grep 'box2 connection:Connecting'"
    use 1 db
    must box 1 "echo stale >/mnt/db/letter && umount /mnt/db"
    # DRBD writes its metadata within five seconds.
    sleep 6
    must "$LAB" power-off box1
    [ $box2 != off ] || must "$LAB" power-on box2

    say "the volume continues with box2"
    until_box 3 120 "echo only box2 >$V/db/check"
    until_box 2 120 "grep -x none $V/db/check && grep -x UpToDate $V/db/on/box2/disk"
    use 2 db
    must box 2 "echo newest >/mnt/db/letter && sync"
    unmount 2 db

    say "box1 boots alone"
    must "$LAB" cut box1
    must "$LAB" power-on box1
    until_box 1 120 "drbdsetup status db | grep ' disk:UpToDate.*quorum:no'"
    must_fail box 1 "exec 3<>$V/db/device"
    [ $box2 != off ] || must_fail box 1 "dmesg | grep 'drbd db.*quorum( no -> yes )'"
    must "$LAB" mend
    ends_with_newest 2 db
done
