#!/bin/bash
# A verification finds differences, and a resync comes before the repair. The thin volume's overwritten block is kept in a
# snapshot, and both volumes say which copy was overwritten.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

must box 1 "cd /cluster && echo 60s >snapshot-pause && echo none >pools/main/claim && mkdir pools/fast &&
    echo ${KIND:-thin} >pools/fast/kind && echo blank >pools/fast/claim"
for number in 1 2; do must "$LAB" add-disk box$number 1G --serial fast$number; done
until_box 1 60 "[ \$(ls -d /cluster/nodes/*/pools/fast | wc -l) = 2 ]"
make_volume 1 thick "size=16M place=box1,box2"
make_volume 1 thin "size=16M pool=fast place=box1,box2"

say "a block differs"
for name in thick thin; do
    must box 2 "yes box2 | dd of=\$(ls /dev/holdfast-*/$name.0) bs=4k seek=1000 count=1 iflag=fullblock oflag=direct status=none"
    must box 3 "echo verify >$V/$name/check"
    until_box 3 60 "grep '^4K differ ' $V/$name/checked"
done

say "the link is lost for a moment"
# DRBD 8.4 resyncs the marked blocks only together with a write that the copy has missed.
for name in thick thin; do promote 1 $name; done
must box 2 "systemctl kill --kill-whom=main --signal=STOP holdfast; drbdadm disconnect --force thick thin"
for name in thick thin; do
    [ "$GENERATION" = 9 ] || must box 1 "dd if=/dev/zero of=$V/$name/device bs=4k count=1 oflag=direct status=none"
done
must box 2 "systemctl kill --kill-whom=main --signal=CONT holdfast"
for name in thick thin; do
    until_box 3 60 "cat $V/$name/checked; grep '^4K differed .*overwrote the copy on box2$' $V/$name/checked"
done

say "the snapshot has the overwritten block"
until_box 3 60 "grep 'whose earlier data are in volumes/thin/snapshots/overwritten-' /cluster/health"
must box 3 "cat /cluster/health"
read_block="dd bs=4k skip=1000 count=1 iflag=direct status=none"
until_box 2 60 "$read_block <$V/thin/snapshots/overwritten-*/device | head -n 1 | grep -x box2"
must box 2 "$read_block </dev/holdfast-fast/thin.0 | cmp -n 4096 - /dev/zero"

say "the operator dismisses it"
must box 3 "rmdir $V/thin/snapshots/overwritten-*"
for name in thick thin; do
    must box 3 "holdfast wait --synced --timeout 180 $name && echo verify >$V/$name/check"
    until_box 3 60 "grep '^ok ' $V/$name/checked"
done
healthy 30
until_box 2 60 "! lvs | grep d1ffe4ed"
must "$LAB" down
