#!/bin/bash
# A thick volume gets a snapshot and a clone, and moves into a thin pool in use. That runs full on the Secondary and on the Primary, and is
# mended by a disk. A snapshot outlives a power cut. A disk of a thin pool is pulled and comes back, and then dies.
# deadline: 2400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
need_cluster 3
thin_pool 268M

make_volume 1 db "size=64M place=box1,box2"
use 2 db
must box 2 "head -c 2000000 /dev/urandom >/mnt/db/file && cd /mnt/db && sha256sum file >sum"
PACE=0.5 start_writer 2 db

say "thick: a snapshot, and a clone as a full copy"
must box 1 "mkdir $V/db/snapshots/thick && holdfast wait db@thick --timeout 600"
expect_eq "its box" "$(box 1 cat $V/db/snapshots/thick/on)" box1
must box 1 "mkdir $V/test && echo 1 >$V/test/replicas && echo db@thick >$V/test/from && holdfast wait test --timeout 600"
mount_on 1 test
must box 1 "cd /mnt/test && sha256sum -c sum"
unmount 1 test
must box 1 "rmdir $V/db/snapshots/thick"
remove_volume 1 test

say "from thick to thin, in use"
if [ "$GENERATION" = 8 ]; then
    # 8.4 moves no copy from under its Primary.
    stop_writer 2 db
    unmount 2 db
fi
must box 1 "echo 'pool=fast place=auto' >$V/db/spec && holdfast wait db --synced --timeout 900"
must box 1 "echo box2 box3 >$V/db/place && holdfast wait db --synced --timeout 900"
[ "$(mapped 3 db)" -lt 50 ] || fail "the sync has mapped $(mapped 3 db)% of the copy on box3"
if [ "$GENERATION" = 8 ]; then
    mount_on 2 db
    must box 2 "rm /mnt/db/numbers"
    PACE=0.5 start_writer 2 db
fi

for number in 3 2; do
    say "full on box$number"
    make_volume 1 ballast "size=200M pool=fast place=box$number"
    promote $number ballast
    must box $number "dd if=/dev/zero of=$V/ballast/device bs=1M count=190 oflag=direct status=none"
    # Not zeroes: DRBD 8.4 can crash if a copy detaches while it resyncs those (docs/guarantees.md).
    must box 2 "fstrim /mnt/db && dd if=/dev/urandom of=/mnt/db/filler bs=1M count=40 conv=fsync status=none"
    until_box 1 90 "grep 'box$number: pool fast is full' /cluster/health"
    writer_goes_on 2 db
    must "$LAB" add-disk box$number 268M --serial more$number
    until_box 1 60 "grep 'box$number .* fast: .* of 504M' /cluster/status"
    must box 1 "holdfast wait db --synced --timeout 600"
    must box 2 "rm /mnt/db/filler && sync -f /mnt/db && fstrim /mnt/db"
    demote $number ballast
    remove_volume 1 ballast
    healthy 90
done

say "a snapshot, and a power cut"
must box 1 "mkdir $V/db/snapshots/thin && holdfast wait db@thin --timeout 600"
must "$LAB" power-off box3
must "$LAB" power-on box3
until_box 3 180 "grep -x ready $V/db/snapshots/thin/state && [ -b $V/db/snapshots/thin/device ]"
expect_eq "the snapshot on box3" "$(snapshot_sum 3 db thin)" "$(snapshot_sum 2 db thin)"
must box 1 "holdfast wait db --synced --timeout 600"

say "the disk with the thin pool's metadata is pulled, and comes back"
must "$LAB" pull-disk box3 fast3
until_box 1 90 "grep -x Diskless $V/db/on/box3/disk"
must "$LAB" add-disk box3 268M --serial fast3
until_box 1 120 "grep -x UpToDate $V/db/on/box3/disk"
healthy 90

say "it dies"
must "$LAB" pull-disk box3 fast3
until_box 1 90 "grep -x Diskless $V/db/on/box3/disk"
until_box 1 240 "grep -x UpToDate $V/db/on/box3/disk"
until_box 1 120 "grep -x box2 $V/db/snapshots/thin/on"
must box 1 "rmdir $V/db/snapshots/thin"
ends_whole 2 3 db
