#!/bin/bash
# Collects what one version stores, for tests/released/$COMMIT: LAB_DAEMON names its binary. The cluster has thick, thin and ZFS volumes,
# snapshots, a clone, a schedule and a volume in the trash.
# deadline: 1200
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/thin.sh"
[ -n "${ZFS_MODULES:-}" ] || skip "these boxes have no ZFS (ZFS_MODULES=DIR)"
folder=$(dirname "$0")/../../tests/released/${COMMIT:?name the released commit}
must "$LAB" down
must "$LAB" up 1
GENERATION=$(generation)

must box 1 "cd /cluster && echo 60s >snapshot-pause && echo 1 >groups/default/replicas && echo 1d >trash-keep &&
    echo rack=a >nodes/box1/labels && mkdir groups/nightly && echo 1d >groups/nightly/snapshot-every"
for kind in thin zfs; do
    new_pool $kind $kind
    plug_into $kind 1 1G
done
for pool in main thin zfs; do
    make_volume 1 in-$pool "size=8M pool=$pool"
    must box 1 "mkdir $V/in-$pool/snapshots/s && holdfast wait in-$pool@s --timeout 300"
done
must box 1 "mkdir $V/clone && echo in-thin@s >$V/clone/from && holdfast wait clone --timeout 300"
make_volume 1 old size=8M
must box 1 "rmdir $V/old"
until_box 1 60 "[ ! -e /etc/drbd.d/old.res ] && [ -z \"\$(cat /cluster/debug/plan)\" ]"

# The exports follow the stores by five seconds.
must box 1 "set -e; sleep 12; mkdir -p /run/out/res; cd /run/out; systemctl stop holdfast
    cp -r /var/lib/holdfast box; cp /etc/drbd.d/*.res res
    drbdadm primary holdfast-meta; mount /dev/drbd999 /mnt; cp -r /mnt/store cluster
    cut -sf 2 cluster/export.txt >records.json; sed -n 's/^identity\t//p' box/identity/export.txt >identity.json
    lvs --noheadings --separator ' ' -o lv_name,lv_tags >lvm-tags.txt
    zfs list -Hp -r -t filesystem,volume,snapshot -s createtxg -o name,used,available,volsize,defer_destroy,holdfast:tags >zfs-list.txt"
mkdir -p "$folder"
box 1 "tar -C /run/out --exclude reserve --exclude 'export.[0-9]*' -cz ." | must tar -C "$folder" -xz
must "$LAB" down
