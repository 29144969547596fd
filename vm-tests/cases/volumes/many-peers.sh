#!/bin/bash
# A volume whose metadata have room for 31 peers is made, grown and used. DRBD 8.4 refuses it.
# deadline: 600
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

if [ "$GENERATION" = 8 ]; then
    must box 1 "mkdir $V/wide"
    must_fail box 1 "echo 31 >$V/wide/peers"
    must box 1 "grep -q 'require DRBD 9' $V/wide/error && rmdir $V/wide"
    exit 0
fi

# has MIB BOX: the device there holds so much, and its LV has room for 31 bitmaps as well.
has() {
    local lv device bitmaps
    lv=$(box "$2" "blockdev --getsize64 /dev/holdfast-main/wide.0")
    device=$(box "$2" "echo \$((\$(cat /sys/class/block/\$(basename \$(readlink $V/wide/device))/size) * 512))")
    # shellcheck disable=SC2017 # rounds on purpose
    bitmaps=$(((lv / 32768 * 31 + 4095) / 4096 * 4096))
    expect_eq "the device on box$2" "$device" $(($1 << 20))
    [ "$lv" -ge $((device + bitmaps + 36 * 1024)) ] || fail "the LV on box$2 has $lv bytes"
}

make_volume 1 wide "size=64M peers=31 place=box2,box3"
for number in 2 3; do has 64 $number; done
must_fail box 1 "echo 7 >$V/wide/peers"
use 2 wide
must box 2 "head -c 10000000 /dev/urandom >/mnt/wide/file && sha256sum /mnt/wide/file >/mnt/wide/sum && sync"

say "it grows in use, and gets a third copy"
must box 1 "echo 128M >$V/wide/size && holdfast wait wide --synced --timeout 400"
must box 1 "echo box1 box2 box3 >$V/wide/place && holdfast wait wide --synced --timeout 400"
for number in 1 2 3; do has 128 $number; done
must box 2 "resize2fs \$(readlink $V/wide/device)"
unmount 2 wide
mount_on 1 wide
must box 1 "sha256sum -c /mnt/wide/sum"
unmount 1 wide
remove_volume 1 wide
healthy 60
