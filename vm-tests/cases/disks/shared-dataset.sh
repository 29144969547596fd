#!/bin/bash
# On stock Debian, holdfast shares a ZFS dataset with a mounted foreign file system and zvol. From `init` to the removal of holdfast,
# their data, snapshots and properties, and the zpool, stay as they were.
# deadline: 2400
. "$(dirname "$0")/../../lib/common.sh"
[ -n "${ZFS_MODULES:-}" ] || skip "no ZFS for the box (ZFS_MODULES=DIR)"
. "$(dirname "$0")/../../lib/stock.sh"
. "$(dirname "$0")/../../lib/shared.sh"

foreign() {
    n1 "zpool list -Ho name,guid,size,health,failmode,autotrim,autoexpand,cachefile,comment
        zfs list -Ht all -o name,guid,volsize,mounted | grep -v ^tank/data/holdfast-main
        zfs get -Hs local all | grep -v ^tank/data/holdfast-main
        cksum /foreign/files/file; dd if=/dev/zvol/tank/data/db.0 bs=1M iflag=direct status=none | cksum
        findmnt -no TARGET /foreign/zvol"
}

install bookworm
add_modules "$ZFS_MODULES"
cp "$ZFS_MODULES"/*.deb "$work/tree/tmp"
said=$(DEBIAN_FRONTEND=noninteractive chroot "$work/tree" \
    sh -c 'apt-get update && apt-get install -y --no-install-recommends /tmp/*.deb' 2>&1) || fail "$said"
boot

say "a mirrored zpool. The foreign zvol is named like a copy of db"
n1 "zpool create -m none tank mirror /dev/disk/by-id/virtio-{first,second}
    zfs create -o their:note=kept tank/data; zfs create -o mountpoint=/foreign/files tank/data/files; zfs create -V 8M tank/data/db.0
    head -c 2M /dev/urandom >/foreign/files/file; zvol_wait; mkfs.ext4 -q -d /foreign/files /dev/zvol/tank/data/db.0
    zfs set readonly=on tank/data/files; zfs snapshot -r tank/data@old
    echo '/dev/zvol/tank/data/db.0 /foreign/zvol ext4 ro,x-systemd.device-timeout=600 0 0' >>/etc/fstab
    mkdir /foreign/zvol; mount -a"
datasets=$(n1 "zfs list -Ht all -o name")

say "a dataset that ignores flushes is refused"
n1 "zfs set sync=disabled tank/data"
before=$(n1 "zpool history tank")
refused "holdfast init --use tank/data" sync
expect_eq "the zpool's history" "$(n1 "zpool history tank")" "$before"
n1 "zfs inherit sync tank/data"

create_and_grow tank/data zfs
reserved=$(n1 'zfs get -Hpo value refreservation $(readlink /dev/holdfast-main/holdfast-meta | cut -d / -f 4-)')
[ "$reserved" -ge $((128 << 20)) ] || fail "only $reserved bytes are reserved for the store"

rebuild
snapshot_and_roll_back
reboot_box
remove_holdfast
expect_eq "what is left" "$(n1 "zfs list -Ht all -o name")" "$datasets"
