#!/bin/bash
# DRBD 9: two copies and three boxes without one. A client writes on while each copy's box loses power in turn. Then the network parts,
# and the client is left with the copy that has no quorum: only the other side can be written.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "clients are DRBD 9's"
need_cluster 5

# linked: each copy has its four links, and both are good.
linked() {
    for number in 2 3; do
        until_box $number 240 "[ \$(drbdsetup status db | grep -c 'peer-disk:Diskless\|disk:UpToDate') = 5 ]"
    done
}

make_volume 1 db "size=64M place=box2,box3"
for number in 1 4 5; do
    must box 1 "mkdir -p $V/db/on/box$number && echo client >$V/db/on/box$number/kind"
done
linked
use 4 db
start_writer 4 db

for number in 2 3; do
    say "box4 writes on without box$number"
    must "$LAB" power-off box$number
    until_box 4 60 "drbdsetup status db | grep 'box$number connection:Connecting'"
    writer_goes_on 4 db
    must "$LAB" power-on box$number
    linked
    healthy 240
done
stop_writer 4 db
count=$(acked 4 db)
unmount 4 db

say "box3 and box4 are cut off from the others"
for number in 1 2 5; do
    must "$LAB" cut box3 box$number
    must "$LAB" cut box4 box$number
done
until_box 3 60 "drbdsetup status db | grep quorum:no"
until_box 4 60 "drbdsetup status db | grep 'box2 connection:Connecting'"
until_box 4 30 "drbdsetup status db | grep quorum:no"
must box 4 "dd if=/dev/zero of=/dev/holdfast/db count=0 conv=notrunc 2>&1 | grep 'Read-only file system'"
until_box 5 120 "mkdir -p /mnt/db && mount --read-write /dev/holdfast/db /mnt/db"
must box 5 "echo newest >/mnt/db/letter && umount /mnt/db"

say "they are back, and nothing is missing"
must "$LAB" mend
linked
mount_on 4 db
has_numbers 4 db "$count"
expect_eq "what box4 reads" "$(box 4 cat /mnt/db/letter)" newest
unmount 4 db
remove_volume 1 db
must "$LAB" down
