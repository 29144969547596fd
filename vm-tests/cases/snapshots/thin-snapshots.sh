#!/bin/bash
# A thin pool. Snapshots under four writers are the same on both boxes, ROUNDS times; a clone and a step back need no sync; snapshots
# are sent and received.
# deadline: 1800
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
need_cluster 3
thin_pool 1G

# synced N VOLUME: what DRBD has logged of resyncs of the volume on that box.
synced() {
    box "$1" "dmesg | grep \" \$(basename \$(readlink $V/$2/device))[ :]\" | grep -c 'Began resync'; true"
}

make_volume 1 db "size=64M pool=fast place=box2,box3"
use 2 db
must box 2 "head -c 8000000 /dev/urandom >/mnt/db/file && cd /mnt/db && sha256sum file >sum"
start_writers 2 db
for ((round = 1; round <= ${ROUNDS:-2}; round++)); do
    must box 1 "mkdir $V/db/snapshots/s$round && holdfast wait db@s$round --timeout 600"
    expect_eq "snapshot $round on box3" "$(snapshot_sum 3 db s$round)" "$(snapshot_sum 2 db s$round)"
    [ "$round" = 1 ] || must box 1 "rmdir $V/db/snapshots/s$round"
done
say "${ROUNDS:-2} snapshots were the same on both boxes"
stop_writers 2 db

say "it was frozen: it mounts without its journal, and cannot be written"
must box 3 "mkdir -p /mnt/snap && mount -t ext4 -o ro $V/db/snapshots/s1/device /mnt/snap && cd /mnt/snap && sha256sum -c sum"
must_fail box 3 "dd if=/dev/zero of=$V/db/snapshots/s1/device count=1 oflag=direct"
must box 3 "umount /mnt/snap"

say "discards reach both copies"
must box 2 "rm /mnt/db/file && head -c 30000000 /dev/urandom >/mnt/db/large && sync -f /mnt/db"
written=$(mapped 3 db)
must box 2 "rm /mnt/db/large && sync -f /mnt/db && fstrim /mnt/db"
[ "$(mapped 3 db)" -lt $((written - 30)) ] || fail "$written% of the copy on box3 were mapped, and $(mapped 3 db)% are after fstrim"

say "changes since a snapshot"
must box 3 "mkdir -p /backup"
must box 1 "mkdir $V/db/snapshots/sunday && holdfast wait db@sunday --timeout 600"
must box 2 "head -c 3000000 /dev/urandom >/mnt/db/later && cd /mnt/db && sha256sum later >sum2"
must box 1 "mkdir $V/db/snapshots/monday && holdfast wait db@monday --timeout 600"
must box 3 "holdfast send db@s1 >/backup/whole && holdfast send db@monday --since s1 >/backup/since"
expect_eq "the millions of bytes since sunday" "$(box 3 'echo $(($(holdfast send db@monday --since sunday 2>&1 | wc -c) / 1000000))')" 3
must_fail box 3 "head -c 4000000 /backup/whole | holdfast receive copy pool=fast"
must_fail box 3 "holdfast receive copy </backup/since"
must box 3 "holdfast receive copy pool=fast place=box1,box3 </backup/whole && holdfast receive copy </backup/since"
mount_on 1 copy
must box 1 "cd /mnt/copy && sha256sum -c sum2 && [ ! -e file ]"
unmount 1 copy

say "a clone"
must box 1 "mkdir $V/test && echo db@s1 >$V/test/from && holdfast wait test --synced --timeout 600"
mount_on 3 test
must box 3 "cd /mnt/test && sha256sum -c sum"
unmount 3 test
expect_eq "resyncs of the clone" "$(synced 3 test)" 0

say "back, and forward again"
must_fail box 1 "echo s1 >$V/db/from"
unmount 2 db
must box 3 "mkdir -p /mnt/db && echo s1 >$V/db/from && holdfast wait --primary db --timeout 600 && mount $V/db/device /mnt/db"
must box 3 "cd /mnt/db && sha256sum -c sum && [ ! -e later ]"
unmount 3 db
expect_eq "resyncs after going back" "$(synced 3 db)" 0
must box 1 "basename $V/db/snapshots/undo-* >$V/db/from && holdfast wait db --synced --timeout 600"
mount_on 2 db
must box 2 "cd /mnt/db && sha256sum -c sum2 && [ ! -e file ]"
unmount 2 db
until_box 1 60 "grep -x '[0-9][0-9]*[KM]*' $V/db/snapshots/s1/size"
healthy 60

must_fail box 1 "rmdir $V/db"
must box 1 "rmdir $V/*/snapshots/*"
for volume in db test copy; do remove_volume 1 $volume; done
# The second receive has deleted what the truncated one left.
expect_eq "the trash" "$(box 1 ls /cluster/trash 2>&1)" ""
nothing_is_left 2
