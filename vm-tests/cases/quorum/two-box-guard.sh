#!/bin/bash
# Of two boxes, a copy that may be stale stays closed: in a partition, after a reboot, and after a failover. One command opens it
# without a leader, and so does a clean shutdown of the other box.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 2

# is_closed N: neither holdfast nor the kernel lets box N use db.
is_closed() {
    until_box "$1" 90 "grep 'copy on box$1 may be stale' $V/db/state && grep -x db /cluster/debug/closed"
    must_fail box "$1" "holdfast wait --here db --timeout 2"
    must_fail box "$1" "drbdadm primary db"
    must_fail box "$1" "dd if=/dev/zero of=$V/db/device count=1 conv=nocreat,fsync status=none"
}

# shut_down N
shut_down() {
    must box "$1" "systemctl --no-block --job-mode=replace-irreversibly start poweroff.target"
    eventually 120 sh -c "'$LAB' status | grep '^box$1 *off'"
}

boot_and_mount() {
    must "$LAB" power-on box1
    until_box 1 120 "grep -x box1 /cluster/leader"
    must box 1 "holdfast wait --primary db --timeout 120"
    mount_on 1 db
}

make_volume 1 db "size=1G"
promote 1 db
must box 1 "mkfs.ext4 -q -E nodiscard $V/db/device"
mount_on 1 db
start_writer 1 db

say "in a partition the Primary continues, and the other copy is closed, also after a power cut"
must "$LAB" cut box1 box2
is_closed 2
until_box 1 30 "drbdadm dstate db | grep -x UpToDate/Outdated"
writer_goes_on 1 db
must "$LAB" power-off box2
must "$LAB" power-on box2
is_closed 2
must "$LAB" mend
healthy 240

say "the leader's box dies, and one command opens the other copy"
must_fail box 2 "holdfast continue-without box1 --yes"
writer_goes_on 1 db
count=$(acked 1 db)
must "$LAB" power-off box1
until_box 2 90 "grep -x -- - /cluster/leader && ! drbdadm cstate db | grep -x Connected"
is_closed 2
must box 2 "holdfast continue-without box1 --yes"
[ "$GENERATION" = 9 ] || must box 2 "drbdadm primary db"
must box 2 "mkdir -p /mnt/db && mount $V/db/device /mnt/db && echo newest >/mnt/db/letter && sync"
has_numbers 2 db "$count"

say "the old Primary boots alone and stays closed; later it gets only the changed blocks"
must "$LAB" cut box1 box2
must "$LAB" power-on box1
until_box 1 120 "grep -x box1 /cluster/leader"
is_closed 1
must "$LAB" mend
until_box 1 120 "grep -x box2 $V/db/used-by"
[ "$GENERATION" = 9 ] || must box 1 "echo secondary >$V/db/on/box1/role && echo primary >$V/db/on/box2/role"
healthy 240
received_kib=$(box 1 "drbdsetup status db --statistics | grep -o 'received:[0-9]*' | cut -d : -f 2")
say "box1 received $received_kib KiB"
[ "$received_kib" -lt $((256 << 10)) ] || fail "that is most of a full resync"
unmount 2 db

say "a clean shutdown leaves the other copy usable, also after its own reboot"
shut_down 2
until_box 1 30 "drbdadm dstate db | grep -x UpToDate/Outdated && drbdadm role db | grep ^Secondary"
shut_down 1
boot_and_mount
must box 1 "grep -x newest /mnt/db/letter"
unmount 1 db
must "$LAB" power-on box2
healthy 240

say "so does a reboot of the only box that has a disk"
must "$LAB" pull-disk box2 box2-d1
until_box 1 120 "drbdadm dstate db | grep -x UpToDate/Diskless"
shut_down 1
boot_and_mount
unmount 1 db
must "$LAB" add-disk box2 4G --serial box2-d1
healthy 400

say "with external fencing, a lone copy opens"
must box 1 "echo external >/cluster/fencing"
for number in 1 2; do until_box $number 60 "! drbdsetup show db | grep resource-only"; done
must "$LAB" power-off box2
until_box 1 90 "! drbdadm cstate db | grep -x Connected"
mount_on 1 db
must "$LAB" down
