#!/bin/bash
# A power cut tears LVM's metadata on one disk. That disk is left alone, and the box's copies in other pools continue.
# deadline: 600
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
must "$LAB" down
must "$LAB" up 2
GENERATION=$(generation)
whole_store 2
DISK=/dev/disk/by-id/virtio-other2
CHECKSUM="dd if=$DISK bs=1M count=32 iflag=direct status=none | cksum"

new_pool other lvm
plug_into other 2 256M
make_volume 1 db "size=8M place=box1,box2"
make_volume 1 lost "size=8M pool=other replicas=1"

say "the newest version of the metadata lacks its second sector"
must box 2 "systemctl stop holdfast; offset=\$(pvck --dump headers $DISK | awk '/raw_locn.0..offset/ { print \$2 }')
    dd if=/dev/zero of=$DISK bs=512 seek=\$(((4096 + offset) / 512 + 1)) count=1 conv=fsync status=none && sync"
must "$LAB" power-off box2
must "$LAB" power-on box2 --cold
must box 2 "pvs 2>&1 | grep 'bad metadata text'"
torn=$(box 2 "$CHECKSUM")
until_box 2 90 "drbdadm dstate db | grep -x UpToDate/UpToDate && drbdadm dstate holdfast-meta | grep -x UpToDate/UpToDate"
until_box 1 60 "grep '^volumes/lost: stopped' /cluster/health"
entry=/cluster/nodes/box2/disks/$(box 2 "basename \$(readlink $DISK)")
until_box 1 60 "grep -x foreign $entry/state"
expect_eq "the damaged disk" "$(box 2 "$CHECKSUM")" "$torn"

say "it can be erased, but not with the last copy of a volume"
must box 1 "! echo 'other wipe=other2' >$entry/pool && grep 'no other copy of lost' /cluster/errors"
must box 1 "rmdir $V/lost"
until_box 1 30 "rmdir /cluster/trash/lost.dropped@*"
must box 1 "echo 'other wipe=other2' >$entry/pool"
until_box 1 90 "grep -x claimed $entry/state"
must "$LAB" down
