#!/bin/bash
# box2 and box3 have 4Kn disks, box1 has 512-byte sectors. A volume keeps its sector size on a diskless client, at a failover, and through
# backup and send. With `mixed` it does not, which is why placement has to keep it.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
need_cluster 3

# has_sectors N VOLUME BYTES: in the kernel of box N.
has_sectors() {
    until_box "$1" 20 "grep -x $3 /sys/block/\$(basename \$(readlink $V/$2/device))/queue/logical_block_size"
}

new_pool fast thin
plug_into fast 1 256M
plug_into fast 2 256M --4kn
plug_into fast 3 256M --4kn

say "its copies stay on 4Kn disks"
make_volume 1 db "size=4M pool=fast"
expect_eq "sector-size" "$(box 1 cat $V/db/sector-size)" 4096
must box 1 "! mv $V/db/on/box2 $V/db/on/box1 && grep 'have 512-byte blocks' /cluster/errors"
has_sectors 2 db 4096
[ "$GENERATION" = 8 ] || has_sectors 1 db 4096
must box 1 "holdfast backup | grep -x volumes/db/sector-size:4096"

say "a stream needs the same sectors, unless told otherwise"
must box 2 "echo 60s >/cluster/snapshot-pause && mkdir $V/db/snapshots/a && holdfast send db@a >/run/stream"
must box 2 "holdfast receive same pool=fast replicas=1 </run/stream"
has_sectors 2 same 4096
must box 2 "holdfast receive other replicas=1 </run/stream 2>&1 | grep 'add sector-size=auto' && [ ! -e $V/other ]"
make_volume 2 other "size=4M place=box2"
must box 2 "holdfast receive other </run/stream 2>&1 | grep 'has 512-byte sectors'"
must box 2 "holdfast receive other sector-size=auto </run/stream"

say "when box2 dies, only a mixed volume has other sectors than it had there"
make_volume 1 loose "size=4M pool=fast place=box1,box2 sector-size=mixed"
has_sectors 2 loose 4096
[ "$GENERATION" = 8 ] || has_sectors 1 loose 4096
must "$LAB" power-off box2
must box 3 "holdfast wait --primary db --timeout 300"
expect_eq "the sectors of db" "$(box 3 blockdev --getss $V/db/device)" 4096
# A tie-breaker passes the old size on until it is restarted.
[ "$GENERATION" = 8 ] || must box 3 "drbdsetup down loose"
has_sectors 1 loose 512
[ "$GENERATION" = 8 ] || has_sectors 1 db 4096
must "$LAB" down
