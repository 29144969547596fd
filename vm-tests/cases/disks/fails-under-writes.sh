#!/bin/bash
# DRBD 9, three copies: a disk fails under writes. Neither a Secondary's nor the Primary's stalls the volume or outdates a good copy.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/raw.sh"
need_drbd 9 "DRBD 8.4 has neither three copies nor these defects"
need_cluster 3
make_volume 1 db "size=64M replicas=3"
promote 1 db
minor=$(box 1 "drbdadm sh-minor db")
lv=holdfast--main-db.0

# write_behind DD_OPERANDS: box1 begins a write, and does not wait for it.
write_behind() {
    must box 1 "setsid dd if=/dev/zero of=/dev/drbd$minor count=1 oflag=direct $1 >/dev/null 2>&1 &"
}

all_are_current() {
    until_box 1 240 "[ \$(drbdsetup status db | grep -c 'disk:UpToDate') = 3 ]"
    healthy 120
}

say "box3's disk hangs and then fails, and a write skips it before the sender has closed the epoch"
must box 1 "dd if=/dev/zero of=/dev/drbd$minor bs=48M count=1 oflag=direct status=none"
# Its daemon would attach the disk again at once, which also closes the epoch.
must box 3 "systemctl stop holdfast && dmsetup suspend $lv"
write_behind bs=48M
until_box 1 60 "drbdsetup events2 --now --statistics db | grep 'box3.* pending:[1-9]'"
# A write to a cold extent waits for the activity log, until the peer's disk is gone.
must box 1 "sleep 2 && dmsetup suspend $lv"
write_behind "bs=4k seek=16000"
sleep 1
must box 3 "setsid drbdsetup detach $minor --force >/dev/null 2>&1 &"
until_box 1 60 "drbdsetup status db | grep 'peer-disk:Detaching'"
must box 1 "dmsetup resume $lv && sleep 1"
must box 3 "dmsetup resume $lv"

until_box 1 60 "drbdsetup status db | grep 'peer-disk:Diskless' && ! pidof dd"
until_box 1 20 "! drbdsetup events2 --now --statistics db | grep 'ap-in-flight:[1-9]'"
# The defect is not in DRBD 9.2.
must box 1 "grep '^9\.2\.' /sys/module/drbd/version || journalctl -u holdfast | grep 'db: DRBD still waits for peer'"
must box 3 "systemctl start holdfast"
all_are_current
demote 1 db

say "the Primary's disk is pulled, and returns"
use 1 db
start_writer 1 db
for number in 2 3; do must box $number "dmesg --clear"; done
must "$LAB" pull-disk box1 box1-d1
until_box 1 60 "drbdsetup status db | grep ' disk:Diskless'"
writer_goes_on 1 db
must "$LAB" add-disk box1 4G --serial box1-d1
all_are_current
for number in 2 3; do must box $number "! dmesg | grep 'db/0.* disk( UpToDate ->'"; done
ends_whole 1 2 db
