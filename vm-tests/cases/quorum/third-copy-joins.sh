#!/bin/bash
# DRBD 9: a volume moves, and one of its two boxes cannot write its .res file, so that kernel never learns of the new copy. It goes on with
# the tie-breaker, then alone, and is written. The other old copy comes back, and makes no majority with the new one. Nothing is missing.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "only DRBD 9 has a third copy"
need_cluster 4

make_volume 1 db "size=64M place=box3,box4"
use 3 db
unmount 3 db
breaker=$(box 1 "grep -lx tie-breaker $V/db/on/*/kind | grep -o 'box[12]' | tr -d box")
new=$((3 - breaker))

say "the copy on box3 is to move to box$new, and box3 is not told"
must box 3 "mount --bind /etc/drbd.d/db.res /etc/drbd.d/db.res"
must box 1 "echo box$new box4 >$V/db/place"
until_box "$new" 120 "drbdsetup status db | grep -w '  disk:UpToDate'"

say "box4 goes off, then box3 is cut off; it keeps its quorum, and is written"
must "$LAB" power-off box4
# DRBD refuses to open the device while a peer still waits for box4.
for number in 1 2 3; do until_box "$number" 60 "drbdsetup status db | grep 'box4 connection:Connecting'"; done
mount_on 3 db
must "$LAB" cut box3
until_box 3 60 "[ \$(drbdsetup status db | grep -c connection:Connecting) = 2 ]"
must box 3 "echo newest >/mnt/db/letter && umount /mnt/db"

say "box4 comes back, and the old data can be opened nowhere"
must "$LAB" power-on box4
until_box 4 120 "drbdsetup status db | grep 'box3 connection:Connecting'"
until_box 1 120 "grep -x up /cluster/nodes/box4/state"
until_box 4 120 "[ \$(drbdsetup status db | grep -c connection:Connecting) = 1 ] && ! drbdsetup status db | grep -E '^  box.* role:'"
for number in 1 2 4; do
    must box "$number" "dd if=/dev/zero of=/dev/holdfast/db count=0 conv=notrunc 2>&1 | grep 'Read-only file system'"
done

say "box3 comes back, and the move ends"
must box 3 "umount /etc/drbd.d/db.res"
must "$LAB" mend
must box 1 "holdfast wait db --synced --timeout 600"
until_box 1 120 "! grep -x replica $V/db/on/box3/kind"
mount_on 4 db
expect_eq "what box4 reads" "$(box 4 cat /mnt/db/letter)" newest
unmount 4 db
remove_volume 1 db
healthy 240
