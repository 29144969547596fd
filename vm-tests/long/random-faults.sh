#!/bin/bash
# Seeded rounds of load, two routine requests and one fault, in three boxes with one disk each. See vm-tests/chaos/rounds.py.
# After each, the cluster becomes healthy without a command, and every backing LV has every acknowledged block.
# ROUNDS (100), SEED (random), FROM (the first round, 1) and FAULTS (all kinds) select them.
# deadline: 28800
. "$(dirname "$0")/../lib/common.sh"
chaos=$(dirname "$LAB")/chaos
export ROUNDS=${ROUNDS:-100} SEED=${SEED:-$RANDOM} FROM=${FROM:-1} GENERATION PATIENCE
[[ "$ROUNDS $SEED $FROM" =~ ^[0-9]+\ [0-9]+\ [0-9]+$ ]] || fail "ROUNDS '$ROUNDS', SEED '$SEED' and FROM '$FROM' must be numbers"

must "$LAB" down
must "$LAB" up 3 --thin
GENERATION=$(generation)
whole_store 3
# An emulated box takes seconds for each program.
must box 1 "echo 60s >/cluster/snapshot-pause"

for number in 1 2 3; do
    must box $number 'cat >/var/tmp/blocks.py' <"$chaos/blocks.py"
    must box $number 'cat >/etc/systemd/system/chaos.service && systemctl daemon-reload && sync' <<'END'
[Service]
ExecStart=sleep infinity
RuntimeDirectory=chaos
END
done
must box 1 "cd $V && mkdir busy idle files web && for name in busy idle; do echo 12M >\$name/size; done &&
    for name in files web; do echo size=24M filesystem=ext4 >\$name/spec; done"
must box 1 "for name in busy idle files web; do holdfast wait --synced --timeout 600 \$name || exit 1; done"
for name in files web; do
    number=$(box 1 "grep -lx replica $V/$name/on/*/kind | sed -n '1s,.*/box\(.\)/kind,\1,p'")
    mount_on "$number" $name
    must box "$number" "truncate -s 12M /mnt/$name/blocks"
    unmount "$number" $name
done
must box 1 "echo mount=/srv/web units=chaos.service >$V/web/serve && holdfast wait --timeout 300 web"
healthy 120

must python3 -B "$chaos/rounds.py"
must "$LAB" down
