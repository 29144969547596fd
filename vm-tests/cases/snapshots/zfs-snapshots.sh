#!/bin/bash
# cases/snapshots/thin-snapshots.sh in a zpool.
# deadline: 1800
. "$(dirname "$0")/../../lib/common.sh"
[ -n "${ZFS_MODULES:-}" ] || skip "these boxes have no ZFS (ZFS_MODULES=DIR)"
KIND=zfs exec bash "$(dirname "$0")/thin-snapshots.sh"
