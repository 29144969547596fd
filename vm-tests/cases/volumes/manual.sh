#!/bin/bash
# The blocks of the manual that need real boxes, as printed but with small volumes. tests/manual has the others.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
must "$LAB" down
must "$LAB" up --bare 2

token() {
    box 1 cat /cluster/token
}

both() {
    must box 1 "$1"
    must box 2 "$1"
}

say "install"
both "ln -s /dev/disk/by-id/virtio-\$HOSTNAME-d1 /dev/sdb && systemctl -q enable holdfast"
IN=/root block 1 install#the-first-box/1
ONLY=1 block 1 install#the-other-boxes/1
IN=/root ONLY='2,$' block 2 install#the-other-boxes/1 "hf1.006b10...=$(token)"
GENERATION=$(generation)
whole_store 2
# LVM calls these disks /dev/sdb, and the kernel does not.
until_box 1 30 "[ \$(grep -lx claimed /cluster/nodes/*/disks/*/state | wc -l) = 2 ]"

say "use, grow and snapshot"
block 1 README#use/1 20G=32M
must box 1 "umount /srv/db"
block 1 disks#hard-disks-and-sata-ssds/1
block 1 volumes#use-a-volume/1
must box 1 "umount /srv/db"
block 1 volumes#use-a-volume/2
block 1 volumes#grow/1 40G=48M
must box 1 "echo first >/srv/db/letter && echo 60s >/cluster/snapshot-pause && holdfast wait --synced db"
ONLY=1,2 block 2 snapshots#take-a-snapshot/1
block 2 snapshots#take-a-snapshot/3
must box 2 "grep -x first /mnt/letter && umount /mnt"
until_box 2 30 "rmdir $V/db/snapshots/before-upgrade"
block 1 troubleshooting#where-to-look/1 >/dev/null

say "the role moves"
must box 1 "umount /srv/db"
must box 2 "mkdir -p /srv/db"
# Its first line is for DRBD 8.4 only.
ONLY="$((GENERATION == 9 ? 2 : 1)),\$" block 2 recovery#a-box-dies/1
must box 2 "grep -x first /srv/db/letter && umount /srv/db"
demote 2 db
IN=/root BETWEEN='cat /mnt/letter >>/run/seen 2>/dev/null || true' block 2 rare-failures#inspect-a-copy/1
must box 2 "grep -x first /run/seen"
until_box 2 60 "drbdadm dstate db | grep -x UpToDate/UpToDate"

say "without daemons: a split brain, and the store is restored"
must box 1 "cp /run/holdfast/meta/store/export.txt /root"
for number in 2 1; do must box $number "systemctl stop holdfast"; done
must box 2 "drbdadm disconnect db"
must box 1 "drbdadm down all"
IN=/root block 1 recovery#without-the-daemon/1
IN=/root block 2 rare-failures#fail-over-without-a-leader/1
both "echo \$HOSTNAME >/srv/db/letter && umount /srv/db"
IN=/root block 1 rare-failures#restore-the-cluster-store/1
IN=/root block 1 rare-failures#split-brain-with-a-partial-resync/1
must box 2 "drbdadm connect db && systemctl start holdfast && drbdadm secondary db"
until_box 1 60 "drbdadm dstate db | grep -x UpToDate/UpToDate && grep box /cluster/leader"

say "every store is lost"
for number in 2 1; do must box $number "systemctl stop holdfast"; done
must box 1 "drbdadm primary holdfast-meta && mount /dev/drbd999 /mnt && rm -r /mnt/store /var/lib/holdfast/* &&
    umount /mnt && drbdadm secondary holdfast-meta"
IN=/root block 1 recovery#every-store-is-lost/1
# In the lab it is a mount point, which cannot be renamed.
must box 2 "umount /var/lib/holdfast"
IN=/root block 2 recovery#every-store-is-lost/2 "TOKEN=$(token)"
must box 1 "holdfast wait --synced db && holdfast wait --primary db && mount $V/db/device /srv/db && grep -x box2 /srv/db/letter"

say "a box leaves, joins again, is renamed and loses its identity"
until_box 1 60 "rmdir /cluster/nodes/box2"
until_box 1 90 "[ ! -e /cluster/nodes/box2 ]"
IN=/root block 2 boxes#rejoin-a-box/1 "TOKEN=$(token)"
until_box 2 60 "grep -x box1 /cluster/leader && drbdsetup status db"
block 2 boxes#rename-a-box/1 box3=box2
must box 2 "systemctl stop holdfast && rm -r /var/lib/holdfast.lost && drbdadm down all"
until_box 1 60 "rmdir /cluster/nodes/oak"
IN=/root block 2 rare-failures#a-store-is-damaged/1 "TOKEN=$(token)"
expect_eq "the members" "$(box 1 'cd /cluster/nodes && echo *')" "box1 oak"
must "$LAB" down
