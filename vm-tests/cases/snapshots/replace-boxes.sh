#!/bin/bash
# Under a writer, each box is drained, removed and replaced by one with a blank disk. Each snapshot keeps its checksum on each copy.
# Then either end of a move loses power at random moments. PARTS selects; KIND=zfs uses zpools.
# deadline: 3600
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
PARTS=${PARTS:-replace cuts rollback}
RANDOM=${SEED:-1}
need_cluster 3
thin_pool 1G

declare -A SUMS
user=1
make_volume 1 db "size=128M pool=fast place=box1,box2"
must box 1 "echo auto >$V/db/place"
use 1 db
start_writer 1 db

# snapshot NAME COMMAND: after that command has run in the volume.
snapshot() {
    must box 1 "cd /mnt/db && $2 && sync -f . && mkdir $V/db/snapshots/$1 && holdfast wait --timeout 300 db@$1"
    SUMS[$1]=$(snapshot_sum 1 db "$1")
}

# The numbers of the boxes with a copy.
copies() {
    box "$user" "cd $V/db/on && grep -lx replica */kind" | tr -dc '0-9\n'
}

# has_moved_off N: the copies are in step, and exactly their boxes have the snapshots, with the old checksums.
has_moved_off() {
    local name number
    until_box "$user" 600 "grep -x ready $V/db/state && ! grep -qs replica $V/db/on/box$1/kind && ! grep -w box$1 $V/db/snapshots/*/on"
    until_box "$1" 120 "! ls /dev/holdfast-fast | grep ."
    for number in $(copies); do
        until_box "$number" 60 "! grep -vx ready $V/db/snapshots/*/state"
        for name in "${!SUMS[@]}"; do
            expect_eq "snapshot $name on box$number" "$(snapshot_sum "$number" db "$name")" "${SUMS[$name]}"
        done
    done
    writer_goes_on "$user" db
}

# The other copy's box takes over, and finds all that was acknowledged.
change_user() {
    local count
    stop_writer "$user" db
    count=$(acked "$user" db)
    unmount "$user" db
    user=$(copies | grep -vx "$user")
    mount_on "$user" db
    has_numbers "$user" db "$count"
    must box "$user" "rm /mnt/db/numbers"
    start_writer "$user" db
}

snapshot first "head -c 12M /dev/urandom >a"
snapshot trimmed "head -c 6M /dev/urandom >b && rm a && sync -f . && fstrim ."
must box 1 "echo 192M >$V/db/size && holdfast wait --synced --timeout 300 db"
snapshot grown "head -c 3M /dev/urandom >c"
must box 1 "head -c 3M /dev/urandom >/mnt/db/b"

part_replace() {
    local number
    for number in 2 1 3; do
        say "box$number is replaced"
        [ "$number" != "$user" ] || change_user
        block "$user" boxes#replace-a-box/1 "box3=box$number"
        has_moved_off "$number"
        until_box "$user" 120 "[ ! -d /cluster/nodes/box$number ]"

        must box "$number" "systemctl stop holdfast && holdfast leave && { vgremove -ff holdfast-fast || zpool destroy holdfast-fast; }"
        must box "$number" "blkdiscard -fz /dev/disk/by-id/virtio-fast$number"
        must box "$number" "holdfast join $(box "$user" cat /cluster/token) --address 10.77.0.$number && systemctl start holdfast"
        until_box "$user" 300 "[ -d /cluster/nodes/box$number/pools/fast ]"
        healthy 300 "$user"
    done
}

# cut_during PATTERN END: the spare copy moves. Soon after `status` has matched, its source or target loses power.
cut_during() {
    local source target
    source=$(copies | grep -vx "$user")
    target=$((6 - user - source))
    say "the $2 of a move loses power after \"$1\""
    must box "$user" "mv $V/db/on/box$source $V/db/on/box$target"
    must box "$user" "timeout 400 sh -c 'until grep \"^sending.*$1\" $V/db/status; do sleep 0.5; done'"
    sleep $((RANDOM % 12))
    must "$LAB" power-off "box${!2}"
    writer_goes_on "$user" db
    must "$LAB" power-on "box${!2}"
    has_moved_off "$source"
    healthy 300 "$user"
}

part_cuts() {
    local end
    for end in source target; do
        cut_during "snapshot .* from" $end
        [ "$GENERATION" = 9 ] || cut_during "last pass" $end
    done
    must box "$user" "echo verify >$V/db/check"
    until_box "$user" 300 "grep -x none $V/db/check"
    healthy 60 "$user"
    change_user
}

part_rollback() {
    say "the volume rolls back to a snapshot that has moved"
    stop_writer "$user" db
    unmount "$user" db
    must box "$user" "echo first >$V/db/from && holdfast wait --synced --timeout 600 db"
    promote "$user" db
    expect_eq "the volume" "$(box "$user" "head -c \$(cat $V/db/snapshots/first/length) $V/db/device | cksum")" "${SUMS[first]}"
}

part_move() {
    must box 1 "mv $V/db/on/box2 $V/db/on/box3"
    has_moved_off 2
    change_user
}

for part in $PARTS; do "part_$part"; done
