#!/bin/bash
# A disk is pulled out from under a volume that is written there: nobody gets an error. Back in time, in another slot, it goes on where
# it was; without it its copies are made anew on another disk, and until then the group takes none that is new; when it comes back after
# that, it is room again.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

# The serials of the disks that an LV of box2 lies on.
disk_of_lv() {
    box 2 "for disk in /dev/disk/by-id/virtio-*; do
            ! lvs --noheadings -o devices holdfast-main/$1 | grep -q \"\$(readlink -f \$disk)(\" || echo \${disk##*/virtio-}
        done"
}

# pull SERIAL: and DRBD has lost the copy on it.
pull() {
    must "$LAB" pull-disk box2 "$1"
    until_box 2 60 "grep -x Diskless $V/db/on/box2/disk"
    writer_goes_on 2 db
}

whole_again() {
    until_box 2 240 "grep -x UpToDate $V/db/on/box2/disk"
    must box 1 "holdfast wait db --synced --timeout 600"
    writer_goes_on 2 db
}

more=$("$LAB" add-disk box2 4G)
until_box 2 60 "disk=\$(basename \$(readlink -f /dev/disk/by-id/virtio-$more)); echo main >/cluster/nodes/box2/disks/\$disk/pool"
until_box 2 60 "[ \$(vgs --noheadings -o pv_count holdfast-main) = 2 ]"
make_volume 1 db "size=64M place=box2,box3"
serial=$(disk_of_lv db.0)

say "$serial is pulled out and put back while no request notices"
must "$LAB" pull-disk box2 "$serial"
must "$LAB" add-disk box2 4G --serial "$serial"
until_box 2 60 "dd if=/dev/holdfast-main/db.0 of=/dev/null bs=4k count=1 iflag=direct"
healthy 240
use 2 db
start_writer 2 db

say "$serial is pulled out while it is written, and put into another slot soon"
pull "$serial"
must "$LAB" add-disk box2 16M # takes the slot that is free
must "$LAB" add-disk box2 4G --serial "$serial"
whole_again
expect_eq "the disk that db is on" "$(disk_of_lv db.0)" "$serial"
healthy 240

say "$serial is pulled out and does not come back: what was on it is made anew on another disk"
pull "$serial"
blank=$("$LAB" add-disk box2 4G)
until_box 2 60 "grep 'the pool is missing' /cluster/nodes/box2/disks/\$(basename \$(readlink -f /dev/disk/by-id/virtio-$blank))/reason"
until_box 1 60 "grep 'box2: pool main misses 1 of its disks' /cluster/health"
whole_again
[ "$(disk_of_lv db.0)" != "$serial" ] || fail "db is still on $serial"
until_box 2 60 "[ \"\$(vgs --noheadings -o vg_missing_pv_count,pv_count holdfast-main | xargs)\" = '0 2' ]"
must box 2 "mkdir $V/new && echo size=64M place=box1,box2 >$V/new/spec && holdfast wait new --synced --timeout 600"

say "the new copy and the box that only votes are a majority: the other copy's box may lose power"
must "$LAB" power-off box3
writer_goes_on 2 db
must "$LAB" power-on box3
must box 1 "holdfast wait db --synced --timeout 600"

say "it comes back, with what nobody needs any more: it is room again"
must "$LAB" add-disk box2 4G --serial "$serial"
until_box 2 120 "[ \$(vgs --noheadings -o pv_count holdfast-main) = 3 ]"
healthy 240
remove_volume 1 new
ends_whole 2 3 db
