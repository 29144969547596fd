#!/bin/bash
# The memory of an idle leader with one volume, beside that of the release build that BEFORE names. The event log is nearly empty at first,
# and then full.
# deadline: 900
. "$(dirname "$0")/../lib/common.sh"
[ -n "${BEFORE:-}" ] || skip "there is nothing to compare with (BEFORE=BINARY)"
must "$LAB" down
must "$LAB" up 1
GENERATION=$(generation)
make_volume 1 db "size=8M replicas=1"
must box 1 "cp /usr/local/sbin/holdfast /root/now && cat >/root/before" <"$BEFORE"

# measure NAME BINARY: prints the sums for all of the daemon's processes.
measure() {
    must box 1 "systemctl stop holdfast && install /root/$2 /usr/local/sbin/holdfast && systemctl start holdfast"
    healthy 60
    box 1 'sleep 20; cat /cluster/{status*,metrics,events} >/dev/null 2>&1; sleep 2; for pid in $(pgrep -x holdfast); do cat /proc/$pid/smaps_rollup; done' |
        awk -v name="$1" '{ kib[$1] += $2 } END { printf "| %s | %.1f | %.1f |\n", name, kib["Pss:"] / 1024, kib["Pss_Anon:"] / 1024 }'
}

printf '| MiB | PSS | without the program |\n|---|---|---|\n'
measure before before
measure now now
for event in "request name" "state nodes/box1" "state volumes/db"; do
    seq -f "2026-01-01T00:00:00Z box1 - $event %050g" 3000
done | nl -w 1 -s ' ' | must box 1 "systemctl stop holdfast && cat >/var/lib/holdfast/events"
measure "with a full event log" now
must "$LAB" down
