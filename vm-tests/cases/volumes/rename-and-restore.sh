#!/bin/bash
# A volume gets another name while it is written. It is removed, another one has its name, and it is had back with all that was written.
# Then again while one of its boxes runs without its daemon.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

make_volume 1 db "size=64M place=box1,box2"
use 1 db
start_writer 1 db

say "db becomes main, and is written all the while"
must box 3 "mv $V/db $V/main"
for number in 1 2; do
    until_box $number 60 "[ \$(readlink -f /dev/holdfast/main) = \$(readlink -f $V/main/device) ] && [ ! -e /dev/holdfast/db ]"
done
writer_goes_on 1 db
stop_writer 1 db
count=$(acked 1 db)
must box 1 "umount /mnt/db"
demote 1 main

say "removed: it is in the trash, and another main is made"
until_box 1 30 "rmdir $V/main"
until_box 1 60 "! grep -q dying /cluster/status"
for number in 1 2; do must box $number "[ ! -e /dev/holdfast/main ] && lvs holdfast-main/db.0"; done
make_volume 1 main "size=32M place=box1,box2"
must_fail box 1 "mv /cluster/trash/main@* $V/main"

say "had back, under its old name, with all that was written"
must box 2 "mv /cluster/trash/main@* $V/db"
must box 1 "holdfast wait db --synced --timeout 600"
mount_on 2 db
has_numbers 2 db "$count"
unmount 2 db
remove_volume 1 main

# remove_without_box2: db goes to the trash while no daemon runs there.
remove_without_box2() {
    must box 2 "systemctl stop holdfast"
    until_box 1 60 "grep -q 'box2: away' /cluster/health && grep -q ^box /cluster/leader"
    until_box 1 60 "rmdir $V/db"
}

if [ "$GENERATION" = 9 ]; then
    say "removed while box2 runs without its daemon: that copy has its quorum, and is kept when the daemon is back"
    remove_without_box2
    must box 2 "systemctl start holdfast"
    until_box 2 90 "[ ! -e /dev/holdfast/db ] && grep -qx ok /cluster/health && ! grep -q dying /cluster/status"
    must box 2 "lvs holdfast-main/db.0"
    until_box 1 60 "mv /cluster/trash/db@* $V/db"
    must box 1 "holdfast wait db --synced --timeout 600"

    say "removed and had back while box2 runs without its daemon: its copy is kept, with what is written there"
    remove_without_box2
    until_box 1 60 "mv /cluster/trash/db@* $V/db"
    must_fail box 1 "mv /cluster/trash/db.dropped@* $V/old"
    # The others left in good order, so the kernel there has kept its quorum.
    must box 2 "mount /dev/holdfast/db /mnt/db && echo late >/mnt/db/late && umount /mnt/db"
    must box 2 "systemctl start holdfast"
    must box 1 "holdfast wait db --synced --timeout 600"
    until_box 1 120 "mv /cluster/trash/db.dropped@* $V/old"
    must box 2 "holdfast wait old --timeout 120"
    mount_on 2 old
    has_numbers 2 old "$count"
    expect_eq "what was written late" "$(box 2 cat /mnt/old/late)" late
    unmount 2 old
    remove_volume 2 old
else
    say "not tried while a daemon is stopped: on 8.4 rmdir is refused unless both boxes are heard"
fi
remove_volume 2 db
for number in 1 2; do must box $number "lvs --noheadings -o lv_name >/run/lvs && ! grep -E 'db|main[.]' /run/lvs"; done
