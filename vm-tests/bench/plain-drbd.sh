#!/bin/bash
# holdfast beside the same work by hand, in turns: time, processes and CPU. It prints a table of medians, and fails only if
# something does not work. PARTS chooses lines and ROUNDS says how often. MANY, COPIES and IDLE are numbers of volumes.
# deadline: 7200
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/figures.sh"
. "$(dirname "$0")/../lib/costs.sh"
PARTS=${PARTS:-create many boot leader idle io}
MANY=${MANY:-20}
COPIES=${COPIES:-50}
IDLE=${IDLE:-100}
# For each run of fio, in seconds.
FIO_S=${FIO_S:-4}

! wants io || command -v fio >/dev/null || fail "fio is missing: apt-get install fio"
export LAB_MEMORY=${LAB_MEMORY:-1536}
need_cluster 3
. "$(dirname "$0")/../lib/by-hand.sh"
for number in 2 3; do must "$LAB" add-disk box$number 100G; done
until_box 1 60 "[ \$(grep -lx claimed /cluster/nodes/*/disks/*/state | wc -l) = 5 ]"
must box 1 "echo 0s >/cluster/trash-keep && echo 60s >/cluster/snapshot-pause"
start_counting

# have COUNT: creates or removes volumes until v1 to vCOUNT exist, with both copies up to date. `read -t` sleeps without a process.
volumes=0
have() {
    if [ "$1" -gt "$volumes" ]; then
        must box 2 "cd $V && for name in v{$((volumes + 1))..$1}; do mkdir \$name && echo size=64M place=box2,box3 >\$name/spec || exit 1; done
            holdfast wait --synced --timeout 3000 v{$((volumes + 1))..$1}"
    elif [ "$1" -lt "$volumes" ]; then
        must box 2 "rmdir $V/v{$(($1 + 1))..$volumes} && exec 3<> <(:) &&
            while read -rd '' status </cluster/status; [[ \$status = *dying* ]]; do read -rt 0.3 -u 3 || :; done &&
            [ ! -e /dev/holdfast-main/v$volumes.0 ]"
    fi
    volumes=$1
}

# without_daemons COMMAND...: they would look at what is made by hand, and slow it down.
without_daemons() {
    together "systemctl stop holdfast" 1 2 3
    "$@"
    together "systemctl start holdfast" 1 2 3
    healthy 300
    hand_to_box 1
}

rounds() {
    for ((round = 1; round <= ROUNDS; round++)); do "$@"; done
}

# The first volume is not timed: code is slow when it is emulated for the first time. A snapshot in a thick pool is on one box.
life() {
    have 1
    have 0
    counted create have 1
    counted attach must box 2 "holdfast wait --primary v1 && : >/dev/holdfast/v1"
    counted snapshot must box 2 "mkdir $V/v1/snapshots/one && holdfast wait v1@one"
    must box 2 "rmdir $V/v1/snapshots/one"
    demote 2 v1
    until_box 2 60 "! ls /dev/mapper/*-cow"
    counted removal have 0
    without_daemons life_by_hand
}

life_by_hand() {
    make_by_hand 1 1
    remove_by_hand 1 1
    counted create-theirs make_by_hand 1 1
    counted attach-theirs must box 2 "{ [ '$nine' ] || drbdadm primary hand1; } && : >/dev/drbd500001"
    counted snapshot-theirs must box 2 "drbdadm suspend-io hand1 &&
        lvcreate -qq -s -L 68M -n one --config $CONFIG holdfast-main/hand1 2>/dev/null && drbdadm resume-io hand1"
    must box 2 "lvremove -qq -y --config $CONFIG holdfast-main/one 2>/dev/null && drbdadm secondary hand1"
    counted removal-theirs remove_by_hand 1 1
}

# speed NAME DEVICE PATTERN BLOCK: adds the KiB a second that fio writes on box2 to the figures of that name.
speed() {
    box 2 "$FIO --name=bench --filename=$2 --rw=$3 --bs=$4 --direct=1 --ioengine=libaio --iodepth=16 \
        --time_based --runtime=$FIO_S --minimal" | cut -d ';' -f 48 | tee -a "$figures/$1" | sed "s|.*|$1: & KiB/s|"
    [ "$(tail -n 1 "$figures/$1")" -gt 0 ] || fail "fio wrote nothing to $2"
}

