#!/bin/bash
# docs/convert.md, with a power cut: thick, thin, served and removed volumes reach DRBD 9 without a resync, and can grow and get a third copy.
# deadline: 1800
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
. "$(dirname "$0")/../../lib/convert.sh"
need_both_generations

# sums N: of db, and of the last MiB of big, in box N's LVs.
sums() {
    box "$1" "set -eo pipefail; dd if=/dev/holdfast-main/db.0 bs=1M count=16 iflag=direct status=none | cksum
        dd if=/dev/holdfast-fast/big.0 bs=1M skip=20479 count=1 iflag=direct status=none | cksum"
}

need_cluster 3
thin_pool 512M
make_volume 1 db "size=16M place=box1,box2 filesystem=ext4"
# From 19G on, the new metadata needs a larger LV.
make_volume 1 big "size=20G place=box1,box2 pool=fast"
make_volume 1 old "size=8M place=box1"
must box 1 "cd $V; echo mount=/mnt/db >db/serve && echo box1 >db/serve-on && holdfast wait --timeout 300 db && echo kept >/mnt/db/letter"
promote 1 big
must box 1 "dd if=/dev/urandom of=$V/big/device bs=1M seek=20479 count=1 oflag=direct status=none"
demote 1 big
must box 1 "rmdir $V/old && mkdir $V/big/snapshots/before && holdfast wait --timeout 300 big@before"

say "stop and check"
must box 1 "holdfast convert 2>&1 | grep 'holdfast is running'"
block 1 convert#stop-the-cluster/1
healthy 60
# The lab's units are in /etc, where they cannot be masked.
for n in 3 2 1; do IN=/ block $n convert#stop-the-cluster/2 mask=disable; done
must box 1 "holdfast convert 2>&1 | grep 'is in use'"
for n in 1 2; do IN=/ block $n convert#stop-the-cluster/3; done
before=$(sums 1)
for n in 1 2 3; do IN=/ block $n convert#check/1; done
must box 1 "holdfast convert --yes 2>&1 | grep 'no survey of box2 box3'"
for way in 2:1 3:1 1:2 1:3; do
    box "${way%:*}" "tar -C /root -c holdfast-convert" | must box "${way#*:}" "tar -C /root -xm && sync"
done
must box 3 "holdfast convert | grep 'all checks passed'"

say "box2 loses power after its first LV"
must box 2 "mkfifo /run/said; holdfast convert --yes >/run/said 2>&1 & read -r line </run/said; kill -STOP \$!; [[ \$line = *converted ]]"
must "$LAB" power-off box2
must "$LAB" power-on box2
must box 2 "timeout 60 holdfast daemon 2>&1 | grep 'unfinished conversion'"
for n in 1 2 3; do IN=/ block $n convert#convert/1; done
all_boxes "holdfast convert --yes | grep already"
must box 2 "timeout 60 holdfast daemon 2>&1 | grep 'wrong DRBD generation'"

say "start on DRBD 9"
for n in 1 2 3; do load_9 $n; done
for n in 1 2 3; do IN=/ block $n convert#start/1 unmask=enable; done
GENERATION=9
whole_store 3
must box 1 "holdfast wait --timeout 300 --synced big && holdfast wait --timeout 300 --synced db"
for n in 1 2; do
    expect_eq "box$n's data" "$(sums $n)" "$before"
    # The store is exempt: the leader writes to it, and may start before its peer.
    must box $n "journalctl -k -o cat | grep -E '^drbd (db|big)/.* box[12]: ' >/run/links && grep no-sync /run/links && ! grep -E 'Sync[ST]|WFBitMap' /run/links"
done
block 1 convert#start/2
must box 1 "echo box1 >$V/db/serve-on && holdfast wait --timeout 300 db"
must box 1 "cmp -i 20479M -n 1M $V/big/device $V/big/snapshots/before/device"

say "a third copy, growth over the old metadata, and the trash"
must box 1 "cd $V; echo box1 box2 box3 >db/place && holdfast wait --timeout 300 --synced db && echo box3 >db/serve-on && holdfast wait --timeout 300 db"
expect_eq "what box3 serves" "$(box 3 cat /mnt/db/letter)" kept
must box 1 "echo 20496M >$V/big/size && holdfast wait --timeout 300 --synced big"
for n in 1 2; do must box $n "cmp -i 20480M:0 -n 16M /dev/holdfast-fast/big.0 /dev/zero"; done
must box 1 "mv /cluster/trash/old@* $V/old && holdfast wait --timeout 300 --synced old"
all_boxes "! grep 'cached copy' /cluster/health || systemctl restart holdfast"
healthy 120
must "$LAB" down
