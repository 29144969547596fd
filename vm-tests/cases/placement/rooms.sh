#!/bin/bash
# Two rooms and a witness, as docs/placement.md prints them. A service survives the loss of either room with what it wrote
# before, and requests keep working.
# deadline: 2400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/services.sh"
SURVIVES="grep -x ok /cluster/health && ! grep 'were lost' /cluster/health"

# lose_room N N: both boxes lose power while the service runs on one of them, and return.
lose_room() {
    local here there count number
    here=$(server db)
    [ "$here" = "$1" ] || [ "$here" = "$2" ] || fail "the service runs on box$here"
    must box "$here" "rm -f /mnt/db/numbers"
    start_writer "$here" db
    count=$(acked "$here" db)
    for number; do must "$LAB" power-off "box$number"; done

    until_box 5 90 "grep -x 'running on box[^$1$2]' $V/db/serving"
    there=$(box 5 "sed -n '1s/^running on box//p' $V/db/serving")
    has_numbers "$there" db "$count"
    until_box 5 120 "mkdir /cluster/groups/without$1"
    box 5 holdfast status

    for number; do must "$LAB" power-on "box$number"; done
    until_box 5 150 "$SURVIVES"
    until_synced db
}

must "$LAB" down
must "$LAB" up 5 --bare --disks 0
must "$LAB" install
for number in 1 2 3 4 5; do
    [ $number = 5 ] || must "$LAB" add-disk box$number 1G --serial main$number
    case $number in
    1) enter="init --disk /dev/disk/by-id/virtio-main1" ;;
    *) enter="join $(box 1 cat /cluster/token)" ;;
    esac
    must box $number "udevadm settle; holdfast $enter && systemctl enable --now holdfast"
    until_box $number 120 "echo 1h >/cluster/heal-after"
done
GENERATION=$(generation)
until_box 1 120 "[ \$(ls -d /cluster/nodes/*/pools/main | wc -l) = 4 ]"

say "DRBD $GENERATION: the service exists before the rooms do ($SECONDS s)"
make_volume 1 db "size=32M filesystem=ext4"
must box 1 "echo mount=/mnt/db >$V/db/serve && holdfast wait db --timeout 300"
must box 1 "cd /cluster/nodes && echo room=a | tee box{1,2}/labels && echo room=b | tee box{3,4}/labels"
block 1 placement#two-rooms-and-a-witness/1
case $GENERATION in
8) store='box[12] box[34]' ;;
9) store='box1 box2 box3 box4 (box5)' ;;
esac
until_box 1 200 "grep -x 'store *$store' /cluster/status && $SURVIVES"
until_synced db
box 1 holdfast status

say "the room of the leader and the service is lost ($SECONDS s)"
move_to "$(box 1 "grep -lx replica $V/db/on/box[12]/kind | grep -o 'box.' | tr -d box")" db
lose_room 1 2

say "the other room is lost ($SECONDS s)"
lose_room 3 4
must "$LAB" down
