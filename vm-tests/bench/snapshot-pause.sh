#!/bin/bash
# The slowest request of a deep mixed queue during a snapshot, beside the time of `lvcreate -s` alone in the same box under the same load.
# It prints a table of medians, and fails only if something does not work. ROUNDS says how often.
# deadline: 3600
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/figures.sh"
. "$(dirname "$0")/../lib/thin.sh"
. "$(dirname "$0")/../lib/raw.sh"

thin_cluster
for name in db log; do
    make_volume 1 $name "size=64M place=box2,box3"
    prepare_raw 2 $name
done

# pause NAME SNAPSHOTS: adds the milliseconds of the slowest request during a snapshot in that directory to the figures of that name.
pause() {
    start_load 2 db mixed
    must box 1 "mkdir $2/one && holdfast wait $2/one --timeout 600"
    stop_load 2 db
    echo "$LONGEST_MS" | tee -a "$figures/$1" | sed "s/.*/$1: & ms/"

    must box 1 "rmdir $2/one"
    until_box 2 120 "! lvs --noheadings -o lv_name | grep +"
}

# The daemon is paused, so that it does not answer the new LV with commands of its own.
by_hand() {
    start_load 2 db mixed
    box 2 "daemon=\$(systemctl show -P MainPID holdfast); kill -STOP \$daemon; begin=\$(date +%s%3N)
        lvcreate -qq -s -n one holdfast-main/db.0 >/dev/null 2>&1; code=\$?
        echo \$((\$(date +%s%3N) - begin)); kill -CONT \$daemon; exit \$code" >>"$figures/volume-theirs" || fail "lvcreate -s"
    say "lvcreate -s: $(tail -n 1 "$figures/volume-theirs") ms"
    stop_load 2 db
    must box 2 "lvremove -qq -y holdfast-main/one"
    healthy 120
}

for ((round = 1; round <= ROUNDS; round++)); do
    pause volume $V/db/snapshots
    pause group /cluster/groups/default/snapshots
    by_hand
done

cp "$figures/volume-theirs" "$figures/group-theirs"
echo "| DRBD $GENERATION | slowest request | lvcreate -s | ratio |"
echo "|---|---|---|---|"
row "a volume" volume s 1000
row "a group of two" group s 1000
must "$LAB" down
