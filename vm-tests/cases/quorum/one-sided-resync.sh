#!/bin/bash
# The network fails just after a client has written. It then meets one copy first. DRBD 9.2.19 and 9.3.3 begin the resync between the copies
# on one side only. The copies must end up connected and equal.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "clients are DRBD 9's"
need_cluster 3
make_volume 1 db "size=8M place=box2,box3"
CHECKSUM="dd if=/dev/holdfast-main/db.0 bs=1M count=8 iflag=direct status=none | cksum"

# box1 writes a block, and keeps the device open until there is /run/close. Sets `writer`.
write_and_hold() {
    # The copies mark a write until box1 confirms that both have it.
    must box 1 "drbdsetup resource-options db --peer-ack-delay=10000; rm -f /run/written /run/close"
    box 1 "exec >$V/db/device; dd if=/dev/urandom bs=4k count=1 oflag=direct status=none && : >/run/written &&
        until [ -e /run/close ]; do sleep 1; done" &
    writer=$!
    until_box 1 30 "[ -e /run/written ]"
}

# The copy that the client meets first begins the resync: box2 as the source, or box3 as the target.
for first in 2 3; do
    say "the client meets box$first first"
    healthy 120
    write_and_hold
    for number in 1 2 3; do must "$LAB" cut box$number; done
    for number in 1 2 3; do until_box $number 60 "[ \$(drbdsetup status db | grep -c connection:) = 2 ]"; done
    must box 1 ": >/run/close"
    must wait $writer
    # As if the write had reached only box2. A reconnect that clears the mark would leave this difference.
    must box 3 "dd if=/dev/zero of=/dev/holdfast-main/db.0 bs=4k count=1 oflag=direct status=none"
    must "$LAB" mend box1 box$first
    until_box $first 60 "drbdsetup status db | grep 'box1 role:'"
    must "$LAB" mend box2 box3
    until_box 2 60 "drbdsetup status db | grep 'box3 role:'"
    must "$LAB" mend
    healthy 60
    expect_eq "the copy on box3" "$(box 3 "$CHECKSUM")" "$(box 2 "$CHECKSUM")"
    say "resyncs that holdfast has begun so far: $(box 2 "journalctl -u holdfast | grep -c 'writes to db that it missed: done'")"
done
remove_volume 1 db

say "the same between two copies under a third, which stays in use like the cluster store"
make_volume 1 db "size=8M place=box1,box2,box3"
healthy 120
write_and_hold
# box2 marks that write for box3, and the mark outlasts the reconnect.
must box 2 "drbdadm disconnect --force db:box1"
healthy 120
must "$LAB" cut box3
until_box 3 60 "[ \$(drbdsetup status db | grep -c connection:) = 2 ]"
must "$LAB" mend box2 box3
until_box 2 60 "drbdsetup status db | grep 'box3 role:'"
must "$LAB" mend
healthy 60
for number in 2 3; do expect_eq "the copy on box$number" "$(box $number "$CHECKSUM")" "$(box 1 "$CHECKSUM")"; done
say "reconnects on box2: $(box 2 "journalctl -u holdfast | grep -c 'db: .*reconnecting to that peer'")"
must box 1 "grep -x box1 $V/db/used-by && : >/run/close"
must wait $writer
remove_volume 1 db
