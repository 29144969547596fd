#!/bin/bash
# A thin copy's resync changes from one source to another. Up to DRBD 9.2.21 and 9.3.5, the first keeps the discards that it has
# collected, and the second and any write to them wait for ever. holdfast completes both.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "DRBD 8.4 has one peer"
must "$LAB" down
must "$LAB" up 3 --thin
GENERATION=9
make_volume 1 db "size=128M replicas=3"
healthy 180
CHECKSUM="dd if=/dev/holdfast-main/db.0 bs=1M count=128 iflag=direct status=none | cksum"

# With its daemon stopped, box3 begins a resync from box1, and changes to box2. Zeroes pass at any rate, so it proceeds in short steps.
stall() {
    must box 3 "systemctl stop holdfast"
    must box 3 "drbdadm pause-sync db && drbdadm disconnect db:box2 && drbdadm invalidate db && drbdadm connect db:box2"
    until_box 3 60 "drbdsetup status db | grep -c PausedSyncT | grep -x 2"
    until_box 3 60 "drbdadm resume-sync db:box1/0 && drbdadm pause-sync db:box1/0 && sleep 2 &&
        drbdsetup status -vs db | grep 'unacked:[1-9]'"

    must box 3 "drbdadm resume-sync db:box2/0"
    until_box 3 60 "drbdsetup status db | grep SyncTarget"
    must box 3 "drbdadm resume-sync db:box1/0 && sleep 15 && drbdsetup status db | grep SyncTarget"
}

# recover COUNT: the daemon starts, and has reconnected a source so many times in all.
recover() {
    must box 3 "systemctl start holdfast"
    until_box 3 180 "drbdadm dstate db | grep -x UpToDate/UpToDate/UpToDate"
    must box 3 "[ \$(journalctl -u holdfast | grep -c 'db: .*no longer the source') -ge $1 ]"
    healthy 120
}

are_equal() {
    for number in 1 2; do
        expect_eq "the copy on box$number" "$(box $number "$CHECKSUM")" "$(box 3 "$CHECKSUM")"
    done
}

say "the first source is the Primary"
must box 1 "drbdadm primary db && mkfs.ext4 -q $V/db/device"
stall
recover 1
are_equal
must box 1 "drbdadm secondary db"

say "the target is the Primary, and writes"
stall
must box 3 "setsid sh -c 'dd if=/dev/urandom of=/dev/holdfast/db bs=1M count=24 oflag=direct; echo \$? >/run/written' >/dev/null 2>&1 &"
until_box 3 30 "drbdadm role db | grep Primary"
recover 2
until_box 3 120 "[ -s /run/written ]"
expect_eq "the exit code of dd" "$(box 3 "cat /run/written")" 0
are_equal
must "$LAB" down
