#!/bin/bash
# Sparse hard disks of 20 TB, without discard or write-zeroes. A thin volume of several TiB is created, grown, snapshotted and sent,
# and survives a reboot. Its thin pool stops growing at the limit. A small thick volume gets equal copies on such disks.
# deadline: 2400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
HARD_DISK=(20000588955648 --no-discard --no-write-zeroes)
# Where data is written, in MiB: at the start, past 2^32 sectors, and at the end of the grown volume.
PLACES=(0 $(((2 << 20) + 1)) $(((4 << 20) - 1)))

# DRBD keeps its bitmap in memory: 32 MiB for each TiB, and seven times that on DRBD 9.
export LAB_MEMORY=1024
[ -z "${DRBD_MODULES:-}" ] || LAB_MEMORY=3072
must "$LAB" down
must "$LAB" up 2
GENERATION=$(generation)
whole_store 2

write_at() {
    must box 1 "dd if=/dev/urandom of=$V/big/device bs=1M seek=$1 count=1 oflag=direct conv=fsync status=none"
}

# sample N DEVICE: the checksum of those places, as box N reads them.
sample() {
    box "$1" "for at in ${PLACES[*]}; do dd if=$2 bs=1M skip=\$at count=1 iflag=direct status=none; done | cksum"
}

new_pool fast thin
new_pool hdd lvm
for number in 1 2; do
    plug_into fast $number "${HARD_DISK[@]}"
    plug_into hdd $number "${HARD_DISK[@]}"
done
must box 1 "grep 'advice: box2: pool fast can use only 15' /cluster/health && echo 60s >/cluster/snapshot-pause"

say "thick: the copies are equal, though the disks had different data"
must box 2 "dd if=/dev/urandom of=/dev/disk/by-id/virtio-hdd2 bs=1M seek=16 count=28 oflag=direct status=none"
make_volume 1 small "size=8M pool=hdd"
must box 1 "echo 24M >$V/small/size && holdfast wait small --synced --timeout 600"
whole="dd if=/dev/holdfast-hdd/small.0 bs=1M count=24 iflag=direct status=none | cksum"
expect_eq "the copy on box2" "$(box 2 "$whole")" "$(box 1 "$whole" | grep " $((24 << 20))$")"

say "thin: create and grow"
make_volume 1 big "size=3T pool=fast"
promote 1 big
write_at "${PLACES[0]}"
write_at "${PLACES[1]}"
must box 1 "echo 4T >$V/big/size && holdfast wait big --synced --timeout 600"
expect_eq "its size" "$(box 1 "blockdev --getsize64 $V/big/device")" $((4 << 40))
write_at "${PLACES[2]}"
written=$(sample 1 $V/big/device)
expect_eq "the bytes that were read" "${written#* }" $((3 << 20))

say "snapshot and send"
must box 2 "mkdir $V/big/snapshots/a && holdfast wait big@a --timeout 600 && holdfast send big@a >/run/stream"
must box 2 "[ \$(stat -c %s /run/stream) -lt $((4 << 20)) ] && holdfast receive copy pool=fast replicas=1 </run/stream"
expect_eq "what was received" "$(sample 2 /dev/holdfast-fast/copy.0)" "$written"
# Two volumes and two snapshots could take 16 TiB.
until_box 2 60 "lvs --noheadings -o lv_size holdfast-fast/holdfast-thin | grep -w 15.00t"
for number in 1 2; do expect_eq "the percentage that takes room on box$number" "$(mapped $number big)" 0; done

say "reboot"
must "$LAB" power-off box2
must "$LAB" power-on box2 --cold
until_box 2 200 "drbdadm dstate big | grep -x UpToDate/UpToDate"
demote 1 big
must box 2 "holdfast wait --primary big --timeout 600"
expect_eq "the volume" "$(sample 2 $V/big/device)" "$written"
expect_eq "its snapshot" "$(sample 2 $V/big/snapshots/a/device)" "$written"
healthy 60
must "$LAB" down
