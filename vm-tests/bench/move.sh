#!/bin/bash
# What a move costs in a thin pool: the space and the traffic of 20 snapshots, and on DRBD 8.4 the time with one usable copy.
# deadline: 3000
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/thin.sh"
PARTS=${PARTS:-history window}
need_cluster 3
thin_pool 4G
must box 1 "echo 0s >/cluster/trash-keep"

ratio() {
    awk "BEGIN { printf \"%.2f\", $1 / $2 }"
}

# filled MIB: a volume with so much data, on box1 and box2.
filled() {
    make_volume 1 db "size=$(($1 + 56))M pool=fast place=box1,box2"
    must box 1 "echo auto >$V/db/place"
    promote 1 db
    must box 1 "head -c 8M /dev/urandom >/run/data; for ((at = 0; at < $1 / 8; at++)); do cat /run/data; done |
        dd of=$V/db/device bs=8M iflag=fullblock oflag=direct status=none"
}

# used N: the KiB in the thin pool of box N.
used() {
    box "$1" "dmsetup status holdfast--fast-holdfast--thin-tpool" | awk '{ print $6 * 64 }'
}

remove() {
    demote 1 db
    must box 1 "rmdir $V/db/snapshots/* 2>/dev/null; rmdir $V/db"
    until_box 3 600 "! ls /dev/holdfast-fast | grep ."
}

part_history() {
    local number source before bytes
    filled 200
    for number in {1..20}; do
        must box 1 "mkdir $V/db/snapshots/s$number && holdfast wait --timeout 300 db@s$number &&
            dd if=/dev/urandom of=$V/db/device bs=4M seek=$((number * 2)) count=1 iflag=fullblock oflag=direct status=none"
    done
    source=$(used 2)

    # All that box3 receives counts, the daemons' reports and TCP's headers too, from the end of the copy's own sync on.
    must box 1 "mv $V/db/on/box2 $V/db/on/box3"
    must box 3 "timeout 900 sh -c 'until grep -qs ^UpToDate $V/db/on/box3/disk; do sleep 0.5; done'"
    before=$(box 3 "cat /sys/class/net/e*/statistics/rx_bytes | head -n 1")
    until_box 3 1500 "! grep -w box2 $V/db/snapshots/*/on"
    bytes=$(($(box 3 "cat /sys/class/net/e*/statistics/rx_bytes | head -n 1") - before))

    say "space on the new box: $(ratio "$(used 3)" "$source") times the source's"
    say "received: $(ratio "$bytes" $((20 * 4 << 20))) times the bytes that differ"
    remove
}

# window MIB: sets WINDOW to the seconds in which the Primary, under a writer, has no UpToDate peer.
window() {
    filled "$1"
    must box 1 "rm -f /run/stop; setsid sh -c 'until [ -e /run/stop ]; do
        dd if=/run/data of=$V/db/device bs=64k count=1 seek=\$(shuf -i 0-3000 -n 1) oflag=direct status=none; sleep 0.5; done' >/dev/null 2>&1 &"
    WINDOW=$(box 1 "mv $V/db/on/box2 $V/db/on/box3 && minor=\$(readlink $V/db/device | tr -dc 0-9) &&
        is_whole() { grep -q \"^ *\$minor:.*UpToDate/UpToDate\" /proc/drbd; } &&
        while is_whole; do sleep 0.5; done; begin=\$SECONDS; until is_whole; do sleep 0.5; done; echo \$((SECONDS - begin))")
    must box 1 "touch /run/stop && holdfast wait --synced --timeout 300 db"
    say "$1 MiB of data: one usable copy for $WINDOW s"
    remove
}

part_window() {
    local small
    [ "$GENERATION" = 8 ] || { say "DRBD 9 never drops to one copy"; return; }
    window 200
    small=$WINDOW
    window 2048
    say "the time with one copy grows $(ratio "$WINDOW" "$small") times"
}

for part in $PARTS; do "part_$part"; done
