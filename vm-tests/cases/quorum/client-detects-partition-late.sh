#!/bin/bash
# DRBD 9: a client and one of three copies are cut off from the others. The client's next write pings its peers at once, and the
# copy may ping its own much later. That write fails: it would be on one copy only, and the other two go on.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "clients are DRBD 9's"
need_cluster 4

linked() {
    for number in 3 4; do
        until_box $number 240 "[ \$(drbdsetup status db | grep -c disk:UpToDate) = 3 ] && ! drbdsetup status db | grep 'connection:\|quorum:no'"
    done
    healthy 240
}

# It opens the device, writes a block when /run/go is there, and says in /run/said what came of it.
WRITE_ONCE='use Fcntl;
    sysopen my $device, "/dev/holdfast/db", O_WRONLY | O_SYNC or die $!;
    select undef, undef, undef, 0.02 until -e "/run/go";
    print syswrite($device, "x" x 4096) ? "acknowledged" : $!'

make_volume 1 db "size=64M place=box1,box2,box3"
must box 1 "mkdir $V/db/on/box4"

# How long the copy takes depends on when it pinged last.
for round in 1 2 3; do
    linked
    say "box3 and box4 are cut off, and box4 writes ($round of 3)"
    must box 4 "rm -f /run/go; setsid perl -e '$WRITE_ONCE' >/run/said 2>&1 &"
    until_box 4 30 "drbdsetup role db | grep Primary"
    for number in 1 2; do
        must "$LAB" cut box3 box$number
        must "$LAB" cut box4 box$number
    done
    must box 4 ": >/run/go"
    until_box 4 60 "[ -s /run/said ]"
    expect_eq "the answer to that write" "$(box 4 cat /run/said)" "Input/output error"
    must "$LAB" mend
done

say "box4 writes on when one copy's box goes off"
linked
use 4 db
start_writer 4 db
must "$LAB" power-off box3
until_box 4 60 "drbdsetup status db | grep 'box3 connection:Connecting'"
writer_goes_on 4 db
must "$LAB" power-on box3
linked
ends_whole 4 1 db
must "$LAB" down
