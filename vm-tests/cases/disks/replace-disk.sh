#!/bin/bash
# Disks die for good, and are replaced with the commands of docs/recovery.md alone, without a reboot. KINDS (thin thick) and PARTS select:
#   primary    a box's only disk vanishes under a Primary and the cluster store, and is released before the new one is plugged in
#   secondary  a box's only disk stays plugged in and fails all I/O, under a Secondary; the new one comes first
#   several    one of two disks vanishes with a one-copy volume and a snapshot, returns, and vanishes for good
#   other      one of two disks fails under a Primary; the new one comes first
# deadline: 5400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/dead-disks.sh"
PARTS=${PARTS:-primary secondary several other}

# survives USER N: the writer on box USER had no error, and box N has a complete copy of db again.
survives() {
    local count
    has_healed "$2" db
    writer_goes_on "$1" db
    stop_writer "$1" db
    count=$(acked "$1" db)
    unmount "$1" db
    stores_numbers "$2" db "$count"
    remove_volume "$1" db
}

# write_on USER PLACE SIZE
write_on() {
    make_volume 1 db "size=$3 place=$2"
    use "$1" db
    PACE=0.5 start_writer "$1" db
}

primary() {
    write_on 2 box2,box3 16M
    must box 2 "lvcreate -qq -L 4M -n theirs holdfast-main"
    disk_dies 2 box2-d1 pull-disk
    release_disk 2
    plug_blank 2 new2
    survives 2 2
    must box 2 "dmsetup info holdfast--main-theirs >/dev/null"
}

secondary() {
    write_on 1 box1,box3 16M
    disk_dies 3 box3-d1 break-disk
    plug_blank 3 new3
    release_disk 3
    survives 1 3
    must "$LAB" pull-disk box3 box3-d1
}

# spread_over N SERIAL: box N gets a second disk, and the volume `wide`, which needs both.
spread_over() {
    plug_blank "$1" "$2"
    until_box "$1" 90 "[ \$(grep -lx claimed /cluster/nodes/box$1/disks/*/state | wc -l) = 2 ]"
    make_volume 1 wide "size=1100M replicas=1 place=box$1"
}

is_lost() {
    until_box 1 90 "grep '^stopped.*lost' $V/wide/state && grep 'volumes/wide.*lost' /cluster/health"
}

several() {
    local sum serial=second1
    spread_over 1 second1
    make_volume 1 db "size=16M replicas=1 place=box1"
    [ "$KIND" = thin ] || serial=$(box 1 "cat /sys/block/\$(lvs -o devices holdfast-main/db.0 | grep -o 'vd[a-z]*')/serial")
    promote 1 wide
    sum=$(box 1 "head -c 1M /dev/urandom | tee $V/wide/device | cksum; sync")
    demote 1 wide
    must box 1 "mkdir $V/db/snapshots/s && holdfast wait db@s --timeout 300"
    must box 1 "echo replicas=2 place=box1,box2 >$V/db/spec && holdfast wait db --synced --timeout 300 && echo auto >$V/db/place"

    say "idle last copies are reported lost, and db heals on another box"
    disk_dies 1 "$serial" pull-disk
    is_lost
    until_box 1 60 "grep 'snapshot s is lost' /cluster/health"
    must_fail box 1 "echo none >/cluster/nodes/box1/disks/$DEAD/pool"
    until_box 1 180 "grep -x UpToDate $V/db/on/box3/disk && grep -x ready $V/db/state"

    say "they return with their disk"
    must "$LAB" add-disk box1 1G --serial "$serial"
    until_box 1 120 "grep -x ready $V/wide/state && head -c 1M $V/db/snapshots/s/device >/dev/null"
    promote 1 wide
    expect_eq "the data of wide" "$(box 1 "dd if=$V/wide/device bs=1M count=1 iflag=direct status=none | cksum")" "$sum"
    demote 1 wide

    say "the release names them, and the replacement takes copies"
    disk_dies 1 "$serial" pull-disk
    is_lost
    until_box 1 60 "grep -F 'echo none lose=db@s,wide > nodes/box1/disks/$DEAD/pool' /cluster/health"
    block 1 recovery#a-disk-dies/2 "box2/disks/sdb=box1/disks/$DEAD" "scratch,db@monday=wide,db@s"
    plug_blank 1 new1
    until_box 1 90 "[ ! -e $V/wide ] && echo box1,box2 >$V/db/place"
    has_healed 1 db
    remove_volume 1 db
}

other() {
    local serial
    serial=$(box 3 "cat \$(dirname \$(grep -lx claimed /cluster/nodes/box3/disks/*/state))/serial")
    write_on 3 box2,box3 16M
    spread_over 3 second3
    remove_volume 1 wide
    disk_dies 3 "$serial" break-disk
    plug_blank 3 third3
    release_disk 3
    survives 3 3
    until_box 3 60 "[ \$(grep -lx claimed /cluster/nodes/box3/disks/*/state | wc -l) = 2 ]"
}

for KIND in ${KINDS:-thin thick}; do
    must "$LAB" down
    if [ "$KIND" = thin ]; then must "$LAB" up 3 --disk-size 1G --thin; else must "$LAB" up 3 --disk-size 1G; fi
    GENERATION=$(generation)
    whole_store 3
    # An emulated box takes seconds for each program.
    must box 1 "echo 60s >/cluster/snapshot-pause"
    for part in $PARTS; do
        say "$KIND: $part"
        "$part"
    done
done
must "$LAB" down
