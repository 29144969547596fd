#!/bin/bash
# Who belongs to the cluster: a box is refused, taken out alive, taken out dead, replaced by another of its name; a token lets one
# box in; an address changes while a volume is written; keys are renewed; the clock of a box jumps by a year.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

# The name of a box's first disk, as its kernel calls it.
disk_of() {
    box "$1" "udevadm settle; basename \$(readlink -f /dev/disk/by-id/virtio-box$1-d1)"
}

# join N TOKEN: as an operator does it on a box that belongs to no cluster.
join() {
    box "$1" "holdfast join '$2' --address 10.77.0.$1 && systemctl enable --now holdfast"
}

# gone N SECONDS: box N is no member any more.
gone() {
    until_box 1 "$2" "[ ! -e /cluster/nodes/box$1 ]"
}

# forget N: what the operator does on a box that was taken out, before it joins again.
forget() {
    # Not while the daemon runs.
    must_fail box "$1" "holdfast leave"
    must box "$1" "holdfast leave 2>&1 | grep 'runs on this box already'"
    must box "$1" "systemctl stop holdfast && holdfast leave"
    must box "$1" "[ -z \"\$(ls /etc/drbd.d/*.res 2>/dev/null)\" ]"
    # It does not know any more who it was; its disks have what they had.
    must box "$1" "[ ! -e /var/lib/holdfast/store ] && [ ! -e /var/lib/holdfast/identity ]"
    must box "$1" "vgs holdfast-main"
    must_fail box "$1" "holdfast leave"
    must box "$1" "holdfast leave 2>&1 | grep 'belongs to no cluster'"
}

# key N: the public key that the members know box N by, as box 1 sees it.
key() {
    box 1 "cat /cluster/nodes/box$1/key"
}

# renewed N OLD: box N has another key than OLD, and is there.
renewed() {
    until_box 1 90 "key=\$(cat /cluster/nodes/box$1/key); [ \${#key} = 64 ] && [ \$key != $2 ] && grep -x up /cluster/nodes/box$1/state"
}

hand_over() {
    until_box 1 60 "echo main >/cluster/nodes/box$1/disks/$(disk_of "$1")/pool"
}

make_volume 1 db "size=64M place=box1,box2"
use 1 db
start_writer 1 db

say "not the box that leads, not a box that is not there"
must_fail box 2 "rmdir /cluster/nodes/box1"
must box 2 "grep 'box1 leads' /cluster/errors"
must_fail box 2 "rmdir /cluster/nodes/box9"

say "a box that is there removes what it has, and goes"
until_box 1 30 "rmdir /cluster/nodes/box3"
gone 3 120
must_fail box 3 "drbdsetup status holdfast-meta"
must box 3 "lvs --noheadings -o lv_name >/run/lvs && ! grep -w db /run/lvs && ! grep -w holdfast-meta /run/lvs"
until_box 3 90 "grep 'box3 was removed from cluster' /cluster/health"
writer_goes_on 1 db
healthy 60

say "it joins again; its token is used up then"
forget 3
token=$(box 1 cat /cluster/token)
must join 3 "$token"
until_box 1 90 "grep -x up /cluster/nodes/box3/state"
[ "$(box 1 cat /cluster/token)" != "$token" ] || fail "the token is the same after it was used"
hand_over 3
whole_store 3
healthy 240

say "a dead box is taken out at once; the volume goes on"
# With two boxes there was no majority to ask (8.4): the boxes vote again as soon as the cluster's state says so.
for name in holdfast-meta db; do
    [ "$GENERATION" = 9 ] || until_box 1 60 "grep '\"$name\".*\"fenced\":true' /var/lib/holdfast/store/export.txt"
done
must "$LAB" power-off box2
until_box 1 90 "grep -x away /cluster/nodes/box2/state"
# Refused for a moment: most boxes have to know first that box3 has joined.
until_box 1 30 "rmdir /cluster/nodes/box2"
gone 2 10
writer_goes_on 1 db
until_state 1 db degraded 30
must box 1 "cat $V/db/state | grep 'lists box2, which is not a member'"

say "it comes back: a stranger, that leads nothing and says what to do"
must "$LAB" power-on box2
until_box 2 120 "grep 'box2 was removed from cluster' /cluster/health"
must_fail box 2 "mkdir $V/new"
must_fail box 1 "[ -e /cluster/nodes/box2 ]"
must_fail box 1 "ls $V/new"
writer_goes_on 1 db

say "another box of that name, or the same one anew: it gets its copy back"
forget 2
token=$(box 3 cat /cluster/token)
# The token names the box that printed it.
must join 2 "$token"
until_box 1 90 "grep -x up /cluster/nodes/box2/state"
said=$(box 2 "systemctl stop holdfast; holdfast leave; holdfast join '$token' --address 10.77.0.2" 2>&1) && fail "joined twice"
echo "$said"
[[ $said == *"already used by box2"* ]] || fail "the used token is refused with: $said"
until_box 1 90 "grep -x away /cluster/nodes/box2/state"
until_box 1 30 "rmdir /cluster/nodes/box2"
gone 2 10
must join 2 "$(box 1 cat /cluster/token)"
until_box 1 90 "grep -x up /cluster/nodes/box2/state"
hand_over 2
until_state 1 db ready 240
healthy 240

