#!/bin/bash
# Two boxes rely on external fencing that fails, and their link is cut. DRBD 8.4: a role that waits for an unmount is not taken. DRBD 9: a volume is
# removed, and what was written on the other side is in the trash.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 2

must box 1 "echo external >/cluster/fencing"
make_volume 1 db "size=64M replicas=2"
expect_eq leader "$(box 1 cat /cluster/leader)" box1

if [ "$GENERATION" = 8 ]; then
    say "the role is moved while box2 has the volume mounted"
    use 2 db
    must box 1 "echo secondary >$V/db/on/box2/role && echo primary >$V/db/on/box1/role"
    until_box 1 90 "grep 'waits for box2: it is in use there' /cluster/debug/plan"
    # A refusal is told to all boxes: so box1 has heard box2 since.
    must_fail box 2 "echo x >$V/db/size"
    until_box 1 30 "grep -F '\"x\"' /cluster/errors"

    say "the link is cut, and box2 writes on"
    must "$LAB" cut box1 box2
    until_box 1 120 "grep 'box1 waits for box2: it may still be in use there' $V/db/state"
    must box 1 "grep 'box1 is not made Primary' /cluster/health && drbdadm role db | grep ^Secondary"
    must box 2 "echo newest >/mnt/db/letter && sync"

    say "mended and unmounted, the role moves"
    must "$LAB" mend
    must box 2 "umount /mnt/db"
    until_box 1 180 "grep -x box1 $V/db/used-by"
    mount_on 1 db
    expect_eq "what box1 reads" "$(box 1 cat /mnt/db/letter)" newest
    unmount 1 db
else
    say "the link is cut, and box2 writes alone"
    must "$LAB" cut box1 box2
    for number in 1 2; do until_box $number 90 "drbdsetup status db | grep Connecting && grep ': away' /cluster/health"; done
    use 2 db
    must box 2 "echo newest >/mnt/db/letter && umount /mnt/db"

    say "the volume is removed on box1"
    must box 1 "rmdir $V/db"
    must "$LAB" mend
    until_box 1 180 "mv /cluster/trash/db.dropped@* $V/old"
    must box 2 "holdfast wait --primary old --timeout 300"
    mount_on 2 old
    expect_eq "what box2 reads" "$(box 2 cat /mnt/old/letter)" newest
    unmount 2 old
    remove_volume 1 old
fi
remove_volume 1 db
must box 1 "echo internal >/cluster/fencing"
healthy 240
