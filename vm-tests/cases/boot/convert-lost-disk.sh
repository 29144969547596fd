#!/bin/bash
# `holdfast convert --lost`: one of a pool's two disks dies during the conversion, and a surviving LV still has to grow. The box
# finishes, keeps what is on the other disk, and gets its lost copy back on DRBD 9. PARTS selects among `thick` and `thin`.
# deadline: 2400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
. "$(dirname "$0")/../../lib/convert.sh"
need_both_generations
LOST="--lost /dev/holdfast-main/db.0"

# add_disk N SERIAL: pool main of box N gets a small disk.
add_disk() {
    local size=/cluster/nodes/box$1/pools/main/size before
    before=$(box 1 cat "$size")
    must "$LAB" add-disk "box$1" 256M --serial "$2"
    until_box "$1" 60 "echo main >/cluster/nodes/box$1/disks/\$(basename \$(readlink /dev/disk/by-id/virtio-$2))/pool"
    until_box 1 60 "grep -vxF '$before' $size"
}

# write_letter N VOLUME: its name, at the start of its device.
write_letter() {
    promote "$1" "$2"
    must box "$1" "echo $2 | dd of=$V/$2/device conv=fsync status=none"
    demote "$1" "$2"
}

# has_letter N VOLUME: in the LV on box N.
has_letter() {
    must box "$1" "dd if=/dev/holdfast-main/$2.0 bs=4K count=1 iflag=direct status=none | grep -aqx $2"
}

# stop_and_survey N...
stop_and_survey() {
    local n
    healthy 120
    for n; do must box "$n" "systemctl disable --now -q holdfast"; done
    for n; do must box "$n" "drbdadm down all"; done
    for n; do must box "$n" "holdfast convert"; done
}

# refuses N TEXT: without --lost, box N says this and removes nothing.
refuses() {
    local said
    said=$(must_fail box "$1" "holdfast convert --yes")
    [[ $said == *"$2"* ]] || fail "it does not say '$2': $said"
    must box "$1" "lvs holdfast-main/db.0 2>/dev/null"
}

# finishes N: with --lost, and the group is whole again.
finishes() {
    must box "$1" "holdfast convert --yes $LOST"
    expect_eq "the number of missing disks" "$(box "$1" vgs --noheadings -o vg_missing_pv_count holdfast-main | xargs)" 0
}

# start_on_9 N...
start_on_9() {
    local n
    for n; do load_9 "$n"; done
    for n; do must box "$n" "systemctl enable --now -q holdfast"; done
    GENERATION=9
    until_box 1 120 "grep -x 'box.' /cluster/leader"
}

thick() {
    local size
    say "on box2, kept lies on the first disk, and db on both"
    # From 19G on, the new metadata needs a larger LV. The store and kept leave about 100M.
    must "$LAB" up 2 --disk-size 20736M
    GENERATION=8
    whole_store 2
    make_volume 1 kept "size=20G place=box2"
    add_disk 2 dying
    make_volume 1 db "size=256M place=box1,box2"
    write_letter 2 kept
    write_letter 1 db
    stop_and_survey 2 1
    box 2 "tar -C /root -c holdfast-convert" | must box 1 "tar -C /root -xm"
    box 1 "tar -C /root -c holdfast-convert" | must box 2 "tar -C /root -xm"
    must box 1 "holdfast convert --yes"

    say "box2 is interrupted after its first LV, and the second disk dies"
    size=$(box 2 "blockdev --getsize64 /dev/holdfast-main/kept.0")
    must box 2 "mkfifo /run/said; holdfast convert --yes >/run/said 2>&1 & read -r line </run/said; kill -KILL \$!; [[ \$line = *converted ]]"
    must "$LAB" pull-disk box2 dying
    until_box 2 30 "[ ! -e /dev/disk/by-id/virtio-dying ]"
    expect_eq "the size of kept's LV" "$(box 2 "blockdev --getsize64 /dev/holdfast-main/kept.0")" "$size"
    refuses 2 "for good: holdfast convert --yes $LOST"
    finishes 2

    say "the daemon recreates db on a new disk"
    start_on_9 1 2
    until_box 1 120 "disk=\$(grep -lx missing /cluster/nodes/box2/disks/*/state) && echo none >\${disk%state}pool"
    add_disk 2 spare
    until_box 1 300 "grep -x UpToDate $V/db/on/box2/disk"
    must box 1 "holdfast wait --timeout 300 --synced db kept"
    has_letter 2 db
    must box 2 "head -c 4K $V/kept/device | grep -aqx kept"
    whole_store 2
    until_box 1 120 "! grep -v -e 'cached copy' -e ^advice: -e '^ok$' /cluster/health"
}

thin() {
    say "a thin pool with a snapshot lies on both disks, and one dies after the dry run"
    must "$LAB" up 1 --thin --disk-size 256M
    GENERATION=8
    must box 1 "echo 60s >/cluster/snapshot-pause && echo 1 >/cluster/groups/default/replicas"
    add_disk 1 dying
    make_volume 1 db size=200M
    must box 1 "mkdir $V/db/snapshots/s && holdfast wait --timeout 300 db@s"
    stop_and_survey 1
    must "$LAB" pull-disk box1 dying
    until_box 1 30 "[ ! -e /dev/disk/by-id/virtio-dying ]"
    refuses 1 "NO OTHER BOX HAS A COPY of /dev/holdfast-main/db.0"
    must box 1 "[ ! -e /etc/drbd.d/holdfast-conversion.json ]"
    finishes 1

    say "the cluster store has survived, and the lost volume does not come back empty"
    start_on_9 1
    add_disk 1 spare
    make_volume 1 new size=8M
    until_state 1 db stopped 60
}

for part in ${PARTS:-thick thin}; do
    must "$LAB" down
    "$part"
done
must "$LAB" down
