# `tests/offsite/run PROGRAM bench`: holdfast's backups against restic over the whole device; after lib.sh.
# `bench_restore`: a restore against `restic restore`, from S3 with 80 ms added to each request; after s3.sh.
# The volume is a file of GIB GiB of random data, so the times exclude LVM's snapshot and thin_delta. It needs three times that space.
# shellcheck shell=bash disable=SC2016 # scripts are passed as text

# timed COMMAND...: prints milliseconds, and keeps the output in /said.
timed() {
    local begun
    sync -f /backup
    begun=$(date +%s%N)
    "$@" >/said || return
    echo $((($(date +%s%N) - begun) / 1000000))
}

# change COUNT BYTES SIZE: so many writes, spread over the volume and not aligned with segments.
change() {
    local write offset
    for ((write = 0; write < $1; write++)); do
        offset=$((write * ($3 / $1 / MIB) * MIB + RANDOM % 64 * 65536))
        scribble volumes/db/device $offset "$2"
        echo "$offset $2"
    done >/changes
}

# row NAME: one backup each way.
row() {
    local ours theirs
    theirs=$(timed env RESTIC_PASSWORD=plain restic -q -r /plain backup --force "$(readlink volumes/db/device)")
    ours=$(timed holdfast offsite run db)
    awk -v name="$1" -v ours="$ours" -v theirs="$theirs" \
        '/ read / { printf "| %s | %s | %s | %.1f s | %.1f s | %.3f |\n", name, $3, $8, ours / 1000, theirs / 1000, ours / theirs }' /said
}

bench() {
    local size=$((${GIB:=12} << 30))
    RANDOM=1
    for box in box1 box2; do echo "plug $box sdc 12T" >/near/control; done
    eventually '[ "$(grep -s claimed nodes/*/disks/sdc/state | wc -l)" = 2 ]'
    start $size keep=1
    RESTIC_PASSWORD=plain restic -q -r /plain init >/dev/null
    scribble volumes/db/device 0 $size
    echo "0 $size" >/changes
    echo "| $GIB GiB, $(restic version | cut -d ' ' -f 1,2) | read | added | holdfast | restic alone | ratio |"
    echo '|---|---|---|---|---|---|'
    row 'first backup, with its check'
    change $(((size / MIB + 800) / 1600)) $((16 * MIB)) $size
    row '1% changed in runs of 16 MiB'
    change 200 8192 $size
    row '200 scattered writes of 8 KiB'

    rmdir volumes/db
    volume db 10T
    for run in first incremental; do
        change 40 "$MIB" $((10 << 40))
        peak_memory "$run backup" holdfast offsite run --check db
    done
    peak_memory restore holdfast offsite restore db --as copy replicas=1
}

# peak_memory NAME COMMAND...: of that process alone.
peak_memory() {
    local now peak
    "${@:2}" >/said &
    while now=$(grep -s VmHWM /proc/$!/status); do peak=${now//[!0-9]/} && sleep 0.05; done
    wait $!
    echo "sparse 10 TiB, $1: $((peak / 1024)) MiB of memory"
}

# total_memory COMMAND...: prints the peak of all restics and that process together, in MiB.
total_memory() {
    local now peak=0
    "$@" >/said &
    while [ -e /proc/$! ]; do
        now=$(ps -o rss= -p $! -C restic | awk '{ sum += $1 } END { print sum + 0 }') || :
        ((now < peak)) || peak=$now
        sleep 0.1
    done
    wait $!
    echo $((peak / 1024))
}

# compare MEASURE NAME UNIT: one restore each way.
compare() {
    local ours theirs entry
    entry=$(holdfast offsite list db | awk 'END { print $5 }')
    theirs=$("$1" restic -q restore "$entry" --target /plain)
    rm -r /plain
    ours=$("$1" holdfast offsite restore db --as copy replicas=1)
    cmp volumes/copy/device volumes/db/device
    remove copy
    awk -v name="$2" -v unit="$3" -v ours="$ours" -v theirs="$theirs" \
        'BEGIN { printf "| %s | %d %s | %d %s | %.2f |\n", name, ours, unit, theirs, unit, ours / theirs }'
}

bench_restore() {
    local size=$((${GIB:=2} << 30))
    start_s3 $size keep=all read-all=never
    holdfast offsite setup --secrets /secrets >/dev/null
    scribble volumes/db/device 0 $size
    echo "0 $size" >/changes
    holdfast offsite run db >/dev/null
    # shellcheck disable=SC2046 # one word for each variable
    export $(cat /secrets) RESTIC_CACHE_DIR=/var/cache/holdfast/restic "RESTIC_REPOSITORY=$BUCKET/$(cat volumes/db/id)"

    fault slow 100 .
    echo "| $GIB GiB, $(restic version | cut -d ' ' -f 1,2) | holdfast | restic restore | ratio |"
    echo '|---|---|---|---|'
    compare timed time ms

    # Each tiny file is a blob in the index, as each MiB of a volume is.
    fault
    mkdir /tiny
    mount -t tmpfs -o nr_inodes=0 none /tiny
    python3 -c "for n in range(${BLOBS:=500000}): open(f'/tiny/{n}', 'w').write(str(n))"
    restic -q backup /tiny
    umount /tiny
    compare total_memory "memory, with $BLOBS more blobs" MiB
}
