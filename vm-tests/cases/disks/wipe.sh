#!/bin/bash
# On disks without discard and write-zeroes, nothing of a removed volume, a dropped copy or a snapshot shows in a volume that is
# created, grown or moved. That also holds after a power cut during the wipe, in an adopted group, and on a disk that returns.
# deadline: 1800
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
need_cluster 3
HDD=(256M --no-discard --no-write-zeroes)

# mark N DEVICE FIRST LAST WORD: writes the word into each of these MiB.
mark() {
    must box "$1" "perl -MIO::Handle -e 'open F, q(+<), q($2) or die;
        for ($3 .. $4) { sysseek F, (\$_ << 20) + 8192, 0; syswrite F, q($5) or die } F->sync or die'"
}

# count N DEVICE WORD: how many MiB have it.
count() {
    box "$1" "set -o pipefail; dd if=$2 bs=1M iflag=direct status=none |
        perl -e 'while (sysread STDIN, \$_, 1 << 20) { \$n++ if index(\$_, q($3)) >= 0 } print \$n + 0'"
}

# lacks N DEVICE WORD
lacks() {
    expect_eq "the count of $3 in $2 on box$1" "$(count "$@")" 0
}

# until_wiped N
until_wiped() {
    until_box "$1" 120 "! grep -E '^wiping:|dying' /cluster/status && ! { vgs -o vg_tags; lvs -o lv_tags; } | grep -E 'holdfast.(wipe|dirty)'"
}

DISK=/dev/disk/by-id/virtio-hdd
new_pool hdd lvm
must box 1 "echo 60s >/cluster/snapshot-pause"
plug_into hdd 3 "${HDD[@]}"

say "in an adopted group, a volume is zeroed when it is created or grown, also through a power cut"
must "$LAB" add-disk box2 "${HDD[@]}" --serial hdd2
until_box 2 30 "vgcreate -q vg0 ${DISK}2"
mark 2 ${DISK}2 20 250 FORMER
must box 2 "lvcreate -q -L 8M -n mine vg0"
mark 2 /dev/vg0/mine 0 7 FOREIGN
until_box 2 60 "echo hdd adopt=vg0 >/cluster/nodes/box2/disks/\$(basename \$(readlink ${DISK}2))/pool"
until_box 2 60 "[ -d /cluster/nodes/box2/pools/hdd ]"
must "$LAB" throttle box2 hdd2 8M
must box 2 "mkdir $V/first && echo size=160M replicas=1 pool=hdd place=box2 >$V/first/spec"
until_box 2 90 "grep -E 'box2 has (100|36)M left to zero' $V/first/state"
must "$LAB" power-off box2
must "$LAB" power-on box2
must "$LAB" throttle box2 hdd2 off
until_state 2 first ready 180
must box 2 "echo 200M >$V/first/size && holdfast wait first --synced --timeout 300"
promote 2 first
lacks 2 $V/first/device FORMER
demote 2 first
remove_volume 2 first
until_wiped 2

say "all its free space is wiped on request, and it keeps its own LVs"
must box 2 "echo all >/cluster/pools/hdd/wipe"
until_box 2 60 "vgs -o vg_tags holdfast-hdd | grep holdfast.clean"
until_wiped 2
lacks 2 ${DISK}2 FORMER
expect_eq "the foreign LV's data" "$(count 2 /dev/holdfast-hdd/mine FOREIGN)" 8

say "a new volume waits for a removed one's space, and the power fails during the wipe"
make_volume 3 old "size=220M replicas=1 pool=hdd place=box3"
promote 3 old
mark 3 $V/old/device 0 219 SECRET
demote 3 old
must "$LAB" throttle box3 hdd3 2M
remove_volume 3 old
must box 3 "mkdir $V/new && echo size=160M replicas=1 pool=hdd place=box3 >$V/new/spec"
until_box 3 30 "grep 'waits for freed space in pool hdd to be wiped' $V/new/state"
until_box 3 60 "grep -E '^wiping: pool hdd on box3, (20.|1..)M left' /cluster/status"
must "$LAB" power-off box3
must "$LAB" power-on box3
must "$LAB" throttle box3 hdd3 off
until_state 3 new ready 180
promote 3 new
lacks 3 $V/new/device SECRET
mark 3 $V/new/device 0 159 SECRET
expect_eq "the count of markers that were just written" "$(count 3 $V/new/device SECRET)" 160
demote 3 new

say "a volume grows into a removed one's space"
make_volume 3 db "size=16M replicas=1 pool=hdd place=box3"
must box 3 "rmdir $V/new && echo 100M >$V/db/size && holdfast wait db --synced --timeout 300"
promote 3 db
lacks 3 $V/db/device SECRET

say "a removed snapshot leaves none of the overwritten data"
mark 3 $V/db/device 0 19 EARLIER
must box 3 "mkdir $V/db/snapshots/s && holdfast wait db@s --timeout 300"
mark 3 $V/db/device 0 19 CURRENT
expect_eq "what the snapshot keeps" "$(count 3 ${DISK}3 EARLIER)" 20
must box 3 "rmdir $V/db/snapshots/s"
until_box 3 60 "! lvs -o lv_tags | grep holdfast.round"
until_wiped 3
lacks 3 ${DISK}3 EARLIER
demote 3 db

say "a copy moves into a removed volume's space, and leaves nothing behind"
make_volume 2 other "size=200M replicas=1 pool=hdd place=box2"
promote 2 other
mark 2 $V/other/device 0 199 SECRET
demote 2 other
must box 2 "rmdir $V/other && echo box2 one-copy=yes >$V/db/on/box3/move-to && holdfast wait db --synced --timeout 600"
lacks 2 /dev/holdfast-hdd/db.0 SECRET
expect_eq "what has moved" "$(count 2 /dev/holdfast-hdd/db.0 CURRENT)" 20
until_box 3 120 "[ ! -e /dev/holdfast-hdd/db.0 ]"
until_wiped 3
lacks 3 ${DISK}3 CURRENT

say "a released disk is wiped by the next pool that claims it"
disk=/cluster/nodes/box3/disks/$(box 3 "basename \$(readlink ${DISK}3)")
mark 3 ${DISK}3 20 230 SECRET
must box 3 "echo none >$disk/pool"
until_box 3 60 "grep -x blank $disk/state"
must box 3 "echo main >$disk/pool"
until_box 3 60 "grep -x claimed $disk/state"
until_wiped 3
lacks 3 ${DISK}3 SECRET
healthy 120
must "$LAB" down
