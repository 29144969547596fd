#!/bin/bash
# The part of `make bench` that runs in boxes: holdfast beside the same work by hand, in turns. It prints a table of medians, and fails
# only if something does not work. PARTS chooses lines, ROUNDS says how often, SINGLE and MANY how many volumes
# each round makes one by one and at once.
# deadline: 14400
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/figures.sh"
PARTS=${PARTS:-create many boot leader io}
SINGLE=${SINGLE:-3}
MANY=${MANY:-100}
# For each run of fio, in seconds.
FIO_S=${FIO_S:-5}
[[ $PARTS != *io* ]] || command -v fio >/dev/null || fail "fio is missing: apt-get install fio"
# Hundreds of resources have to fit.
export LAB_MEMORY=${LAB_MEMORY:-2048}
need_cluster 3
# Each volume takes 68M, and is made twice.
for number in 2 3; do must "$LAB" add-disk box$number $((ROUNDS * (SINGLE + MANY + 1) / 7 + 1))G; done
until_box 1 60 "[ \$(grep -lx claimed /cluster/nodes/*/disks/*/state | wc -l) = 5 ]"

wants() {
    [[ " $PARTS " = *" $1 "* ]]
}

# A script for one box: `by-hand NUMBER` makes its part of the resource handNUMBER, with copies on box2 and box3. LVM is told what
# holdfast tells it, and is as fast. With DRBD 9, box1 votes.
BY_HAND=$(
    cat <<'END'
set -e
name=hand$1 minor=$((500000 + $1)) port=$((10000 + $1)) me=$(uname -n)
# From 9000 on it stands for the cluster's own state. Many that notice a cut so soon would starve each other's links.
[ "$1" -lt 9000 ] || ping='ping-int 1;'
host() {
    echo "on box$1 { ${nine:+node-id $1;} address 10.77.0.$1:$port; volume 0 { device minor $minor; disk $2; meta-disk internal; } }"
}
{
    echo "resource $name { net { protocol C; cram-hmac-alg sha256; shared-secret bench; $ping }"
    host 2 /dev/holdfast-main/$name
    host 3 /dev/holdfast-main/$name
    [ -z "$nine" ] || { host 1 none; echo "options { quorum majority; } connection-mesh { hosts box1 box2 box3; }"; }
    echo "}"
} >/etc/drbd.d/$name.res
if [ "$me" != box1 ]; then
    lvcreate -qq -y -Wn -Zn -L 68M -n $name holdfast-main \
        --config 'devices { global_filter=["r|^/dev/drbd|"] } backup { backup=0 archive=0 }' 2>/tmp/said || { cat /tmp/said; exit 1; }
    drbdadm create-md ${nine:+--max-peers=7} --force $name >/tmp/said 2>&1 </dev/null || { cat /tmp/said; exit 1; }
fi
drbdadm up $name
if [ "$me" = box2 ]; then
    until drbdsetup events2 --now $name | grep -q 'replication:Established.*peer-disk:Inconsistent'; do sleep 0.1; done
    drbdadm new-current-uuid --clear-bitmap $name/0
fi
END
)
nine='' hand_boxes=(2 3)
[ "$GENERATION" = 8 ] || nine=yes hand_boxes=(1 2 3)
printf 'nine=%s\n%s\n' "$nine" "$BY_HAND" >"$figures/script"
for number in 1 2 3; do "$LAB" sh box$number 'cat >/root/by-hand' <"$figures/script"; done

# make_by_hand FIRST LAST, make_ours FIRST LAST: until both copies of each are up to date.
make_by_hand() {
    together "for nr in \$(seq $1 $2); do sh /root/by-hand \$nr || exit 1; done" "${hand_boxes[@]}"
}

make_ours() {
    must box 2 "cd $V && for nr in \$(seq $1 $2); do mkdir v\$nr && echo size=64M place=box2,box3 >v\$nr/spec || exit 1; done
        for nr in \$(seq $1 $2); do holdfast wait --synced --timeout 3000 v\$nr || exit 1; done"
}

# one_by_one HOW NAME: the single volumes of one round.
one_by_one() {
    local nr
    for nr in $(seq $((made + 1)) $((made + SINGLE))); do
        timed "$2" "$1" "$nr" "$nr"
        # What follows it is not on the next one's clock.
        sleep 2
    done
}

# The daemons would look at what is made by hand, and slow it down.
stop_daemons() {
    together "systemctl stop holdfast" 1 2 3
}

start_daemons() {
    together "systemctl start holdfast" 1 2 3
    healthy 900
}

# box2's resources as after a boot; $ours has their names.
take_down() {
    ours=$(box 2 "cd /etc/drbd.d && ls holdfast-meta.res v*.res | sed 's/.res\$//' | xargs")
    must box 2 "drbdadm down $ours && rm -f /run/holdfast/adjusted/*"
}

# lose NUMBER COMMAND NUMBER: the first box is cut off; until the command succeeds in the other.
lose() {
    must "$LAB" cut "box$1"
    must box "$3" "for try in \$(seq 300); do $2 2>/dev/null && exit 0; sleep 0.1; done; exit 1"
}

