#!/bin/bash
# What somebody else has of DRBD's names, minors and ports stays theirs; health sees the system around holdfast; an operator who is not
# root makes a volume; and each holdfast wait is followed at once by what needs it.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

say "a resource that is only in the kernel, one that is only in a file elsewhere, a hypervisor, another host name"
node_id=
[ "$GENERATION" = 8 ] || node_id=0
must box 2 "drbdsetup new-resource db $node_id && drbdsetup new-minor db 1000 0"
theirs=$(box 2 "drbdsetup show db")
must box 3 "mkdir -p /run/theirs /etc/libvirt/qemu
    echo 'resource v1 { device minor 1001; disk /dev/null; meta-disk internal;
        on a { address 192.0.2.1:7002; } on b { address 192.0.2.2:7002; } }' >/run/theirs/v1.res
    echo 'include \"/run/theirs/*.res\";' >/etc/drbd.d/theirs.res"
for number in 2 3; do must box $number "echo other$number >/proc/sys/kernel/hostname"; done
until_box 1 120 "grep 'box2: its host name is' /cluster/health && grep 'box3: its host name is' /cluster/health"
for number in 2 3; do must box $number "echo box$number >/proc/sys/kernel/hostname"; done
must box 1 "grep 'advice: box3: its LVM can activate' /cluster/health"

say "an operator makes db"
must box 1 "echo staff >/cluster/operators"
until_box 2 30 "[ \$(stat -c %G $V) = staff ]"
must box 2 "setpriv --reuid 65534 --regid 65534 --groups staff sh -c 'mkdir $V/db && echo size=64MiB, place=box2, box3 >$V/db/spec'"
must box 2 "holdfast wait --primary --timeout 10m db && mkfs.ext4 -q $V/db/device && mkdir -p /mnt/db && mount $V/db/device /mnt/db"
must box 2 "grep 'resource  db.2 ' $V/db/status && ! readlink $V/db/device | grep 'drbd100[012]\$'"
expect_eq "their resource" "$(box 2 "drbdsetup show db")" "$theirs"

say "it grows and moves"
must box 2 "echo 0.125G >$V/db/size && holdfast wait --timeout 10m db && [ \$(blockdev --getsize64 $V/db/device) -ge $((128 << 20)) ]"
must box 2 "echo auto >$V/db/place && echo box1 one-copy=yes >$V/db/on/box3/move-to && holdfast wait --timeout 10m db"
expect_eq "after the move" "$(box 2 "cat $V/db/state $V/db/pending $V/db/place | xargs")" "ready - auto"

unmount 2 db
must box 2 "drbdsetup down db"
must box 3 "rm -r /etc/drbd.d/theirs.res /run/theirs && rmdir /etc/libvirt/qemu"
must box 1 "echo none >/cluster/operators"
remove_volume 1 db
# What others had is forgotten at a box's next look.
for number in 2 3; do must box $number "systemctl restart holdfast"; done
healthy 120
