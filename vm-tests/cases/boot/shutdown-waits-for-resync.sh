#!/bin/bash
# A box is started anew while another gets what only this one has: the shutdown waits until that is done, and says why.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

make_volume 1 db "size=256M place=box2,box3"
say "box3 misses 96 MiB"
must "$LAB" power-off box3
promote 2 db
must box 2 "dd if=/dev/urandom of=$V/db/device bs=1M count=96 oflag=direct status=none"
demote 2 db
must "$LAB" power-on box3
until_box 2 240 "grep -x db /cluster/debug/copied"

say "box2 is started anew while box3 gets them"
must box 2 "systemctl --no-block --job-mode=replace-irreversibly start reboot.target"
until_box 1 120 "grep '^box2 *away' /cluster/status"
expect_eq "the copy on box3" "$(box 3 cat $V/db/on/box3/disk)" UpToDate
healthy 300
must box 2 "journalctl -u holdfast | grep 'the shutdown waits for a resync: the only UpToDate copy of db'"
remove_volume 1 db
