#!/bin/bash
# A guest's longest gap between two writes while it moves as a service, beside `virsh migrate` on a DRBD resource that is configured by hand.
# It prints a table of medians, and fails only if something does not work. ROUNDS says how often each guest moves there and back.
# deadline: 3600
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/figures.sh"
. "$(dirname "$0")/../lib/guests.sh"
guest_cluster
. "$(dirname "$0")/../lib/by-hand.sh"
connect_libvirts

# gap NAME COMMAND...: adds the longest gap to the figures of that name.
gap() {
    longest_gap "${@:2}" >>"$figures/$1"
    say "$1: $(tail -n 1 "$figures/$1") ms"
}

# migrate_by_hand TO: DRBD 9 promotes and demotes by itself.
migrate_by_hand() {
    local source=$((5 - $1))
    [ "$GENERATION" = 9 ] || must box "$1" "drbdadm primary hand1"
    must box $source "virsh -q migrate --live hand qemu+ssh://10.77.0.$1/system tcp://10.77.0.$1"
    [ "$GENERATION" = 9 ] || until_box $source 30 "drbdadm secondary hand1"
    guest_writes "$1"
}

make_guest_volume
for number in 2 3; do define_domain $number web /dev/holdfast/web; done
serve_guest
for ((move = 0; move < 2 * ROUNDS; move++)); do gap move move_guest $((5 - $(guest_box))); done
must box 1 "echo none >$V/web/serve-on && holdfast wait web --timeout 300"

make_by_hand 1 1
together "drbdadm net-options --protocol=C --allow-two-primaries=yes hand1" 2 3
[ "$GENERATION" = 9 ] || must box 2 "drbdadm primary hand1"
assemble_guest 2 /dev/drbd500001
for number in 2 3; do define_domain $number hand /dev/drbd500001; done
must box 2 "virsh -q start hand"
guest_writes 2
for ((move = 0; move < 2 * ROUNDS; move++)); do gap move-theirs migrate_by_hand $((3 - move % 2)); done

echo "| DRBD $GENERATION | service | virsh by hand | ratio |"
echo "|---|---|---|---|"
row "longest gap between writes" move s 1000
must "$LAB" down
