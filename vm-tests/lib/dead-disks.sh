# Helpers for disks that die, and are replaced as docs/recovery.md says; after lib/common.sh.
# shellcheck shell=bash

# disk_dies N SERIAL HOW: `pull-disk` makes it vanish, and `break-disk` leaves it plugged in. Sets DEAD to its name in `health`.
disk_dies() {
    local name="grep -oP '^nodes/box$1/disks/\K\w+(?= \($2,)' /cluster/health"
    must "$LAB" "$3" "box$1" "$2"
    until_box "$1" 90 "$name"
    DEAD=$(box "$1" "$name")
}

# release_disk N: the manual's command, for the dead disk.
release_disk() {
    until_box "$1" 60 "grep 'echo none > nodes/box$1/disks/$DEAD/pool' /cluster/health"
    block "$1" recovery#a-disk-dies/1 "box2/disks/sdb=box$1/disks/$DEAD"
}

# plug_blank N SERIAL: until box N has seen it.
plug_blank() {
    must "$LAB" add-disk "box$1" 1G --serial "$2"
    until_box "$1" 60 "grep -x $2 /cluster/nodes/box$1/disks/*/serial"
}

# has_healed N VOLUME: box N has a current copy again, and nothing else is wrong.
has_healed() {
    until_box "$1" 180 "grep -x UpToDate $V/$2/on/box$1/disk && grep -x ready $V/$2/state && grep -x ok /cluster/health"
}

# stores_numbers N VOLUME COUNT: the file system on box N's own LV has that many numbers. DRBD could read them from the peer.
stores_numbers() {
    must box "$1" "device=\$(readlink $V/$2/device) && lv=\$(drbdadm sh-ll-dev minor-\${device#/dev/drbd}) &&
        dd if=\$lv of=/run/image bs=1M count=\$(tr -d M <$V/$2/size) iflag=direct status=none &&
        debugfs -R 'cat numbers' /run/image | head -n $3 | cmp - <(seq $3) && rm /run/image"
    say "the new disk of box$1 has all $3 acknowledged numbers"
}
