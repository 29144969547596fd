# What the scripts of `make bench` share: figures by name, and the rows of their tables.
# shellcheck shell=bash

ROUNDS=${ROUNDS:-3}
figures=$(mktemp -d)
trap 'rm -r "$figures"' EXIT

# timed NAME COMMAND...: adds the milliseconds that it takes to the figures of that name.
timed() {
    local name=$1 begin
    shift
    begin=$(date +%s%3N)
    "$@"
    echo $(($(date +%s%3N) - begin)) | tee -a "$figures/$name" | sed "s/.*/$name: & ms/"
}

median() {
    sort -n "$figures/$1" | awk '{ all[NR] = $1 } END { print (all[int((NR + 1) / 2)] + all[int(NR / 2) + 1]) / 2 }'
}

# row WHAT NAME UNIT DIVISOR: a line of the table, if NAME and NAME-theirs were measured.
row() {
    [ -e "$figures/$2-theirs" ] || return 0
    awk -v what="$1" -v ours="$(median "$2")" -v theirs="$(median "$2-theirs")" -v unit="$3" -v by="$4" \
        'BEGIN { form = unit ? "%.1f " unit : "%d"
            printf "| %s | " form " | " form " | %s |\n", what, ours / by, theirs / by, theirs ? sprintf("%.2f", ours / theirs) : "" }'
}

# together COMMAND NUMBER...: runs it in these boxes at the same time.
together() {
    local command=$1 number pids=() pid
    shift
    for number; do
        box "$number" "$command" &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do wait "$pid" || fail "$command"; done
}

# memory N COMMAND: the KiB that those processes of box N take whose ids the command prints. Shared pages count in parts (PSS).
memory() {
    box "$1" "for pid in \$($2); do cat /proc/\$pid/smaps_rollup; done | awk '/^Pss:/ { sum += \$2 } END { print sum }'"
}
