#!/bin/bash
# Seeded rounds of load, two routine requests and one fault, in three boxes with a thin and a thick pool. See vm-tests/chaos/rounds.py.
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

must python3 -B "$chaos/rounds.py"
must "$LAB" down
