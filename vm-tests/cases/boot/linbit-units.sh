#!/bin/bash
# The units of LINBIT's drbd-utils close no link of a volume in use: neither when the network's target stops, nor at shutdown.
# deadline: 600
. "$(dirname "$0")/../../lib/common.sh"
[ -n "${DRBD_UTILS:-}" ] || skip "Debian's drbd-utils have no such units (DRBD_UTILS=FILE)"
need_cluster 3
make_volume 2 db "size=64M place=box1,box2"
use 2 db
must box 2 "echo newest >/mnt/db/letter && sync"

say "the network's target stops"
must box 2 "systemctl is-active drbd-graceful-disconnect drbd-graceful-down"
must box 1 "dmesg --clear"
must box 2 "systemctl stop network-online.target && ! systemctl is-active drbd-graceful-disconnect"
must box 2 "systemctl start drbd-graceful-disconnect"

say "the box shuts down, and nothing unmounts the volume before the units stop"
must box 2 "systemctl stop holdfast drbd-graceful-disconnect drbd-graceful-down"
must box 2 "journalctl -o cat | grep -E '^Stopped (holdfast.service|drbd-graceful-down)' | tail -n 1 | grep graceful"
must box 1 "drbdsetup status db | grep -E '(box2|peer) role:Primary' && ! dmesg | grep 'drbd db.*Outdated'"
must box 2 "systemctl start holdfast"
until_box 2 60 "grep -x box2 $V/db/used-by"
unmount 2 db
ends_with_newest 1 db
