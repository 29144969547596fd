#!/bin/bash
# Boxes with an address in a second network: when the first network fails between two of them, DRBD and the daemons go over the second.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

if [ "$GENERATION" = 8 ]; then
    must_fail box 1 "echo 10.78.0.1 >/cluster/nodes/box1/second-address"
    must box 1 "tail -n 1 /cluster/errors | grep 'that requires DRBD 9'"
    skip "a second address takes DRBD 9"
fi

# linked: box2 and box3 have each other's data, as box2 sees it.
linked() {
    until_box 2 "$1" "drbdsetup status db --json | grep -c '\"connection-state\": \"Connected\"' | grep -x 2"
    until_state 2 db ready "$1"
}

make_volume 1 db "size=96M place=box2,box3"
use 2 db
start_writer 2 db

say "each box gets an address in a second network, while the volume is written"
for number in 1 2 3; do
    must box $number "ip address add 10.78.0.$number/24 dev \$(ip -o -4 address show to 10.77.0.$number | cut -d ' ' -f 2)"
    must box 1 "echo 10.78.0.$number >/cluster/nodes/box$number/second-address"
done
for number in 1 2 3; do
    until_box $number 90 "[ \$(grep -c 'path .*10.78.0' /etc/drbd.d/db.res) = 3 ]"
    until_box $number 90 "[ \$(drbdsetup show holdfast-meta | grep -c '10.78.0.$number:') = 2 ]"
done
linked 120
writer_goes_on 2 db
healthy 120

say "the first network fails between box2 and box3"
link=$(box 2 "ip -o -4 address show to 10.77.0.2 | cut -d ' ' -f 2")
# What it sends there goes nowhere.
must box 2 "ip neigh replace 10.77.0.3 lladdr 02:00:00:00:00:99 nud permanent dev $link"
until_box 2 60 "! drbdsetup status db --json | grep -c '\"connection-state\": \"Connected\"' | grep -x 2"
linked 120
must box 2 "ss -tn | grep -F '10.78.0.3:'"
writer_goes_on 2 db
healthy 120

say "box2 loses its address in the first network"
must box 2 "ip neigh del 10.77.0.3 dev $link; ip address del 10.77.0.2/24 dev $link"
until_box 1 60 "grep 'box2: it does not have its address 10.77.0.2' /cluster/health"
linked 120
writer_goes_on 2 db
must box 2 "ip address add 10.77.0.2/24 dev $link"
healthy 120

say "box3 loses its address in the second network, and every link"
must box 3 "ip address del 10.78.0.3/24 dev $link"
until_box 3 90 "! grep 'path .*10.78.0.3' /etc/drbd.d/db.res"
must box 3 "drbdadm disconnect db" # the daemon has it connect again
linked 120
must box 3 "ip address add 10.78.0.3/24 dev $link"
healthy 120

say "without second addresses again, also where they are in use"
for number in 1 2 3; do must box 1 "echo none >/cluster/nodes/box$number/second-address"; done
for number in 1 2 3; do
    until_box $number 90 "! grep -F 10.78.0 /etc/drbd.d/*.res"
    until_box $number 120 "! drbdsetup events2 --now | grep -F 10.78.0"
done
linked 120
healthy 120
for number in 1 2 3; do
    must box $number "ip address del 10.78.0.$number/24 dev \$(ip -o -4 address show to 10.78.0.$number | cut -d ' ' -f 2)"
done
writer_goes_on 2 db
stop_writer 2 db
count=$(acked 2 db)
has_numbers 2 db "$count"
unmount 2 db
remove_volume 1 db
healthy 60
