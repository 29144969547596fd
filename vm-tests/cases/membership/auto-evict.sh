#!/bin/bash
# A box is away for longer than `heal-after`: its copy is made anew on another box, under the writer, and what it has goes when it is
# back. Then a box is emptied by `duty`.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

# has_copy BOX COUNT: so many LVs of the volume lie there.
has_copy() {
    until_box "${1#box}" 120 "[ \$(lvs --noheadings -o name -S lv_name=db.0 2>/dev/null | wc -l) = $2 ]"
}

make_volume 1 db "size=64M place=box1,box3"
must box 1 "echo auto >$V/db/place"
use 1 db
start_writer 1 db
must_fail box 1 "echo soon >/cluster/heal-after"
must box 1 "echo 20s >/cluster/heal-after"

say "box3 loses power, and does not come back"
must "$LAB" power-off box3
until_box 1 60 "grep '^box3: away.*recreated on other boxes' /cluster/health"
until_box 1 240 "grep -x ready $V/db/state && grep -x replica $V/db/on/box2/kind"
has_copy box2 1
writer_goes_on 1 db

say "it is back: its old copy goes, and nothing else changes"
must "$LAB" power-on box3
healthy 240
has_copy box3 0
has_copy box2 1
writer_goes_on 1 db
must box 1 "echo 1h >/cluster/heal-after"

say "box2 is emptied"
must box 3 "echo drain one-copy=yes >/cluster/nodes/box2/duty"
until_box 1 240 "grep -x drained /cluster/nodes/box2/state && grep -x ready $V/db/state"
has_copy box2 0
has_copy box3 1
must_fail box 1 "echo drain >/cluster/nodes/box3/duty"
must box 1 "echo active >/cluster/nodes/box2/duty"
ends_whole 1 3 db
whole_store 3
