#!/bin/bash
# Three boxes with one disk each, after `init --thin`. A volume is snapshotted under a raw reader and writer, and rolled back. The box that
# writes to it and leads loses power; another reads all that was acknowledged. Then the first one returns and resyncs.
# Its disk dies, and is replaced as the manual says.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
. "$(dirname "$0")/../../lib/raw.sh"
. "$(dirname "$0")/../../lib/dead-disks.sh"
must "$LAB" down
must "$LAB" up 3 --thin
GENERATION=$(generation)

say "each box has a thin pool before any volume"
for number in 1 2 3; do until_box $number 60 "lvs --noheadings -o segtype holdfast-main/holdfast-thin | grep -w thin-pool"; done

say "a snapshot under raw I/O, requested on a box that does not lead"
make_volume 3 db "size=64M place=box1,box3"
expect_eq "the LVs on box1" "$(box 1 "lvs --noheadings -o lv_name,segtype" | xargs)" "db.0 thin holdfast-meta linear holdfast-thin thin-pool"
whole_store 3
# An emulated box takes seconds for each program.
must box 3 "echo 60s >/cluster/snapshot-pause"
prepare_raw 3 db
start_load 3 db both
marked_snapshot 3 db good
expect_eq "the boxes with the snapshot" "$(box 3 cat $V/db/snapshots/good/on | xargs)" "box1 box3"
stop_load 3 db
say "its file identical says $IDENTICAL"

say "a rollback undoes a mistake, and ends with identical copies"
mark 3 db mistake
demote 3 db
must box 3 "echo good >$V/db/from && holdfast wait db --synced --timeout 300"
must box 1 "holdfast wait db --synced --timeout 300"
copies_are_identical db 1 3
promote 1 db
expect_eq "the last write" "$(mark_in 1 /dev/holdfast/db)" good

say "a mounted file system is frozen, so its snapshot is identical on both boxes"
use 1 db
must box 1 "head -c 2M /dev/urandom >/mnt/db/file && sha256sum /mnt/db/file >/mnt/db/sum"
must box 3 "mkdir $V/db/snapshots/mounted && holdfast wait db@mounted --timeout 300 && grep -x 1 $V/db/snapshots/mounted/identical"

say "box1, which writes and leads, loses power"
[ "$(box 3 cat /cluster/leader)" = box1 ] || hand_to_box 1
start_writer 1 db
count=$(acked 1 db)
must "$LAB" power-off box1
until_box 3 120 "grep -x 'box[23]' /cluster/leader"
until_state 3 db degraded 60
if [ "$GENERATION" = 9 ]; then
    # DRBD can notice the failure ten seconds after the daemons.
    for number in 2 3; do until_box $number 30 "! drbdsetup status | grep 'box1 role:'"; done
    until_box 3 30 "! grep -w box1 $V/db/used-by"
else
    must box 3 "echo secondary >$V/db/on/box1/role"
fi
must box 3 "holdfast wait --primary db --timeout 300 && mount --mkdir $V/db/device /mnt/db && sha256sum -c /mnt/db/sum"
has_numbers 3 db "$count"
must box 3 "echo more >/mnt/db/more"
unmount 3 db

say "box1 returns, and resyncs what it missed"
must "$LAB" power-on box1
must box 3 "holdfast wait db --synced --timeout 300"
until_state 1 db ready 60
mount_on 1 db
must box 1 "grep -x more /mnt/db/more && sha256sum -c /mnt/db/sum"
healthy 120

say "the disk of box1 dies under the mounted volume, and its replacement takes the copy"
disk_dies 1 box1-d1 pull-disk
release_disk 1
plug_blank 1 new1
must box 1 "seq 100 >/mnt/db/numbers && sync /mnt/db/numbers"
has_healed 1 db
unmount 1 db
stores_numbers 1 db 100
must "$LAB" down
