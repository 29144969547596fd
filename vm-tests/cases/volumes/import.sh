#!/bin/bash
# The commands of docs/import.md, as printed: an image, a block device and a pipe reach both copies, and holes take no space. A device
# in use is refused, and a killed import starts over.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"

# copies_have POOL VOLUME FILE: each box's own LV, read below DRBD, starts with this file of box1.
copies_have() {
    local number sum
    sum=$(box 1 "cksum <$3")
    for number in 1 2; do
        expect_eq "$2 on box$number" "$(box $number "dd if=/dev/holdfast-$1/$2.0 bs=1M iflag=direct status=none | head -c ${sum#* } | cksum")" "$sum"
    done
}

# refused COMMAND CAUSE: on box1.
refused() {
    local said
    said=$(must_fail box 1 "$1")
    [[ $said == *"$2"* ]] || fail "$1: $said"
}

need_cluster 2
new_pool fast thin
for number in 1 2; do plug_into fast $number 1G; done
install_qemu_img 1
disk=/var/tmp/mail.raw bytes=$(((17 << 20) + 512))
must box 1 "head -c 1M /dev/urandom >$disk && truncate -s 17M $disk && head -c 512 /dev/urandom >>$disk &&
    gzip -1k $disk && qemu-img convert -f raw -O qcow2 $disk /var/tmp/web.qcow2"

say "an image and a pipe, into a thin pool"
block 1 import#an-image/1
block 1 import#a-pipe/1 "20G=$bytes"
for volume in web mail; do
    copies_have fast $volume $disk
    for number in 1 2; do must test "$(mapped $number $volume)" -le 20; done
done

say "a device whose guest wrote a qcow2 header, into a thick pool ($SECONDS s)"
must "$LAB" add-disk box1 16M --serial old
must "$LAB" add-disk box1 16M --serial 4kn --4kn
old=/dev/disk/by-id/virtio-old
until_box 1 30 "[ -b $old ] && [ -b /dev/disk/by-id/virtio-4kn ]"
must box 1 "mkfs.ext4 -q $old && mkdir -p /mnt/old && mount $old /mnt/old"
refused "holdfast import db $old" "is in use: unmount it"
must box 1 "umount /mnt/old && dd if=/var/tmp/web.qcow2 of=$old bs=1M conv=fsync status=none"
refused "holdfast import db $old 3<>$old" "is in use by process"
refused "holdfast import db /dev/disk/by-id/virtio-4kn" "add sector-size=auto"
must box 1 "udevadm settle"
block 1 import#a-block-device/1 "/dev/vg0/db=$old"
copies_have main db $old

say "a killed import starts over ($SECONDS s)"
must box 1 "mkfifo /run/pipe; holdfast import again /run/pipe size=8M &
    exec 3>/run/pipe; yes | head -c 6M >&3; kill -9 \$!; wait; [ -e $V/again.importing ] && [ ! -e $V/again ]"
must box 1 "holdfast import again /var/tmp/web.qcow2 && [ ! -e $V/again.importing ]"
promote 2 again
expect_eq "again on box2" "$(box 2 "head -c $bytes $V/again/device | cksum")" "$(box 1 "cksum <$disk")"

say "from a box that gets no copy ($SECONDS s)"
if [ "$GENERATION" = 9 ]; then
    must box 1 "holdfast import far $disk place=box2"
    expect_eq "far on box2" "$(box 2 "head -c $bytes $V/far/device | cksum")" "$(box 1 "cksum <$disk")"
else
    refused "holdfast import far $disk place=box2" "on a box that gets a copy"
fi
must "$LAB" down
