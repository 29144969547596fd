#!/bin/bash
# iSCSI and NVMe/TCP as in docs/exports.md: who may connect, further devices, their names after a move, and growth.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/services.sh"
need_client

# connect VOLUME [ARGUMENT...]: box4 runs what `serving` prints, with more arguments for the last command.
connect() {
    box 4 "CHAP_PASSWORD=a-long-secret; set -e; $(box 1 "tail -n +2 $V/$1/serving") ${*:2}"
}

# has_sizes MIB...: of $disks.
has_sizes() {
    until_box 4 30 "[ \"\$(for disk in $disks; do echo \$((\$(blockdev --getsize64 \$disk) >> 20)); done | xargs)\" = '$*' ]"
}

# As the targets report them now.
identities() {
    box 4 'set -e; for disk in /dev/sd[ab]; do /lib/udev/scsi_id -g $disk; done; for n in 1 2; do nvme ns-descs /dev/nvme0n$n; done'
}

initiator=$(box 4 'sed -n s/^InitiatorName=//p /etc/iscsi/initiatorname.iscsi')
make_volumes "size=16M devices=3:8M" lun fast
block 1 exports#iscsi/1 192.0.2=10.77.0 "iqn.2026-01.com.example:host1=$initiator"
block 1 exports#iscsi/2 PASSWORD=a-long-secret
block 1 exports#nvmetcp/1 192.0.2=10.77.0 "nqn.2026-01.com.example:host1=$(box 4 cat /etc/nvme/hostnqn)"
move_to 2 lun fast
lun=$(box 1 cat $V/lun/id) fast=$(box 1 cat $V/fast/id)
disks="/dev/disk/by-id/wwn-0x6001405${lun}000{0,3}00000 /dev/disk/by-id/nvme-holdfast_${fast}_{1,4}"

say "other clients are refused"
target=10.77.0.52/iqn.2026-01.internal.holdfast:$lun/0
must box 4 "iscsi-inq -i $initiator iscsi://host1%a-long-secret@$target >/dev/null"
must_fail box 4 "iscsi-inq -i $initiator iscsi://$target"
must_fail box 4 "iscsi-inq -i iqn.2026-01.com.example:other iscsi://host1%a-long-secret@$target"
must_fail connect fast --hostnqn nqn.2026-01.com.example:other
must box 2 "dmesg | grep 'example:other.*not allowed'"

say "each device is a disk that takes flushes, and the box cannot format it"
must connect lun
must connect fast
has_sizes 16 8 16 8
expect_eq "the cache mode" "$(box 4 'sort -u /sys/block/{sd?,nvme0n?}/queue/write_cache')" "write back"
must box 4 "for disk in $disks; do echo \$disk | dd of=\$disk conv=sync,fsync status=none || exit 1; done"
for volume in lun fast; do must box 2 "mkfs.ext4 -n $V/$volume/device 2>&1 | grep 'in use'"; done

say "another program disables the targets, so they move"
before=$(identities)
must box 2 "cd /sys/kernel/config; rmdir target/iscsi/iqn*/tpgt_1/np/* && rm nvmet/ports/*/subsystems/*"
until_serving 'running on box3' lun fast
serves_nothing 2
must box 4 "for disk in $disks; do dd if=\$disk count=1 iflag=direct status=none | grep -ax \$disk || exit 1; done"
expect_eq "the disks' identity" "$(identities)" "$before"

say "the further devices grow"
must box 1 "echo 12M >$V/lun/devices/3/size && echo 12M >$V/fast/devices/3/size"
until_synced lun fast
IN=/ block 4 exports#growth/1
has_sizes 16 12 16 12

must "$LAB" power-off box4
remove_served lun fast
must box 3 "cd /sys/kernel/config; ! compgen -G 'nvmet/ports/*' && ! compgen -G 'target/core/iblock*'"
healthy 60
