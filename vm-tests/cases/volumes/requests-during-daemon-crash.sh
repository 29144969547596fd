#!/bin/bash
# A part of the matrix: a volume is moved, one removed, and one had back while box3's daemon is killed. All of it: vm-tests/matrix.
# deadline: 900
FAULTS="daemon killed" VERBS="move remove restore" exec bash "$(dirname "$0")/../../long/fault-matrix.sh"
