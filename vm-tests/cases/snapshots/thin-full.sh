#!/bin/bash
# Parallel writers fill equal thin pools, once from each box. No acknowledged write is lost, and the volumes recover by themselves.
# FULL=shared uses thin pools of another program, FULL=metadata fills the metadata, and FULL=zfs zpools: these have no reserves,
# and can lose a write.
# deadline: 1800
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
FULL=${FULL:-data}
need_cluster 3

new_pool fast "$([ "$FULL" = zfs ] && echo zfs || echo thin)"
for number in 1 2; do
    case $FULL in
    # Most of the disk is taken, so that the pool fills quickly and still has the reserves of 4G.
    data | metadata)
        plug_into fast $number 4G
        must box $number "lvcreate -an -Zn -L 3740M -n taken holdfast-fast"
        ;;
    shared)
        must "$LAB" add-disk box$number 1G --serial fast$number
        until_box $number 30 "vgcreate other /dev/disk/by-id/virtio-fast$number"
        must box $number "lvcreate --type thin-pool -L 256M -n data other && lvchange --errorwhenfull y other/data"
        until_box $number 60 "echo fast=other/data >/cluster/nodes/box$number/use"
        ;;
    zfs) plug_into fast $number 512M ;;
    esac
done
until_box 1 60 "[ -d /cluster/nodes/box1/pools/fast ] && [ -d /cluster/nodes/box2/pools/fast ]"

# flood N: eight writers on box N put 4M blocks into db until each has an error. /run/acked lists the blocks that were acknowledged.
flood() {
    must box "$1" "head -c 4M /dev/urandom >/run/block; : >/run/acked; exec 3<>$V/db/device; begin=\$SECONDS
        for first in {0..7}; do
            for ((at = first; at < 120; at += 8)); do
                dd if=/run/block of=/dev/fd/3 bs=4M seek=\$at oflag=direct conv=notrunc status=none 2>/dev/null || break
                echo \$at >>/run/acked
            done &
        done
        wait; count=\$(wc -l </run/acked); echo \"\$count blocks in \$((SECONDS - begin)) s\"; [ \$count -gt 8 ] && [ \$count -lt 120 ]"
}

# has_blocks N READER: box READER reads every block that was acknowledged to box N.
has_blocks() {
    local sum blocks
    sum=$(box "$1" "cksum </run/block") blocks=$(box "$1" "xargs </run/acked")
    must box "$2" "for at in $blocks; do
        [ \"\$(dd if=/dev/holdfast-fast/db.0 bs=4M skip=\$at count=1 iflag=direct status=none | cksum)\" = '$sum' ] || { echo lost: \$at; lost=1; }
        done; [ -z \"\$lost\" ]"
}

# crowd_metadata N: the pool on box N has a few metadata blocks left, and its group has no free extent.
crowd_metadata() {
    must box "$1" "lvcreate -an -Zn -l 100%FREE -n rest holdfast-fast 2>/dev/null; pool=holdfast--fast-holdfast--thin-tpool id=100000
        while read -r _ _ _ _ blocks _ < <(dmsetup status \$pool); free=\$((\${blocks#*/} - \${blocks%/*})); [ \$free -gt 8 ]; do
            for ((n = free / 3; n > 0; n--)); do dmsetup message \$pool 0 \"create_thin \$((id++))\" || exit 1; done
        done"
}

must box 1 "echo 0s >/cluster/trash-keep"
make_volume 1 idle "size=32M pool=fast"
for writer in ${WRITERS:-1 2}; do
    say "box$writer fills the pools"
    make_volume 1 ballast "size=96M pool=fast"
    make_volume 1 db "size=512M pool=fast"
    promote 1 ballast
    must box 1 "head -c 4M /dev/urandom >/run/block; for _ in {1..24}; do cat /run/block; done |
        dd of=$V/ballast/device bs=4M iflag=fullblock oflag=direct status=none"
    demote 1 ballast
    [ "$FULL" != metadata ] || for number in 1 2; do crowd_metadata $number; done
    promote "$writer" db
    flood "$writer"
    for number in 1 2; do box $number "dmesg | grep -E 'switching pool|disk\( UpToDate -> Failed' | tail -n 3"; done
    [ "$FULL" != metadata ] || for number in 1 2; do must box $number "dmesg | grep 'switching pool to read-only'"; done

    say "the unused volume keeps one copy attached, so that its next write cannot fail on both"
    until_box 1 60 "grep 'box1: pool fast is full' /cluster/health && grep 'box2: pool fast is full' /cluster/health"
    until_box 1 60 "sort $V/idle/on/box[12]/disk | xargs | grep -x 'Diskless UpToDate'"

    say "with space from a removal or a discard, both volumes recover"
    if [ "$writer$FULL" = 2data ]; then
        has_blocks 2 1
        must box 2 "blkdiscard -f -o 32M -l 256M $V/db/device && seq 0 7 >/run/acked"
    else
        until_box 1 30 "rmdir $V/ballast"
    fi
    [ "$FULL" != metadata ] || for number in 1 2; do must box $number "lvremove -y holdfast-fast/rest holdfast-fast/taken"; done
    must box 1 "holdfast wait db idle --synced --timeout 600"
    for number in 1 2; do has_blocks "$writer" $number; done
    promote "$writer" db
    must box "$writer" "dd if=/run/block of=$V/db/device bs=4M seek=127 oflag=direct status=none"
    demote "$writer" db
    until_box 1 30 "rmdir $V/db"
    healthy 120
done
must "$LAB" down
