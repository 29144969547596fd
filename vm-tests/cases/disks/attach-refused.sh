#!/bin/bash
# DRBD 8.4: both disks fail, and only the Secondary starts a new generation. The Primary refuses its copy. The manual's procedure keeps
# what the Primary has written since.
# deadline: 600
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 8 "DRBD 9 outdates both copies instead: cases/snapshots/thin-space.sh"
need_cluster 3
make_volume 1 db "size=16M place=box2,box3"
use 3 db

# generation_ids N WORD...: drbdmeta on the copy of box N.
generation_ids() {
    box "$1" "drbdmeta --force \$(drbdadm sh-minor db) v08 /dev/holdfast-main/db.0 internal ${*:2}"
}

say "the state that two full thin pools can leave"
# ext4 reads in the background, which would fail while there is no disk. box3 stays Primary.
must box 3 "umount /mnt/db"
for number in 2 3; do must box $number "systemctl stop holdfast"; done
for number in 2 3; do
    must box $number "drbdadm detach --force db"
    until_box 3 30 "drbdadm dstate db | grep /Diskless"
done
current=$(generation_ids 3 get-gi | cut -d : -f 1)
must generation_ids 2 set-gi "1234567812345678:$current:0:0:1:1"
for number in 3 2; do must box $number "drbdadm attach db"; done
for number in 2 3; do must box $number "systemctl start holdfast"; done
until_box 1 60 "grep 'box2 is Negotiating.* do not demote or reboot box3.*Split-Brain.* to discard the copy on box2' /cluster/health"
must box 3 "mount $V/db/device /mnt/db && echo newest >/mnt/db/letter && sync"

say "the copy is discarded"
block 2 rare-failures#a-copy-stays-negotiating/1
unmount 3 db
ends_with_newest 2 db
