#!/bin/bash
# `holdfast import` beside `qemu-img convert -n` into a volume of the same kind, with two copies. The goal is a ratio of at most 1.2.
# Half of the image is holes. An import also creates, promotes and demotes its volume, so qemu-img is timed with and without those steps.
# deadline: 5400
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/thin.sh"
. "$(dirname "$0")/../lib/figures.sh"
DATA_MIB=${DATA_MIB:-512}
POOLS=${POOLS:-thin thick}
size=$((2 * DATA_MIB))M

# by_hand POOL FORMAT. Without -t, qemu-img would not flush; without --target-is-zero, it would fill a thin volume.
by_hand() {
    local sparse=
    [ "$1" = thick ] || sparse=--target-is-zero
    make_volume 1 vm "size=$size pool=$1-io"
    promote 1 vm
    timed "$1-$2-alone-theirs" must box 1 "qemu-img convert -n -t writeback $sparse -f $2 -O raw /mnt/images/disk.$2 $V/vm/device"
    demote 1 vm
}

# Each run starts with an empty pool and a cold cache.
clean_up() {
    remove_volume 1 vm
    must box 1 "echo 1 >/proc/sys/vm/drop_caches"
}

need_cluster 2
for pool in $POOLS; do
    new_pool "$pool-io" "${pool/thick/lvm}"
    [ "$pool" = thin ] || must box 1 "echo none >/cluster/pools/$pool-io/wipe"
    for number in 1 2; do plug_into "$pool-io" $number $((4 * DATA_MIB + 1024))M; done
done
install_qemu_img 1
must "$LAB" add-disk box1 $((3 * DATA_MIB + 256))M --serial images
until_box 1 30 "[ -b /dev/disk/by-id/virtio-images ]"
must box 1 "set -e; mkfs.ext4 -q /dev/disk/by-id/virtio-images; mkdir -p /mnt/images; mount /dev/disk/by-id/virtio-images /mnt/images
    cd /mnt/images; head -c 16M /dev/urandom >part
    for at in \$(seq 0 32 $((2 * DATA_MIB - 32))); do dd if=part of=disk.raw bs=1M seek=\$at status=none; done
    truncate -s $size disk.raw; qemu-img convert -f raw -O qcow2 disk.raw disk.qcow2; sync; echo 1 >/proc/sys/vm/drop_caches"

for ((round = 1; round <= ROUNDS; round++)); do
    for pool in $POOLS; do
        for format in raw qcow2; do
            timed "$pool-$format" must box 1 "holdfast import vm /mnt/images/disk.$format pool=$pool-io"
            clean_up
            timed "$pool-$format-theirs" by_hand "$pool" $format
            clean_up
        done
    done
done

echo
echo "| ${DATA_MIB}M of data in $size, DRBD $(box 1 cat /sys/module/drbd/version) | holdfast import | qemu-img convert | ratio |"
echo "|---|---|---|---|"
for pool in $POOLS; do
    for format in raw qcow2; do
        cp "$figures/$pool-$format"{,-alone}
        row "$format into a new $pool volume" "$pool-$format" s 1000
        row "the same, if qemu-img's volume is ready beforehand" "$pool-$format-alone" s 1000
    done
done
must "$LAB" down
