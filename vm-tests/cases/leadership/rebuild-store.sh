#!/bin/bash
# One box's store is damaged, then the cluster's. Then every store is lost: all boxes' own ones and the cluster's. Volumes go on being written meanwhile; `holdfast rebuild` on one box,
# and joining again on the others, make wishes and assignments anew, and nothing that runs is touched.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

say "the own store of one box is damaged: it is put aside and made again, and health says so"
must box 3 "systemctl stop holdfast && truncate -s 100 /var/lib/holdfast/store/db/db && systemctl start holdfast"
until_box 3 90 "grep \"this box's local store was damaged .* is rebuilt from .*export\" /cluster/health"
must box 3 "ls -d /var/lib/holdfast/store/db.broken-* && systemctl restart holdfast"
healthy 120 3

make_volume 1 db "size=64M place=box2,box3"
make_volume 1 other "size=96M place=box1,box3"
use 2 db
must box 2 "head -c 10000000 /dev/urandom >/mnt/db/file && sha256sum /mnt/db/file >/mnt/db/sum && sync"
start_writer 2 db
ids=$(box 1 "cat $V/db/id $V/other/id")
sizes=$(box 1 "cat $V/db/size $V/other/size")
# What must be the same afterwards: LVs with their tags, .res files, and which resources run with which numbers.
ground='lvs --noheadings -o vg_name,lv_name,lv_size,lv_uuid,lv_tags | sort; md5sum /etc/drbd.d/*.res | sort'
for number in 1 2 3; do before[number]=$(box $number "$ground"); done

say "the cluster's own store is damaged: who leads next makes it again, and health says so"
all_boxes "systemctl stop holdfast"
must box 1 "drbdadm primary holdfast-meta && mkdir -p /run/lost && mount /dev/drbd999 /run/lost &&
    truncate -s 100 /run/lost/store/db/db && umount /run/lost && drbdadm secondary holdfast-meta"
all_boxes "systemctl start holdfast"
until_box 1 120 "grep -xE 'box[123]' /cluster/leader"
leader=$(box 1 "cat /cluster/leader")
must box "${leader#box}" "grep 'the store on holdfast-meta was damaged' /cluster/health && systemctl restart holdfast"
healthy 240
expect_eq "what was wished" "$(box 1 "cat $V/db/id $V/other/id")" "$ids"
writer_goes_on 2 db

say "all stores are damaged or gone"
all_boxes "systemctl stop holdfast"
must box 1 "drbdadm primary holdfast-meta && mkdir -p /run/lost && mount /dev/drbd999 /run/lost \
    && find /run/lost/store -type f -exec sh -c 'echo lost >\"\$1\"' - {} \; && umount /run/lost && drbdadm secondary holdfast-meta"
must box 1 "rm -rf /var/lib/holdfast/*"
must box 2 "find /var/lib/holdfast -type f -exec sh -c 'echo lost >\"\$1\"' - {} \;"
must box 3 "rm -rf /var/lib/holdfast/*"
must_fail box 2 "holdfast daemon"
said=$(box 2 "holdfast daemon 2>&1; true")
[[ $said == *"to rejoin as a new box"* ]] || fail "the daemon of a box that does not know who it is says: $said"
must box 2 "mkdir /root/lost && mv /var/lib/holdfast/* /root/lost"
writer_goes_on 2 db

say "rebuild shows what there is, and changes nothing before --yes"
must box 1 "holdfast rebuild"
must box 1 "holdfast rebuild | grep -w other && [ ! -e /var/lib/holdfast/store ]"
must box 1 "holdfast rebuild --name lab --yes"
must_fail box 1 "holdfast rebuild --yes"
must box 1 "systemctl start holdfast"
until_box 1 120 "grep -x box1 /cluster/leader"
box 1 "cat /cluster/health"
for number in 2 3; do
    # Each token lets one box in.
    token=$(box 1 "cat /cluster/token")
    # It takes the address that its .res files have, not that of the default route.
    address=$(box $number "sed -n '/on \"box$number\" {/,/}/s/.*address ipv4 \\(.*\\):.*/\\1/p' /etc/drbd.d/*.res | head -n 1")
    must box $number "holdfast join '$token' --rebuild"
    expect_eq "the address of box$number" "$(box 1 cat /cluster/nodes/box$number/address)" "$address"
    must box $number "systemctl start holdfast"
done
for number in 1 2 3; do
    until_box $number 180 "[ \$(ls $V | wc -l) = 2 ] && grep -x ready $V/db/state && grep -x ready $V/other/state"
done
expect_eq ids "$(box 3 "cat $V/db/id $V/other/id")" "$ids"
expect_eq sizes "$(box 3 "cat $V/db/size $V/other/size")" "$sizes"
until_box 1 60 "ls -d /run/holdfast/meta/store.aside-*"

say "nothing was touched"
writer_goes_on 2 db
for number in 1 2 3; do expect_eq "LVs and files of box$number" "$(box $number "$ground")" "${before[number]}"; done
stop_writer 2 db
count=$(acked 2 db)
must box 2 "sha256sum -c /mnt/db/sum"
unmount 2 db
mount_on 3 db
must box 3 "sha256sum -c /mnt/db/sum"
has_numbers 3 db "$count"
unmount 3 db

# What is blank may be somebody's plan by now.
expect_eq "the policy" "$(box 1 cat /cluster/pools/main/claim)" none

say "and it is a cluster again"
must box 1 "echo blank >/cluster/pools/main/claim"
must box 3 "echo 128M >$V/db/size"
must box 1 "holdfast wait db --synced --timeout 600"
remove_volume 1 other
remove_volume 2 db
# What the daemons say of the store stays until they start again.
all_boxes "systemctl restart holdfast"
for number in 1 2 3; do healthy 120 $number; done
