#!/bin/bash
# A box loses power as it takes a received snapshot: LVM has recorded it, and the kernel has not. It still gets its data.
# deadline: 600
. "$(dirname "$0")/../../lib/common.sh"
must "$LAB" down
must "$LAB" up 1 --thin

G=holdfast-main
INCOMING=00000000000000aa+in000000aa.0
SNAPSHOT=00000000000000aa+00000000000000bb.0
until_box 1 60 "lvs $G/holdfast-thin"
must box 1 "systemctl stop holdfast"
must box 1 "lvcreate -y -V 4M --addtag holdfast.incoming -n $INCOMING --thinpool holdfast-thin $G 2>/dev/null &&
    dd if=/dev/urandom of=/dev/$G/$INCOMING bs=4M count=1 iflag=fullblock oflag=direct status=none &&
    lvcreate -s -pr -ky -an --addtag holdfast.round=00000000000000bb --addtag holdfast.snapshot=db/s -n $SNAPSHOT $G/$INCOMING 2>/dev/null"
sum=$(box 1 "cksum </dev/$G/$INCOMING")

say "the pool forgets the snapshot, and LVM has its message again"
read -r device <<<"$(box 1 "lvs --noheadings -o thin_id $G/$SNAPSHOT")"
read -r transaction <<<"$(box 1 "lvs --noheadings -o transaction_id $G/holdfast-thin")"
must box 1 "pool=holdfast--main-holdfast--thin-tpool && vgcfgbackup -f /run/group $G &&
    dmsetup message \$pool 0 delete $device && dmsetup message \$pool 0 set_transaction_id $transaction $((transaction - 1)) &&
    sed -i '/zero_new_blocks/a message1 { create = \"$SNAPSHOT\" }' /run/group && vgcfgrestore -y --force -f /run/group $G 2>/dev/null"
must box 1 "! lvchange -ay -K $G/$SNAPSHOT"

must box 1 "systemctl start holdfast"
until_box 1 120 "! lvs --noheadings -o lv_tags $G | grep holdfast.incoming"
expect_eq "the snapshot" "$(box 1 "lvchange -ay -K $G/$SNAPSHOT && cksum </dev/$G/$SNAPSHOT")" "$sum"
