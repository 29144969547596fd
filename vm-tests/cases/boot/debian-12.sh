#!/bin/bash
# All reboots and power cuts of long/stock-debian.sh on Debian 12, with one box and with three. On DRBD 9 with DRBD_MODULES.
# deadline: 5400
RELEASES=bookworm PARTS=${PARTS:-one_box thin_pool three_boxes} exec bash "$(dirname "$0")/../../long/stock-debian.sh"
