#!/bin/bash
# DRBD 9: box3 gives its copy up while it writes, and gets another address. Then the same where box2's kernel is not told and goes on
# counting box3. box2 is cut off, box1 is written and goes off, and box3 boots: box2 gets no vote for its old data.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "only DRBD 9 has a third copy"
need_cluster 3

# give_copy_up: box3 uses db, and goes on without its copy.
give_copy_up() {
    must box 1 "echo replicas=2 place=box1,box2 >$V/db/spec"
    until_box 1 120 "drbdsetup status db | grep peer-client:yes"
}

say "box3 writes without a copy, and gets another address"
make_volume 1 db "size=64M replicas=3"
use 3 db
start_writer 3 db
give_copy_up
link=$(box 3 "ip -o address show to 10.77.0.3 | cut -d ' ' -f 2")
must box 3 "ip address add 10.77.0.103/24 dev $link"
for address in 10.77.0.103 10.77.0.3; do
    must box 1 "echo $address >/cluster/nodes/box3/address"
    until_box 3 120 "[ \$(drbdsetup show db | grep -cF $address:) = 2 ] && [ \$(drbdsetup status db | grep -c peer-disk:UpToDate) = 2 ]"
    until_box 3 120 "[ \$(drbdsetup show holdfast-meta | grep -cF $address:) = 2 ]"
    whole_store 3
    writer_goes_on 3 db
done
ends_whole 3 1 db

say "box3 gives its copy up, and box2 is not told"
make_volume 1 db "size=64M replicas=3"
use 3 db
must box 2 "mount --bind /etc/drbd.d/db.res /etc/drbd.d/db.res"
give_copy_up
must box 2 "systemctl stop holdfast"

say "box2 is cut off; box1's copy is written, and goes off with box3"
must "$LAB" cut box2
until_box 2 60 "[ \$(drbdsetup status db | grep -c connection:Connecting) = 2 ]"
must box 3 "echo newest >/mnt/db/letter && umount /mnt/db && sync"
must "$LAB" power-off box1
must "$LAB" power-off box3

say "box3 boots, and the old data cannot be opened"
must "$LAB" mend
must "$LAB" power-on box3
until_box 3 120 "grep 'volumes/db: waits for an UpToDate copy' /cluster/debug/plan"
must_fail box 3 "drbdsetup status db"
must box 2 "dd if=/dev/zero of=/dev/holdfast/db count=0 conv=notrunc 2>&1 | grep 'Read-only file system'"

say "box1 comes back, and nothing is missing"
must "$LAB" power-on box1
must box 2 "umount /etc/drbd.d/db.res && systemctl start holdfast"
ends_with_newest 2 db
