#!/bin/bash
# Three boxes, DRBD 9: the box that writes is cut off from the other two. It gets an error instead of a write that would be lost,
# the other two go on, and nothing that was acknowledged is missing there.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "the quorum of a volume is DRBD 9's"
need_cluster 3

make_volume 1 db "size=128M place=box2,box3"
expect_eq "kind on box1" "$(box 3 cat $V/db/on/box1/kind)" tie-breaker
use 2 db
start_writer 2 db

say "the box that writes is cut off from both others"
must "$LAB" cut box2
until_box 2 90 "[ -e /run/db.error ]"
box 2 "cat /run/db.error"
count=$(acked 2 db)
say "acknowledged up to then: $count"
until_box 2 60 "read -r word rest <$V/db/state; echo \$word \$rest; [ \$word = stopped ]"
must_fail box 2 "echo 256M >$V/db/size"

say "the other two go on"
until_state 3 db degraded 180
mount_on 3 db
has_numbers 3 db "$count"
must box 3 "echo from box3 >/mnt/db/more && sync /mnt/db/more"

say "the cut is mended"
must box 2 "umount /mnt/db"
must "$LAB" mend
must box 3 "holdfast wait db --synced --timeout 600"
healthy 120
must_fail box 1 "grep -i split /cluster/health $V/db/health"
unmount 3 db
mount_on 2 db
expect_eq "what was written without box2" "$(box 2 cat /mnt/db/more)" "from box3"
has_numbers 2 db "$count"
unmount 2 db

say "the copy on box2 moves to box1, which only voted: the loss of box3 stops nothing"
must box 3 "echo box1 one-copy=yes >$V/db/on/box2/move-to"
until_box 1 240 "grep -x UpToDate $V/db/on/box1/disk && grep -x ready $V/db/state"
until_box 2 120 "! lvs holdfast-main/db.0 2>/dev/null && grep -x tie-breaker $V/db/on/box2/kind"
# It leaves, and comes back under another node id.
until_box 1 120 "drbdsetup status db --verbose | grep -A 4 '^  box2 node-id:[3-9]' | grep peer-disk:Diskless"
must "$LAB" power-off box3
until_box 1 90 "grep '^degraded' $V/db/state"
mount_on 1 db
has_numbers 1 db "$count"
unmount 1 db
must "$LAB" power-on box3
healthy 240
remove_volume 1 db
