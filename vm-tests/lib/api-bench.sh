# The measurements of `bench/linstor.sh`; after lib/common.sh. They need three boxes with DRBD 9, box1 as leader or controller, and a
# thin pool on box1 and box2.
# shellcheck shell=bash
. "$(dirname "${BASH_SOURCE[0]}")/figures.sh"

WARM_UP=${WARM_UP:-3}
MANY=${MANY:-20}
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
    job 1 delete_snapshot "$1"
    job 1 delete "$1-clone"
    job 1 delete "$1"
    "$clean_up"
}

# measure POOL: warms up and measures the product that $api, $program, $suffix and $clean_up describe.
measure() {
    local round prefix=bench$RANDOM
    job 1 create_group "$1"
    for ((round = 1; round <= WARM_UP; round++)); do life_cycle "$prefix-warm$round" -warm-up; done
    for ((round = 1; round <= ROUNDS; round++)); do life_cycle "$prefix-round$round" "$suffix"; done
    job 1 create_many "$prefix" "$MANY"
    job 1 delete_many "$prefix" "$MANY"
    "$clean_up"
}

# Removes the benchmark's volumes from holdfast's trash.
empty_trash() {
    must box 1 "rmdir /cluster/trash/bench*"
    until_box 1 600 "! grep -q dying /cluster/status"
}

# measure_holdfast POOL: holdfast-api must run on all boxes.
measure_holdfast() {
    local api=127.0.0.1:3370 program=holdfast suffix='' clean_up=empty_trash
    measure "$1"
}

# measure_linstor POOL
measure_linstor() {
    local api=10.77.0.1:3370 program=java suffix=-theirs clean_up=true
    measure "$1"
}

# api_table NAME: prints the medians and their ratios.
api_table() {
    echo
    echo "| three boxes, thin pools, DRBD $(box 1 cat /sys/module/drbd/version) | holdfast | $1 | ratio |"
    echo "|---|---|---|---|"
    row "create, 64M with two copies" create s 1000
    row "attach on the box without a copy" attach s 1000
    row "snapshot" snapshot s 1000
    row "clone" clone s 1000
    row "resize to 128M" resize s 1000
    row "delete" delete s 1000
    row "$MANY creates at once" create_many s 1000
    row "memory on the leader" leader MiB 1024
    row "memory on another box" other MiB 1024
}
