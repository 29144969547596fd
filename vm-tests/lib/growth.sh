# Helpers for the scripts about growth; after lib/common.sh. The copies are on box2 and box3.
# shellcheck shell=bash

# watch_copies: from now on box3 notes DRBD's events.
watch_copies() {
    must box 3 "setsid drbdsetup events2 >/run/events 2>/dev/null &"
    until_box 3 20 "grep -x 'exists -' /run/events"
}

# stayed_up_to_date: no copy was Inconsistent since then.
stayed_up_to_date() {
    must box 3 "! grep -a Inconsistent /run/events"
}

# has_grown POOL MIB VOLUME...: the devices have exactly this size on both boxes, and their LVs the same bytes.
has_grown() {
    local pool=$1 mib=$2 look first
    shift 2
    look="for v in $*; do
        holdfast wait \$v --synced --timeout 300 || exit 1
        minor=\$(readlink $V/\$v/device)
        grep -x $((mib << 11)) /sys/block/\${minor##*/}/size || exit 1
        dd if=/dev/holdfast-$pool/\$v.0 iflag=direct bs=1M count=$mib status=none | cksum | grep ' $((mib << 20))$' || exit 1
    done"
    first=$(must box 2 "$look")
    expect_eq "what box3 has" "$(box 3 "$look")" "$first"
}
