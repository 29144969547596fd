#!/bin/bash
# The source of a sync loses power. Each volume continues with what is left: an Inconsistent copy, the snapshot from before
# the resync (thin, or KIND=zfs), and on DRBD 8.4 the old LV of a move. Before that, a repair resyncs only what differs.
# deadline: 1800
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

# stamp VOLUME WORD MIB: box3 fills the start of the device with that word.
stamp() {
    must box 3 "yes $2 | dd of=$V/$1/device bs=1M count=$3 iflag=fullblock oflag=direct status=none"
}

# continues VOLUME ORDER WORD: health advises the order, and after it box2 reads that word in the first MiB.
continues() {
    until_box 1 60 "grep 'echo $2 box2 > volumes/$1/check' $V/$1/health"
    must box 1 "cat $V/$1/health; echo $2 box2 >$V/$1/check"
    until_box 2 60 "grep -x none $V/$1/check && grep -x UpToDate $V/$1/on/box2/disk && ! grep creating $V/$1/state"
    promote 2 "$1"
    expect_eq "what box2 reads of $1" "$(box 2 "head -c 1M $V/$1/device | uniq")" "$3"
}

must box 1 "cd /cluster && echo 60s >snapshot-pause && echo none >pools/main/claim && mkdir pools/fast &&
    echo ${KIND:-thin} >pools/fast/kind && echo blank >pools/fast/claim"
for number in 2 3; do must "$LAB" add-disk box$number 1G --serial fast$number; done

say "a volume gets its second copy while it is written"
make_volume 3 thick "size=40M replicas=1 place=box3"
use 3 thick
PACE=0.3 start_writer 3 thick
must box 3 "echo replicas=2 place=box2,box3 >$V/thick/spec"
until_box 3 60 "[ -e $V/thick/on/box2 ]"
[ "$GENERATION" = 8 ] || expect_eq "box1's part" "$(box 3 cat $V/thick/on/box1/kind)" tie-breaker
until_box 1 60 "[ \$(ls -d /cluster/nodes/*/pools/fast | wc -l) = 2 ]"
volumes=(thick thin)
if [ "$GENERATION" = 8 ]; then
    volumes+=(moved)
    must box 3 "mkdir $V/moved && echo size=100M place=box2,box3 >$V/moved/spec"
fi
must box 3 "mkdir $V/thin && echo size=40M pool=fast place=box2,box3 >$V/thin/spec"
for name in "${volumes[@]}"; do until_state 3 "$name" ready 120; done
stop_writer 3 thick
unmount 3 thick

say "a repair resyncs only the blocks that differ"
must box 2 "dmesg -C; yes | dd of=/dev/holdfast-main/thick.0 bs=4k seek=9000 count=3 iflag=fullblock oflag=direct status=none"
must box 3 "echo verify >$V/thick/check"
until_box 3 60 "grep ' differ ' $V/thick/checked"
must box 3 "echo box3 >$V/thick/check"
until_box 3 60 "grep '^ok ' $V/thick/checked"
must box 2 "dmesg | grep 'will sync [0-9][0-9] KB'"

say "box2 misses writes, and is resynced slowly"
for name in "${volumes[@]}"; do
    must box 3 "echo c-max-rate=250 >$V/$name/options"
    promote 3 "$name"
    stamp "$name" old 1
    until_box 2 60 "drbdsetup show $name | grep 'c-max-rate.*250k'"
done
if [ "$GENERATION" = 8 ]; then
    must box 3 "echo box1 box3 >$V/moved/place"
    until_box 1 60 "drbdsetup status moved | grep SyncTarget"
fi
must box 2 "systemctl stop holdfast; drbdadm disconnect thick thin"
for name in thick thin; do stamp $name new 36; done
must box 2 "systemctl start holdfast"
for name in thick thin; do
    until_box 2 60 "dd if=\$(ls /dev/holdfast-*/$name.0) bs=1M count=1 iflag=direct | uniq | xargs | grep -x new"
    must box 1 "grep 'only one usable copy of 2, on box3' $V/$name/health"
done

say "box3 loses power"
must "$LAB" power-off box3
box 2 "grep -r . /run/holdfast/before-resync; true"
continues thin only old
must_fail box 1 "echo only box2 >$V/thick/check"
continues thick force new
[ "$GENERATION" = 9 ] || continues moved only old
