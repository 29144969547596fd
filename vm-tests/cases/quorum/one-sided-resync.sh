#!/bin/bash
# The network fails just after a client has written. It then meets one copy first. DRBD 9.2.19 and 9.3.3 begin the resync between the copies
# on one side only. The copies must end up connected and equal.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "clients are DRBD 9's"
need_cluster 3
make_volume 1 db "size=8M place=box2,box3"
CHECKSUM="dd if=/dev/holdfast-main/db.0 bs=1M count=8 iflag=direct status=none | cksum"

# The copy that the client meets first begins the resync: box2 as the source, or box3 as the target.
for first in 2 3; do
    say "the client meets box$first first"
    healthy 120
    # The copies mark a write until the client confirms that both have it.
    must box 1 "drbdsetup resource-options db --peer-ack-delay=10000; rm -f /run/written /run/close"
    box 1 "exec >$V/db/device; dd if=/dev/urandom bs=4k count=1 oflag=direct status=none && : >/run/written &&
        until [ -e /run/close ]; do sleep 1; done" &
    writer=$!
    until_box 1 30 "[ -e /run/written ]"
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
    say "restarts on box$first: $(box $first "journalctl -u holdfast | grep -c 'has not joined the resync'")"
done
remove_volume 1 db