# Unless a peer is named, DRBD 9 may choose the diskless one and do nothing.
SYNCING='Sync|WFBitMap'
resync() {
    must box 3 "drbdadm invalidate $1${nine:+:box2} && drbdsetup status $1 | grep -qE '$SYNCING' &&
        while drbdsetup status $1 | grep -qE '$SYNCING'; do sleep 0.3; done && drbdadm dstate $1 | grep -q ^UpToDate"
}

io() {
    speed random /dev/holdfast/v1 randwrite 4k
    speed random-theirs /dev/drbd500001 randwrite 4k
    speed sequential /dev/holdfast/v1 write 1m
    speed sequential-theirs /dev/drbd500001 write 1m
    timed resync resync v1
    timed resync-theirs resync hand1
}

# Both begin with the same number of volumes.
many() {
    without_daemons many_by_hand
    counted many have $((volumes + MANY))
}

many_by_hand() {
    counted many-theirs make_by_hand 1 "$MANY"
    remove_by_hand 1 "$MANY"
}

# box2's DRBD is as after a boot; its LVs stay active.
boot() {
    local all="holdfast-meta v{1..$COPIES}"
    local down="drbdadm down $all && rm -f /run/holdfast/{adjusted,devices}/* && udevadm settle"
    must box 2 "systemctl stop holdfast && $down"
    counted boot-theirs must box 2 "drbdadm up $all"
    must box 2 "$down"
    counted boot must box 2 "systemctl start holdfast && holdfast wait --here --timeout 3000"
}

cut_and_write() {
    must "$LAB" cut box2
    must box 3 "for try in {1..300}; do echo $((3600 + SECONDS))s 2>/dev/null >/cluster/heal-after && exit 0; sleep 0.1; done; exit 1"
}

# leader NAME: box2 leads and has a copy of every volume. The survivors must not lose each other.
leader() {
    local since
    hand_to_box 2
    since=$(box 3 date +%s)
    timed "$1" cut_and_write
    until_box 3 120 "[ \$(drbdsetup status | grep -c connection:Connecting) -gt $volumes ] ||
        [ \$(grep -c '^ *1...: cs:WFConnection' /proc/drbd) = $volumes ]"
    # Only DRBD 9 has links between the survivors.
    together "journalctl --since @$since | grep -oE 'link to box. is down|box.: conn\( Connected'" 1 3 >"$figures/lost"
    expect_eq "who was lost" "$(grep -o 'box.' "$figures/lost" | sort -u | xargs)" box2
    must "$LAB" mend
    healthy 300
}

! wants create || rounds life
have 1
! wants leader || rounds leader leader-theirs
if wants io; then
    say "writes and resync"
    install_fio 2
    make_by_hand 1 1 64M
    promote 2 v1
    # DRBD 9 syncs zeroes without sending them.
    must box 2 "drbdadm primary hand1 && for device in /dev/holdfast/v1 /dev/drbd500001; do
        yes | dd of=\$device bs=1M count=63 iflag=fullblock oflag=direct status=none; done"
    without_daemons rounds io
    demote 2 v1
    remove_by_hand 1 1
fi
! wants many || rounds many
if wants boot || wants leader; then have "$COPIES"; fi
! wants boot || without_daemons rounds boot
! wants leader || rounds leader leader
if wants idle; then
    have "$IDLE"
    sleep 10
    counted idle sleep 56
    for number in 1 2 3; do echo "box$number: $(($(memory $number 'pidof holdfast') / 1024)) MiB with $IDLE volumes"; done
    together "systemctl stop holdfast" 1 2 3
    counted idle-theirs sleep 56
fi

echo
echo "| three boxes, DRBD $(box 1 cat /sys/module/drbd/version) | holdfast | by hand | ratio |"
echo "|---|---|---|---|"
cost_rows "a new volume, until both copies are UpToDate" create
cost_rows "attach: promote and open" attach
cost_rows "a thick snapshot" snapshot
cost_rows "removal" removal
cost_rows "$MANY at once; by hand one after the other" many
cost_rows "a box brings $COPIES copies up; \`drbdadm up\`" boot
row "an idle minute with $IDLE volumes: processes; without daemons" processes-idle '' 1
row "- CPU" cpu-idle s 1000
row "the leader is cut off, until the next write: $COPIES volumes; one volume" leader s 1000
row "fio, random writes of 4 KiB" random MiB/s 1024
row "fio, sequential writes of 1 MiB" sequential MiB/s 1024
row "a resync of 64 MiB" resync s 1000
# No other script could use these boxes.
must "$LAB" down
