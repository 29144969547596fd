#!/bin/bash
# A volume in a zpool grows in use. The zpool runs full, and is mended by a disk. It outlives a power cut. A disk is taken out, and one is pulled.
# deadline: 2400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
[ -n "${ZFS_MODULES:-}" ] || skip "these boxes have no ZFS (ZFS_MODULES=DIR)"
KIND=zfs

# power_on N: a box of the lab goes on from a state that was saved after its boot, before it had a zpool to import.
power_on() {
    must "$LAB" power-on "box$1"
    must box "$1" "systemctl start zfs-import-cache"
}

need_cluster 3
say "on box3, zpool create leaves only its partitions and fails, as it does when udev is slow"
must box 3 "cd /usr/sbin && mv zpool zpool.real && cat >zpool && chmod +x zpool" <<'END'
#!/bin/sh
real=/usr/sbin/zpool.real
case "$*" in
create*/virtio-fast3)
    $real "$@" && $real destroy holdfast-fast && $real labelclear -f /dev/disk/by-id/virtio-fast3-part1
    echo "cannot create 'holdfast-fast': no such pool or dataset" >&2
    exit 1
    ;;
esac
exec $real "$@"
END
thin_pool 384M
must box 3 "journalctl -u holdfast | grep 'retrying with' && mv /usr/sbin/zpool.real /usr/sbin/zpool"

make_volume 1 db "size=64M pool=fast place=box2,box3"
use 2 db
PACE=0.5 start_writer 2 db
must box 1 "echo 96M >$V/db/size && holdfast wait db --synced --timeout 600"
must_fail box 1 "echo thin >/cluster/pools/fast/kind"

say "full on box3"
make_volume 1 ballast "size=200M pool=fast place=box3"
promote 3 ballast
must box 3 "dd if=/dev/urandom of=$V/ballast/device bs=1M count=190 oflag=direct status=none"
must box 2 "dd if=/dev/urandom of=/mnt/db/large bs=1M count=45 conv=fsync status=none"
until_box 1 90 "grep 'box3: pool fast is full' /cluster/health"
writer_goes_on 2 db
must "$LAB" add-disk box3 512M --serial more3
must box 1 "holdfast wait db --synced --timeout 600"
demote 3 ballast
remove_volume 1 ballast
must box 2 "rm /mnt/db/large && sync -f /mnt/db && fstrim /mnt/db"
healthy 90

say "a snapshot, and a power cut"
must box 1 "mkdir $V/db/snapshots/one && holdfast wait db@one --timeout 600"
must "$LAB" power-off box3
power_on 3
until_box 3 180 "grep -x ready $V/db/snapshots/one/state && [ -b $V/db/snapshots/one/device ]"
expect_eq "the snapshot on box3" "$(snapshot_sum 3 db one)" "$(snapshot_sum 2 db one)"
must box 1 "holdfast wait db --synced --timeout 600"

say "a disk is taken out"
disk=/cluster/nodes/box3/disks/$(box 3 "basename \$(readlink /dev/disk/by-id/virtio-fast3)")
must box 1 "echo none >$disk/pool"
until_box 1 180 "grep -x blank $disk/state"
expect_eq "the snapshot on box3" "$(snapshot_sum 3 db one)" "$(snapshot_sum 2 db one)"
healthy 90

say "the other is pulled: the writer on box2 goes on, and the copy is back after a boot with it"
must "$LAB" pull-disk box3 more3
until_box 1 120 "grep 'box3.*missing' /cluster/health"
writer_goes_on 2 db
must "$LAB" power-off box3
must "$LAB" add-disk box3 512M --serial more3
power_on 3
must box 1 "holdfast wait db --synced --timeout 600"
healthy 120
must box 1 "rmdir $V/db/snapshots/one"
ends_whole 2 3 db
