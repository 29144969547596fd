#!/bin/bash
# All boxes with a copy of the cluster's own state are gone for good. By an operator's order another one makes a copy of what it knows, leads,
# and goes on with the volume of which it has a replica. One of the lost ones comes back after all, and joins anew.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
# There are two copies with DRBD 8.4, and three with 9.
last=3
[ -z "${DRBD_MODULES:-}" ] || last=4
need_cluster "$last"

make_volume 1 db "size=64M place=box1,box$last"
make_volume 1 lost "size=64M place=box1,box2"
use 1 db
must box 1 "echo kept >/mnt/db/letter && sync"
must_fail box "$last" "dd if=/dev/holdfast-main/holdfast-meta of=/dev/null count=1"

say "all but box$last burn down"
for ((number = 1; number < last; number++)); do must "$LAB" power-off "box$number"; done
until_box "$last" 120 "grep 'one is created here in pool main' /cluster/debug/takeover"
# It says how it went, or that it may still lead: emulated boxes are slow.
box "$last" "holdfast takeover --yes=box$last" || true
until_box "$last" 120 "grep -x box$last /cluster/leader"

say "it goes on with what it has, and gives up what it has nothing of"
until_state "$last" db stopped 30
must box "$last" "echo 'only box$last' >$V/db/check"
until_state "$last" db degraded 60
must box "$last" "rmdir $V/lost"
for ((number = 1; number < last; number++)); do until_box "$last" 30 "rmdir /cluster/nodes/box$number"; done
mount_on "$last" db
expect_eq letter "$(box "$last" cat /mnt/db/letter)" kept
must box "$last" "echo newer >/mnt/db/letter && sync"

say "box1 is back: it is a stranger, does not lead, and joins anew"
must "$LAB" power-on box1
until_box 1 120 "grep 'box1 was removed from cluster' /cluster/health"
must_fail box 1 "holdfast takeover --yes=box1"
expect_eq "what box1 can open" "$(box 1 cat /cluster/debug/usable)" -
must box 1 "systemctl stop holdfast"
box 1 "holdfast leave" || must box 1 "holdfast leave --yes"
must box 1 "holdfast join '$(box "$last" cat /cluster/token)' --address 10.77.0.1 && systemctl start holdfast"
until_box 1 60 "grep -x box$last /cluster/leader"
disk=$(box 1 "basename \$(readlink -f /dev/disk/by-id/virtio-box1-d1)")
until_box 1 60 "echo main >/cluster/nodes/box1/disks/$disk/pool"
until_state 1 db ready 240
unmount "$last" db
mount_on 1 db
expect_eq letter "$(box 1 cat /mnt/db/letter)" newer
unmount 1 db
remove_volume 1 db
# Those that come are to find three boxes.
must "$LAB" down