made=0
for ((round = 1; round <= ROUNDS; round++)); do
    wants create || wants leader || break
    say "single volumes, round $round of $ROUNDS"
    ! wants create || one_by_one make_ours create
    healthy 120
    if wants leader; then
        leader=$(box 1 cat /cluster/leader | tr -dc 0-9)
        timed leader lose "$leader" "echo ${round}h >/cluster/heal-after" $((leader % 3 + 1))
        must "$LAB" mend
        healthy 120
    fi
    stop_daemons
    ! wants create || one_by_one make_by_hand create-theirs
    if wants leader; then
        make_by_hand $((9000 + round)) $((9000 + round))
        # The box that votes has to be connected before the loss.
        together "drbdadm wait-connect hand$((9000 + round))" "${hand_boxes[@]}"
        must box 2 "drbdadm primary hand$((9000 + round))"
        timed leader-theirs lose 2 "drbdadm primary hand$((9000 + round))" 3
        together "drbdadm down hand$((9000 + round))" "${hand_boxes[@]}"
        must "$LAB" mend
    fi
    start_daemons
    made=$((made + SINGLE))
done

# speed NAME DEVICE PATTERN BLOCK: adds the KiB a second that fio writes on box2 to the figures of that name.
speed() {
    box 2 "$FIO --name=bench --filename=$2 --rw=$3 --bs=$4 --direct=1 --ioengine=libaio --iodepth=16 \
        --time_based --runtime=$FIO_S --minimal" | cut -d ';' -f 48 | tee -a "$figures/$1" | sed "s|.*|$1: & KiB/s|"
    [ "$(tail -n 1 "$figures/$1")" -gt 0 ] || fail "fio wrote nothing to $2"
}

if wants io; then
    install_fio 2
    make_volume 2 io "size=1G place=box2,box3"
    promote 2 io
    must box 2 "lvcreate -qq -y -L 1G -n bare holdfast-main"
    for ((round = 1; round <= ROUNDS; round++)); do
        for how in "randwrite 4k" "write 1m"; do
            read -r pattern block <<<"$how"
            speed "$pattern-theirs" /dev/holdfast-main/bare "$pattern" "$block"
            speed "$pattern" /dev/holdfast/io "$pattern" "$block"
        done
    done
    # DRBD 9 syncs zeroes without sending them.
    must box 2 "yes | dd of=/dev/holdfast/io bs=1M count=512 iflag=fullblock oflag=direct status=none"
    for ((round = 1; round <= ROUNDS; round++)); do
        for how in "randwrite 4k" "write 1m"; do
            read -r pattern block <<<"$how"
            box 3 "drbdsetup status io | grep -q SyncTarget" || must box 3 "drbdadm invalidate io"
            speed "sync-$pattern" /dev/holdfast/io "$pattern" "$block"
            box 3 "drbdsetup status io | grep -q SyncTarget" || say "the sync ended before fio did"
            cp "$figures/$pattern-theirs" "$figures/sync-$pattern-theirs"
        done
    done
    demote 2 io
    remove_volume 2 io
fi

# Last, since emulated boxes are slow at everything with so many resources.
for ((round = 1; round <= ROUNDS; round++)); do
    wants many || wants boot || break
    say "many volumes, round $round of $ROUNDS"
    timed many make_ours $((made + 1)) $((made + MANY))
    healthy 900
    stop_daemons
    ! wants many || timed many-theirs make_by_hand $((made + 1)) $((made + MANY))
    if wants boot && [ $round = "$ROUNDS" ]; then
        take_down
        timed boot-theirs must box 2 "drbdadm up $ours"
        take_down
        timed boot must box 2 "systemctl start holdfast && holdfast wait --here --timeout 3000"
    fi
    start_daemons
    made=$((made + MANY))
done

echo
echo "| three boxes, DRBD $(box 1 cat /cluster/nodes/box1/drbd) | holdfast | by hand | ratio |"
echo "|---|---|---|---|"
row "a new volume, until both copies are up to date" create s 1000
row "$MANY at once; by hand one after the other" many s 1000
row "a box brings $(wc -w <<<"${ours:-}") copies up; \`drbdadm up\`" boot s 1000
row "the leader is cut off, until the next write; until \`drbdadm primary\`" leader s 1000
row "fio, random writes of 4 KiB; the bare LV" randwrite MiB/s 1024
row "the same during a sync" sync-randwrite MiB/s 1024
row "fio, writes of 1 MiB in a row; the bare LV" write MiB/s 1024
row "the same during a sync" sync-write MiB/s 1024
for number in 1 2 3; do
    echo "box$number: $(box $number "ls $V | wc -l") volumes, $(($(memory $number 'pidof holdfast') / 1024)) MiB of memory$(box $number "! grep -qx box$number /cluster/leader || echo ', leads'")"
done
# No other script could use these boxes.
must "$LAB" down
