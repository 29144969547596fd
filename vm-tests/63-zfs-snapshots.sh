#!/bin/bash
# 60-snapshots.sh in a zpool.
# deadline: 1800
. "$(dirname "$0")/_lib.sh"
[ -n "${ZFS_MODULES:-}" ] || skip "these boxes have no ZFS (ZFS_MODULES=DIR)"
KIND=zfs exec bash "$(dirname "$0")/60-snapshots.sh"
