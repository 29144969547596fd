# The measurements of `bench/linstor.sh`; after lib/common.sh. They need three boxes with DRBD 9, box1 as leader or controller, and a
# thin pool on box1 and box2.
# shellcheck shell=bash
. "$(dirname "${BASH_SOURCE[0]}")/figures.sh"

WARM_UP=${WARM_UP:-3}
MANY=${MANY:-20}
IDLE=${IDLE:-50}
SNAPSHOTS=${SNAPSHOTS:-500}
api_client=$(realpath "$(dirname "${BASH_SOURCE[0]}")/timed_request.py")

# job N JOB ARGUMENT...: box N runs a job of timed_request.py against $api, and adds its time to the figures JOB$suffix.
job() {
    local milliseconds
    milliseconds=$(box "$1" "python3 - $api ${*:2}" <"$api_client") || fail "${*:2} on box$1"
    echo "$milliseconds" >>"$figures/$2$suffix"
    echo "$2$suffix: $milliseconds ms"
}

# life_cycle NAME SUFFIX: each job once, on a new volume.
life_cycle() {
    local suffix=$2
    job 1 create "$1"
    memory 1 "pidof $program" >>"$figures/leader$suffix"
    memory 2 "pidof $program" >>"$figures/other$suffix"
    job 3 attach "$1"
    job 1 snapshot "$1"
    job 1 clone "$1" "$1-clone"
    job 1 resize "$1"
    job 1 resize_far "$1"
    job 1 delete_snapshot "$1"
    job 1 pause "$1"
    job 1 delete_snapshot "$1"
    job 1 delete "$1-clone"
    job 1 delete "$1"
    "$clean_up"
}

# idle_cpu SUFFIX: the milliseconds of CPU that the product's $units and their children take in a minute, on all boxes.
idle_cpu() {
    local used="cd /sys/fs/cgroup/system.slice; used() { awk '/^usage_usec/ { sum += \$2 } END { printf \"%d\", sum / 1000 }' $units/cpu.stat; }"
    together "$used; sleep 30; before=\$(used); sleep 120; echo \$(((\$(used) - before) / 2))" 1 2 3 >"$figures/boxes"
    awk '{ sum += $1 } END { print sum }' "$figures/boxes" | tee "$figures/idle$1" | sed "s/.*/idle$1: & ms/"
}

# crowd VG/POOL: adds SNAPSHOTS plain snapshots to that thin pool on box1 and box2.
crowd() {
    local quietly="-qq --noudevsync --config backup/archive=0 --autobackup n" group=${1%/*}
    together "lvcreate $quietly -an -V 4M -T $1 -n plain &&
        seq -f 'lvcreate $quietly -s -n plain%.0f $group/plain' $SNAPSHOTS | lvm >/dev/null 2>&1;
        [ \$(lvs --noheadings -S origin=plain $group | wc -l) = $SNAPSHOTS ]" 1 2
}

# measure POOL VG/POOL: warms up and measures the product that $api, $program, $units, $suffix and $clean_up describe.
measure() {
    local round count prefix=bench$RANDOM
    job 1 create_group "$1"
    for ((round = 1; round <= WARM_UP; round++)); do life_cycle "$prefix-warm$round" -warm-up; done
    for ((round = 1; round <= ROUNDS; round++)); do life_cycle "$prefix-round$round" "$suffix"; done

    job 1 create_many "$prefix" "$MANY"
    for ((count = MANY; count < IDLE; count += 5)); do
        suffix=-filler job 1 create_many "$prefix-$count" $((IDLE - count < 5 ? IDLE - count : 5))
    done
    idle_cpu "$suffix"

    crowd "$2"
    idle_cpu "-crowded$suffix"
    for ((round = 1; round <= ROUNDS; round++)); do life_cycle "$prefix-crowded$round" "-crowded$suffix"; done
}

# Removes the benchmark's volumes from holdfast's trash.
empty_trash() {
    must box 1 "rmdir /cluster/trash/bench*"
    until_box 1 600 "! grep -q dying /cluster/status"
}

# measure_holdfast POOL: holdfast-api must run on all boxes.
measure_holdfast() {
    local api=127.0.0.1:3370 program=holdfast units='holdfast*.service' suffix='' clean_up=empty_trash
    measure "$1" "holdfast-$1/holdfast-thin"
}

# measure_linstor POOL VG/POOL
measure_linstor() {
    local api=10.77.0.1:3370 program=java units='linstor-*.service' suffix=-theirs clean_up=true
    measure "$1" "$2"
}

# calls SUFFIX: the rows of one series.
calls() {
    local call
    row "create, 64M with two copies" "create$1" s 1000
    row "attach on the box without a copy" "attach$1" s 1000
    row "snapshot" "snapshot$1" s 1000
    row "clone" "clone$1" s 1000
    row "resize to 128M" "resize$1" s 1000
    for call in create attach snapshot clone resize; do echo "$(median "$call$1") $(median "$call$1-theirs")"; done |
        awk '{ sum += log($1 / $2) } END { printf "| geometric mean of these | | | %.2f |\n", exp(sum / NR) }'
    row "resize to 2G, beyond the headroom" "resize_far$1" s 1000
    row "delete" "delete$1" s 1000
    row "longest write during a snapshot" "pause$1" s 1000
    row "CPU of an idle minute with $IDLE volumes" "idle$1" s 1000
}

# api_table NAME: prints the medians and their ratios.
api_table() {
    echo
    echo "| three boxes, thin pools, DRBD $(box 1 cat /sys/module/drbd/version) | holdfast | $1 | ratio |"
    echo "|---|---|---|---|"
    calls ""
    row "$MANY creates at once" create_many s 1000
    row "memory on the leader" leader MiB 1024
    row "memory on another box" other MiB 1024
    echo "| **with $IDLE volumes and $SNAPSHOTS snapshots in the pool** | | | |"
    calls -crowded
}
