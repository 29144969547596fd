# Raw I/O by fio on a volume of 64M, and snapshots under it; after lib/common.sh and lib/thin.sh.
# shellcheck shell=bash

# Each job has its own 4M. Writers verify what they wrote. A reader that verifies would end after one pass, so stop_load checks its area.
WRITES='--rw=randwrite --offset=0 --verify=crc32c --verify_backlog=64'
READS='--rw=randread --offset=4M'
declare -A LOADS=(
    [writer]="--name=writer $WRITES"
    [reader]="--name=reader $READS"
    [both]="--name=writer $WRITES --name=reader $READS"
    [mixed]="--name=writer $WRITES --iodepth=32 --fsync=8 --name=reader $READS --iodepth=32
        --name=discards --rw=randtrimwrite --offset=8M --bs=64k --thinktime=20ms"
)
# The block of 4K that mark writes, behind the jobs' areas.
MARK_BLOCK=$((12 * 256))
FIO_OPTIONS='--thread --direct=1 --ioengine=libaio --size=4M --verify_fatal=1 --verify_state_save=0 --minimal --group_reporting'

# prepare_raw N VOLUME: box N may use it, and it has the reader's data. TARGET, if set, is a file to use instead of the device.
prepare_raw() {
    install_fio "$1"
    promote "$1" "$2"
    must box "$1" "$FIO $FIO_OPTIONS --filename=${TARGET:-/dev/holdfast/$2} --name=reader $READS --rw=write --iodepth=8 --verify=crc32c --do_verify=0 >/dev/null"
}

# start_load N VOLUME LOAD: runs one of LOADS until stop_load. At normal priority it would starve an emulated box.
start_load() {
    must box "$1" "setsid nice -n 15 $FIO $FIO_OPTIONS --filename=${TARGET:-/dev/holdfast/$2} --time_based --runtime=2h ${LOADS[$3]//$'\n'/} >/run/$2.fio 2>&1 &
        echo \$! >/run/$2.fio.pid"
    load_continues "$1" "$2"
}

# sysfs VOLUME: its device's directory, as a word for a command in a box. It needs no daemon.
sysfs() {
    echo "/sys/block/\$(basename \$(realpath /dev/holdfast/$1))"
}

# load_continues N VOLUME: within a bound, a hundred more requests are made.
load_continues() {
    local before
    before=$(box "$1" "awk '{ print \$1 + \$5 }' $(sysfs "$2")/stat") || fail "$2 has no statistics on box$1"
    until_box "$1" 120 "cat /run/$2.fio; awk '{ exit \$1 + \$5 < $before + 100 }' $(sysfs "$2")/stat"
}

# stop_load N VOLUME: fio still runs, and ends without an error or an outstanding request. Sets LONGEST_MS, the time of its slowest request.
stop_load() {
    local result
    load_continues "$1" "$2"
    must box "$1" "kill -INT \$(cat /run/$2.fio.pid)"
    until_box "$1" 60 "[ ! -e /proc/\$(cat /run/$2.fio.pid) ]"

    # fio(1), terse output, version 3: the error, and the longest total latency of reads and of writes.
    result=$(box "$1" "grep '^3;' /run/$2.fio") || fail "fio has no result: $(box "$1" "cat /run/$2.fio")"
    expect_eq "fio's error" "$(cut -d ';' -f 5 <<<"$result")" 0
    # shellcheck disable=SC2034 # for the caller
    LONGEST_MS=$(awk -F ';' '{ print int(($39 > $80 ? $39 : $80) / 1000) }' <<<"$result")
    until_box "$1" 10 "cat $(sysfs "$2")/inflight; ! grep -q '[1-9]' $(sysfs "$2")/inflight"
    must box "$1" "$FIO $FIO_OPTIONS --filename=${TARGET:-/dev/holdfast/$2} --name=reader $READS --rw=read --iodepth=8 --verify=crc32c >/dev/null"
}

# mark N VOLUME WORD: an acknowledged write.
mark() {
    must box "$1" "echo $3 | dd of=/dev/holdfast/$2 bs=4k seek=$MARK_BLOCK conv=sync oflag=direct status=none"
}

# mark_in N DEVICE: the word of the last mark that it has.
mark_in() {
    box "$1" "dd if=$2 bs=4k skip=$MARK_BLOCK count=1 iflag=direct status=none | head -n 1"
}

# marked_snapshot N VOLUME SNAPSHOT: box N marks it and takes the snapshot. Each copy has the mark; those called identical are.
# Sets IDENTICAL to 1 or 0. THEN, if set, runs on box N as soon as it is taken.
marked_snapshot() {
    local dir=$V/$2/snapshots/$3 found boxes on sums=()
    mark "$1" "$2" "$3"
    found=$(box "$1" "mkdir $dir && holdfast wait $2@$3 --timeout 600 && ${THEN:-true} && echo \$(<$dir/identical) \$(<$dir/on)") || fail "snapshot $3"
    read -r IDENTICAL boxes <<<"$found"

    for on in $boxes; do
        expect_eq "the mark in $3 on $on" "$(mark_in "${on#box}" "$dir/device")" "$3"
        [ "$IDENTICAL" = 0 ] || sums+=("$(box "${on#box}" "dd if=$dir/device bs=1M count=13 iflag=direct status=none | cksum")")
    done
    [ "$(printf '%s\n' "${sums[@]}" | sort -u | wc -l)" = 1 ] || fail "the copies of $3 are called identical, and have ${sums[*]}"
    [ "$GENERATION" = 8 ] || expect_eq "whether $3 is identical on DRBD 9" "$IDENTICAL" 1
}

# copies_are_identical VOLUME N M: by its LVs on these boxes.
copies_are_identical() {
    local first sum="set -o pipefail; device=\$(readlink $V/$1/device)
        dd if=\$(drbdadm sh-ll-dev minor-\${device#/dev/drbd}) bs=1M count=64 iflag=direct status=none | cksum"
    first=$(box "$2" "$sum") || fail "the copy of $1 on box$2 cannot be read"
    expect_eq "the copy of $1 on box$3" "$(box "$3" "$sum")" "$first"
}

# thin_cluster: three fresh boxes whose pool main is thin.
thin_cluster() {
    must "$LAB" down
    must "$LAB" up 3 --thin
    GENERATION=$(generation)
    whole_store 3
    # An emulated box takes seconds for each program.
    must box 1 "echo 60s >/cluster/snapshot-pause"
}
