#!/bin/bash
# One box with slow disks. A freeze that outlasts the snapshot pause leaves nothing suspended. A large thin pool is created, also after
# an interrupted attempt. With ZFS, a group gets its snapshots on a busy disk,
# and an incremental stream reads no holes. PARTS chooses among these.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
must "$LAB" down
must "$LAB" up 1
GENERATION=$(generation)

slow_freeze() {
    make_volume 1 db "size=64M replicas=1"
    use 1 db
    must "$LAB" throttle box1 box1-d1 1M
    must box 1 "head -c 16M /dev/zero >/mnt/db/dirty && sleep 4 | holdfast hold 3 db | grep 'took longer'"
    must "$LAB" throttle box1 box1-d1 off
    until_box 1 30 "! pgrep -f '[s]uspend-io'"
    must box 1 "drbdsetup events2 --now db | tee /dev/stderr | grep -q suspended:no"
    must box 1 "touch /mnt/db/thawed && sync -f /mnt/db"
}

large_thin_pool() {
    new_pool fast thin
    plug_into fast 1 1T
    until_box 1 60 "lvs --noheadings -o lv_attr holdfast-fast/holdfast-thin | grep twi-a"
    must box 1 "systemctl stop holdfast && lvremove -qqy holdfast-fast/holdfast-thin"
    # This is what an interrupted lvcreate leaves.
    must box 1 "lvcreate -qq -L 300M --addtag holdfast -n holdfast-thin holdfast-fast"
    must "$LAB" throttle box1 fast1 4M
    must box 1 "systemctl start holdfast"
    until_box 1 60 "grep -x box1 /cluster/leader"
    must box 1 "mkdir $V/big && echo size=300G replicas=1 pool=fast >$V/big/spec"
    until_box 1 40 "[ -e /dev/holdfast-fast/big.0 ]"
    must "$LAB" throttle box1 fast1 off
    must box 1 "holdfast wait big --timeout 300"
}

busy_zpool() {
    new_pool tank zfs
    plug_into tank 1 1G
    must box 1 "cd /cluster && mkdir groups/shop && echo tank >groups/shop/pool && echo 1 >groups/shop/replicas && echo 60s >snapshot-pause"
    must box 1 "set -e; for v in a b c d e f; do mkdir $V/\$v; echo group=shop size=8M >$V/\$v/spec; done
        for v in a b c d e f; do holdfast wait \$v --timeout 300; done"
    must box 1 "zfs create -o compression=off -o mountpoint=/mnt/busy holdfast-tank/busy &&
        echo $((4 << 20)) >/sys/module/zfs/parameters/zfs_dirty_data_max"
    must "$LAB" throttle box1 tank1 640K
    must box 1 "systemd-run -q -u busy dd if=/dev/zero of=/mnt/busy/file bs=128K"
    must box 1 "cd /cluster && mkdir groups/shop/snapshots/s && holdfast wait groups/shop/snapshots/s --timeout 300"
    must "$LAB" throttle box1 tank1 off
    must box 1 "systemctl stop busy; zfs list -t snapshot -o name,createtxg"
    [ "$(box 1 "zfs list -Ht snapshot -o createtxg | sort -u | wc -l")" -le 3 ] || fail "the snapshots share no transaction groups"
}

sparse_zvol() {
    local bytes
    new_pool sparse zfs
    plug_into sparse 1 2G
    make_volume 1 holes "size=512M replicas=1 pool=sparse"
    promote 1 holes
    must box 1 "set -e; echo 60s >/cluster/snapshot-pause; for s in a b; do
        dd if=/dev/urandom of=$V/holes/device bs=64K count=1 oflag=direct status=none
        mkdir $V/holes/snapshots/\$s; holdfast wait holes@\$s --timeout 300; done"
    bytes=$(box 1 "holdfast send holes@b --since a >/run/stream && sed -n 's/^rchar: //p' /proc/\$\$/io")
    say "send read $bytes bytes for a change of 64K"
    [ "$bytes" -lt $((16 << 20)) ] || fail "it has read the holes"
}

[ -n "${ZFS_MODULES:-}" ] || say "sparse_zvol and busy_zpool are left out: these boxes have no ZFS (ZFS_MODULES=DIR)"
for part in ${PARTS:-slow_freeze ${ZFS_MODULES:+sparse_zvol busy_zpool} large_thin_pool}; do
    say "$part"
    "$part"
done
must "$LAB" down
