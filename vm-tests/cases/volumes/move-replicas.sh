#!/bin/bash
# Replicas move, go and come while the volume is written. What was on the only disk of a box is made anew on another box when that
# disk is pulled out.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

# lies_on BOX...: the volume is ready, its copies are there, and no LV of it stays anywhere else.
lies_on() {
    local number count
    until_box 1 240 "grep -x ready $V/db/state && ! grep -q dying /cluster/status &&
        [ \"\$(grep -lx replica $V/db/on/*/kind | cut -d / -f 6 | xargs)\" = \"$*\" ]"
    for number in 1 2 3; do
        [[ " $* " == *" box$number "* ]] && count=1 || count=0
        until_box "$number" 120 "[ \$(lvs --noheadings -o name -S lv_name=db.0 2>/dev/null | wc -l) = $count ]"
    done
    writer_goes_on 1 db
}

make_volume 1 db "size=64M place=box1,box2"
use 1 db
start_writer 1 db

say "a copy moves to another box"
if [ "$GENERATION" = 8 ]; then
    must box 1 "! mv $V/db/on/box2 $V/db/on/box3 && grep one-copy=yes $V/db/error && echo box3 one-copy=yes >$V/db/on/box2/move-to"
else
    must box 1 "mv $V/db/on/box2 $V/db/on/box3"
fi
lies_on box1 box3

say "one copy fewer, and one more"
must box 2 "echo replicas=1 place=box1 >$V/db/spec"
lies_on box1
must box 3 "echo replicas=2 place=auto >$V/db/spec"
must box 1 "holdfast wait db --synced --timeout 600"
on=$(box 1 "grep -lx replica $V/db/on/*/kind | cut -d / -f 6 | grep -v box1")
# shellcheck disable=SC2046 # one argument for each box
lies_on $(printf '%s\n' box1 "$on")

say "$on loses its only disk: the copy is made anew on the third box"
gone=/cluster/nodes/$on/disks/$(box "${on#box}" "basename \$(readlink -f /dev/disk/by-id/virtio-$on-d1)")
must "$LAB" pull-disk "$on" "$on-d1"
[ "$on" = box2 ] && other=box3 || other=box2
lies_on box1 "$other"

say "another disk takes its place"
must box 1 "echo none >$gone/pool"
must "$LAB" add-disk "$on" 4G
until_box 1 120 "[ \$(cat $(dirname "$gone")/*/state | grep -cx claimed) = 1 ]"
healthy 240
lies_on box1 "$other"
ends_whole 1 "${other#box}" db