say "an address changes while the volume is written: first the interface, then the tree, then the old address goes"
link=$(box 2 "ip -o -4 address show to 10.77.0.2 | cut -d ' ' -f 2")
# Else the second address of a net goes with the first.
must box 2 "echo 1 >/proc/sys/net/ipv4/conf/all/promote_secondaries"
must box 2 "ip address add 10.77.0.102/24 dev $link"
for bad in 10.77.0.1 127.0.0.1 224.0.0.1 0.0.0.0 box2 fd00::1; do
    must_fail box 1 "echo $bad >/cluster/nodes/box2/address"
    must box 1 "tail -n 1 /cluster/errors | grep -F -- '\"$bad\"'"
done
must box 3 "echo 10.77.0.102 >/cluster/nodes/box2/address"
expect_eq "the address" "$(box 1 cat /cluster/nodes/box2/address)" 10.77.0.102
for number in 1 2; do until_box $number 60 "grep -F 10.77.0.102 /etc/drbd.d/db.res"; done
until_state 1 db ready 120
must box 2 "ip address del 10.77.0.2/24 dev $link"
writer_goes_on 1 db
until_state 1 db ready 120
healthy 120
must box 2 "ip address add 10.77.0.2/24 dev $link"
must box 1 "echo 10.77.0.2 >/cluster/nodes/box2/address"
for number in 1 2; do until_box $number 60 "grep -F '10.77.0.2:' /etc/drbd.d/db.res"; done
until_state 1 db ready 120
must box 2 "ip address del 10.77.0.102/24 dev $link"
healthy 120
writer_goes_on 1 db

say "keys are renewed: of a box that is there, of the one that leads, of two at once"
old1=$(key 1) old2=$(key 2) old3=$(key 3)
must_fail box 1 "echo soon >/cluster/nodes/box2/key"
must box 1 "tail -n 1 /cluster/errors | grep '\"soon\" is neither'"
must_fail box 1 "echo $old1 >/cluster/nodes/box2/key"
must box 1 "echo $old2 >/cluster/nodes/box2/key"
expect_eq "the key that was written back" "$(key 2)" "$old2"
must box 3 "echo new >/cluster/nodes/box2/key"
renewed 2 "$old2"
must box 1 "echo new >/cluster/nodes/box1/key; echo new >/cluster/nodes/box3/key"
renewed 1 "$old1"
renewed 3 "$old3"
for number in 2 3; do until_box $number 90 "[ \$(cat /cluster/leader) != - ] && mkdir $V/k$number && rmdir $V/k$number"; done
writer_goes_on 1 db
healthy 120

say "a box is off while another's key is renewed, twice: they find each other"
must "$LAB" power-off box3
until_box 1 90 "grep -x away /cluster/nodes/box3/state"
for _ in 1 2; do
    old2=$(key 2)
    must box 1 "echo new >/cluster/nodes/box2/key"
    renewed 2 "$old2"
done
# Its own is asked for while it is off, and made when it is back.
old3=$(key 3)
must box 1 "echo new >/cluster/nodes/box3/key"
expect_eq "the key of a box that is off" "$(key 3)" new
must "$LAB" power-on box3
renewed 3 "$old3"
until_box 3 90 "grep -x up /cluster/nodes/box2/state && grep -x up /cluster/nodes/box1/state"
expect_eq "the key of box2, seen from box3" "$(box 3 cat /cluster/nodes/box2/key)" "$(key 2)"

say "a box dies right after it was asked; the daemon of the one that leads, too"
old2=$(key 2) old1=$(key 1)
must box 1 "echo new >/cluster/nodes/box2/key; echo new >/cluster/nodes/box1/key"
must box 2 "systemctl kill -s KILL holdfast"
must box 1 "systemctl kill -s KILL holdfast"
must box 2 "systemctl start holdfast"
must box 1 "systemctl start holdfast"
until_box 1 90 "ls /cluster/nodes"
renewed 2 "$old2"
renewed 1 "$old1"
writer_goes_on 1 db
healthy 240

say "the box that is in use is not left; what is said says why"
must box 1 "systemctl stop holdfast"
must_fail box 1 "holdfast leave"
must box 1 "[ -e /var/lib/holdfast/identity ]"
writer_goes_on 1 db
must box 1 "systemctl start holdfast"
until_box 1 90 "ls /cluster/nodes"
healthy 240
[ "$(box 1 cat /cluster/leader)" = box1 ] || hand_to_box 1

say "a clock jumps by a year and back"
for jump in "+365 days" "-730 days" "+365 days"; do
    must box 3 "date -s \"\$(date -d '$jump' '+%F %T')\""
    must box 3 "mkdir $V/later && rmdir $V/later"
    writer_goes_on 1 db
    healthy 60 3
done

stop_writer 1 db
count=$(acked 1 db)
has_numbers 1 db "$count"
unmount 1 db
remove_volume 1 db
healthy 60
