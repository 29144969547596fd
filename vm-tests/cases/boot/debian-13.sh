#!/bin/bash
# All reboots and power cuts of long/stock-debian.sh on Debian 13. Its kernel needs modules of its own for DRBD 9: DRBD_MODULES_13=DIR.
# deadline: 5400
. "$(dirname "$0")/../../lib/common.sh"
[ -z "${DRBD_MODULES:-}" ] || [ -n "${DRBD_MODULES_13:-}" ] || skip "no DRBD 9 modules for Debian 13's kernel (DRBD_MODULES_13=DIR)"
RELEASES=trixie PARTS=${PARTS:-one_box thin_pool} DRBD_MODULES=${DRBD_MODULES_13:-} exec bash "$(dirname "$0")/../../long/stock-debian.sh"
