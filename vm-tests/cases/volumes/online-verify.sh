#!/bin/bash
# A disk changes some blocks of a copy on its own: a comparison finds them, and they are made good from the other copy. DRBD 9: two boxes
# have a volume open at once for a time; and one that waits for its majority goes on with it.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

make_volume 1 db "size=64M place=box1,box2"
use 1 db
must box 1 "head -c 20000000 /dev/urandom >/mnt/db/file && sha256sum /mnt/db/file >/mnt/db/sum && sync"
must box 2 "echo verify >$V/db/check"

say "what they are compared with changes after that, and nothing fails meanwhile"
until_box 2 60 "grep % $V/db/checked || drbdsetup status db | grep Verify"
must box 2 "echo verify-alg=sha256 >$V/db/options
    until grep '^ok ' $V/db/checked; do ! grep failed $V/db/state || exit 1; done"
for number in 1 2; do until_box $number 60 "drbdsetup show db | grep 'verify-alg.*sha256'"; done

say "some blocks on box2 change, and nobody is told"
must box 2 "head -c 40960 /dev/urandom | dd of=/dev/holdfast-main/db.0 bs=4k seek=9000 oflag=direct conv=notrunc status=none"
healthy 30
must box 3 "echo verify >$V/db/check"
until_box 3 120 "grep ' differ ' $V/db/checked && grep 'check for a failing disk' /cluster/health"
box 3 "cat $V/db/checked"
must_fail box 3 "echo box2 >$V/db/check"

say "they are made good from box1"
must box 3 "echo box1 >$V/db/check"
until_box 3 120 "grep '^ok ' $V/db/checked && grep -x ready $V/db/state"
must box 3 "echo verify >$V/db/check"
until_box 3 120 "grep '^ok ' $V/db/checked"
healthy 30
unmount 1 db
mount_on 2 db
must box 2 "sha256sum -c /mnt/db/sum"
unmount 2 db

say "a scheduled verification gives way to a growth, and finishes afterwards"
every=/cluster/groups/default/check-every
must box 1 "grep -x 30d $every && echo never >$every"
make_volume 1 slow "size=64M place=box1,box2"
must box 1 "echo c-max-rate=250K >$V/slow/options"
until_box 1 60 "drbdsetup show slow | grep 'c-max-rate.*250'"
must box 1 "echo 30d >$every"
until_box 1 120 "drbdsetup status slow | grep Verify"
must box 1 "echo 72M >$V/slow/size && holdfast wait slow --timeout 120 && ! grep ^ok $V/slow/checked"
must box 1 "echo c-max-rate=1G >$V/slow/options"
until_box 1 120 "grep '^ok ' $V/slow/checked"
remove_volume 1 slow

say "on a guest's disk, differences are a warning, and stay until they are repaired"
must box 1 "echo never >$every"
make_volume 1 guest "size=16M place=box1,box2"
must box 1 "echo holdfast/guest=yes >$V/guest/properties"
must box 2 "head -c 40960 /dev/urandom | dd of=/dev/holdfast-main/guest.0 bs=4k seek=2000 oflag=direct conv=notrunc status=none"
must box 1 "echo 30d >$every"
until_box 3 180 "grep '^40K differ ' $V/guest/checked && grep 'cache=none.*missed' /cluster/health"
must box 3 "grep 'guest-copies-differ.*warning' /cluster/metrics && ! grep '^holdfast_problem{.*critical' /cluster/metrics"
must box 2 "head -c 40960 /dev/urandom | dd of=/dev/holdfast-main/guest.0 bs=4k seek=3000 oflag=direct conv=notrunc status=none"
must box 3 "echo verify >$V/guest/check"
until_box 3 120 "grep '^80K differ ' $V/guest/checked && grep -x ready $V/guest/state"
must box 3 "echo box1 >$V/guest/check"
until_box 3 120 "grep '^ok ' $V/guest/checked"
healthy 30
remove_volume 1 guest

must box 1 "echo 1 >$V/db/hold"
must_fail box 2 "rmdir $V/db"
must box 1 "echo 0 >$V/db/hold"
if [ "$GENERATION" = 8 ]; then
    remove_volume 1 db
    exit 0
fi

say "two boxes have it open at once, for a time, which DRBD allows with protocol C only"
must box 1 "echo protocol=A >$V/db/options"
for number in 1 2; do until_box $number 60 "drbdsetup show db | grep 'protocol.*A'"; done
must box 1 "exec 3<>$V/db/device; sleep 1000 & echo \$! >/run/opened"
must_fail box 2 "exec 3<>$V/db/device"
must box 3 "echo 20s >$V/db/two-primaries"
until_box 2 60 "exec 3<>$V/db/device"
until_box 3 120 "grep -x none $V/db/two-primaries"
until_box 2 60 "! grep -q allow-two-primaries /etc/drbd.d/db.res && ! (exec 3<>$V/db/device)"
must box 1 "kill \$(cat /run/opened)"
until_box 3 30 "grep -x -- - $V/db/used-by"
for number in 1 2; do until_box $number 60 "drbdsetup show db | grep 'protocol.*A'"; done

say "DRBD does not change the activity log of what is written all the time; nothing else waits for that"
mount_on 1 db
must box 1 "setsid sh -c 'while [ ! -e /run/enough ]; do
    dd if=/dev/zero of=/mnt/db/zeroes bs=64k count=160 oflag=direct conv=notrunc; done' >/run/dd 2>&1 &"
until_box 1 60 "grep copied /run/dd"
before=$(box 1 "journalctl -u holdfast -o cat | grep -c ': adjust db: '")
must box 1 "echo al-extents=3000 >$V/db/options"
until_box 1 60 "[ \$(journalctl -u holdfast -o cat | grep -c ': adjust db: ') -gt $before ]"
expect_eq "the state of db" "$(box 1 cat $V/db/state)" ready
must box 1 "touch /run/enough"
until_box 1 60 "umount /mnt/db"

say "without a majority it waits, and goes on with one"
# Which is DRBD's own default, so it does not show it.
must box 1 "echo on-no-quorum=suspend-io >$V/db/options"
for number in 1 2 3; do until_box $number 60 "! drbdsetup show db | grep 'on-no-quorum.*io-error'"; done
mount_on 1 db
start_writer 1 db
must "$LAB" cut box1
until_box 1 90 "grep 'no quorum: I/O is frozen on box1' $V/db/state"
must "$LAB" mend
until_box 3 240 "grep -x ready $V/db/state"
writer_goes_on 1 db
ends_whole 1 2 db
healthy 60
