# For `bench/ganeti.sh`: holdfast does a volume's jobs in three boxes, and then another manager does them
# in the same boxes. Its figures have the names made, grown, moved, failed-over, leader and other, each with -theirs.
# shellcheck shell=bash
. "$(dirname "${BASH_SOURCE[0]}")/figures.sh"

# holdfast_first: its figures. Then it is stopped, and each box has a volume group `theirs` on another disk.
holdfast_first() {
    local round number
    must "$LAB" down
    need_cluster 3
    for ((round = 1; round <= ROUNDS; round++)); do
        say "holdfast, round $round of $ROUNDS"
        timed made make_volume 1 db "size=128M place=box2,box3"
        promote 2 db
        timed grown must box 1 "echo 192M >$V/db/size && holdfast wait db --synced --timeout 600"
        timed moved must box 1 "echo box1 one-copy=yes >$V/db/on/box3/move-to && holdfast wait db --synced --timeout 600"
        if [ "$GENERATION" = 8 ]; then
            timed failed-over must box 1 "echo secondary >$V/db/on/box2/role && holdfast wait db --primary --timeout 600"
            demote 1 db
        fi
        memory 1 'pidof holdfast' >>"$figures/leader"
        memory 2 'pidof holdfast' >>"$figures/other"
        remove_volume 1 db
    done
    together "systemctl stop holdfast" 1 2 3
    # Ganeti takes no smaller group.
    for number in 1 2 3; do must "$LAB" add-disk box$number 21G --serial THEIRS$number; done
    together "{ [ ! -e /etc/drbd.d/holdfast-meta.res ] || drbdadm down all; } &&
        udevadm settle && vgcreate -qq theirs /dev/disk/by-id/virtio-THEIRS?" 1 2 3
}

# table NAME: prints the ratios, and ends the boxes, which no other script could use.
table() {
    echo
    echo "| three boxes, DRBD $(box 1 cat /sys/module/drbd/version) | holdfast | $1 | ratio |"
    echo "|---|---|---|---|"
    row "a new volume of 128M, until both copies are up to date" made s 1000
    row "64M more" grown s 1000
    row "a copy moves to the third box" moved s 1000
    row "another box becomes Primary" failed-over s 1000
    row "memory on the box that leads" leader MiB 1024
    row "memory on another box" other MiB 1024
    must "$LAB" down
}
