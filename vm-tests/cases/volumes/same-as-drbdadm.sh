#!/bin/bash
# A new volume comes up with few programs, and the kernel has exactly the settings that `drbdadm up` gives it.
# deadline: 600
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/figures.sh"
. "$(dirname "$0")/../../lib/costs.sh"
need_cluster 3
start_counting
boxes=(2 3)
[ "$GENERATION" = 8 ] || boxes+=(1)

# It takes about 40. A fallback to drbdsetup would add 24. The daemons' checks of each minute may add 9.
counted create make_volume 2 plain "size=16M place=box2,box3"
count=$(median processes-create)
((count > 20 && count < 56)) || fail "a new volume took $count processes"
must box 2 "mkdir $V/tuned && echo max-buffers=4000 c-min-rate=8M >$V/tuned/options && echo size=16M place=box2,box3 >$V/tuned/spec"
must box 2 "holdfast wait --synced --timeout 120 tuned"

say "udev leaves a copy's LV alone, but not somebody else's in the same group"
must box 2 "udevadm info /dev/holdfast-main/plain.0 | grep SYSTEMD_READY=0 && ! ls /dev/disk/by-id | grep plain"
# udev does not notice writes to a device while it handles an event for it.
must box 2 "lvcreate -qy -L 8M -n mine.0 holdfast-main && udevadm settle && mkfs.ext4 -qL mine /dev/holdfast-main/mine.0"
until_box 2 30 "[ -e /dev/disk/by-label/mine ]"
must box 2 "udevadm settle && lvremove -qy holdfast-main/mine.0"

together "systemctl stop holdfast" 1 2 3
for number in "${boxes[@]}"; do
    must box "$number" 'set -e; for name in plain tuned; do
        settings() { drbdsetup show --show-defaults $name | grep -v _is_standalone; find /run/drbd -lname "*/$name.res" | sort; }
        settings >/run/ours; grep -q shared-secret /run/ours
        drbdadm wait-connect $name; drbdadm down $name; drbdadm -c /etc/drbd.d/$name.res up $name
        settings | diff /run/ours -
    done'
done
together "systemctl start holdfast" 1 2 3
healthy 120
remove_volume 2 plain
remove_volume 2 tuned
