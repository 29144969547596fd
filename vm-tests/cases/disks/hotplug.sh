#!/bin/bash
# Blank disks are plugged into boxes that run: some seconds later all of them are in the pool, without a command. One that is not blank
# is left alone until somebody names it by its serial; one that was handed back, or that a udev rule keeps out, stays out.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

# The directory of a disk in the tree: disk_at N SERIAL.
disk_at() {
    local name
    name=$(box "$1" "udevadm settle; basename \$(readlink -f /dev/disk/by-id/virtio-$2)")
    echo "/cluster/nodes/box$1/disks/$name"
}

# claimed COUNT: so many disks are in pools, in all boxes together. Asked of one file: a slow box has enough to do.
claimed() {
    until_box 1 90 "grep -o '[0-9]* in pools' /cluster/status | awk '{ sum += \$1 } END { exit sum != $1 }'"
}

# claims_later_disk N: box N claims a new blank disk, so it has had time to claim any earlier one.
claims_later_disk() {
    must "$LAB" add-disk "box$1" 512M --serial "witness$1"
    until_box "$1" 60 "[ -e /dev/disk/by-id/virtio-witness$1 ]"
    until_box 1 90 "grep -x claimed $(disk_at "$1" "witness$1")/state"
}

expect_eq "the policy" "$(box 1 cat /cluster/pools/main/claim)" blank
before=$(box 1 "grep -lx claimed /cluster/nodes/*/disks/*/state | wc -l")
size=$(box 1 "numfmt --from=iec </cluster/pools/main/size")

say "eight blank disks in three boxes"
for number in 1 2 3 1 2 3 1 2; do must "$LAB" add-disk box$number 512M; done
begin=$SECONDS
claimed $((before + 8))
say "all are in the pool, $((SECONDS - begin)) s after the last was plugged in"
until_box 1 30 "[ \$(numfmt --from=iec </cluster/pools/main/size) -ge $((size + 8 * (490 << 20))) ]"
healthy 30

say "one that is not blank is left alone"
file=$(mktemp)
printf 'LUKS\272\276\000\001' >"$file"
must "$LAB" add-disk box2 512M --serial old --from "$file"
rm "$file"
old=$(disk_at 2 old)
until_box 1 60 "grep -x foreign $old/state && grep crypto_LUKS $old/reason"
claims_later_disk 2
expect_eq "its state" "$(box 1 cat "$old/state")" foreign
must_fail box 3 "echo main >$old/pool"
must box 3 "tail -n 1 /cluster/errors | grep 'wipe=SERIAL'"
must_fail box 1 "echo 'main wipe=box2-d1' >$old/pool"
must box 1 "tail -n 1 /cluster/errors | grep '\"box2-d1\" is not the serial'"
# Those that the box itself runs from, whatever they call themselves.
for disk in vda vdb; do
    must_fail box 2 "echo \"main wipe=\$(cat /cluster/nodes/box2/disks/$disk/serial)\" >/cluster/nodes/box2/disks/$disk/pool"
done
expect_eq "what is on it" "$(box 2 "head -c 4 /dev/$(basename "$old")")" LUKS

say "until somebody names it by its serial"
must box 3 "echo \"main wipe=\$(cat $old/serial)\" >$old/pool"
claimed $((before + 10))
expect_eq "its pool" "$(box 1 cat "$old/pool")" main
healthy 60

say "one that was handed back stays out, and is taken by a command"
must box 1 "echo none >/cluster/pools/main/claim"
must "$LAB" add-disk box3 512M --serial mine
mine=$(disk_at 3 mine)
until_box 1 60 "grep -x blank $mine/state && grep 'no pool claims it' $mine/reason"
must box 1 "echo none >$mine/pool && echo blank >/cluster/pools/main/claim"
until_box 1 30 "grep 'released from its pool' $mine/reason"
claims_later_disk 3
expect_eq "its state" "$(box 1 cat "$mine/state")" blank
must box 2 "echo main >$mine/pool"
claimed $((before + 12))

say "one that a program has open is claimed only when that has closed it"
must box 1 "echo none >/cluster/pools/main/claim"
must "$LAB" add-disk box1 512M --serial guest
guest=$(disk_at 1 guest)
until_box 1 60 "grep -x blank $guest/state"
must box 1 "systemd-run -q --unit guest -p Type=exec -p StandardInput=file:/dev/disk/by-id/virtio-guest sleep infinity"
must box 1 "echo blank >/cluster/pools/main/claim"
until_box 1 60 "grep -x in-use $guest/state && grep 'another program has it open' $guest/reason"
must box 1 "systemctl stop guest"
claimed $((before + 13))

say "one that LVM does not take stays blank, says why, and is taken as soon as LVM does"
must box 3 "vgchange -p \$(vgs --noheadings -o pv_count holdfast-main) holdfast-main"
must "$LAB" add-disk box3 512M --serial late
late=$(disk_at 3 late)
until_box 1 90 "grep 'holds max' $late/reason"
until_box 1 60 "grep -x blank $late/state"
must box 3 "vgchange -p 0 holdfast-main"
claimed $((before + 14))

say "a rule of the admin's own keeps one out"
must box 3 "echo 'ENV{ID_SERIAL}==\"apart\", ENV{HOLDFAST_IGNORE}=\"1\"' >/etc/udev/rules.d/80-apart.rules && udevadm control --reload"
must "$LAB" add-disk box3 512M --serial apart
apart=$(disk_at 3 apart)
until_box 1 60 "grep -x unfit $apart/state && grep HOLDFAST_IGNORE $apart/reason"
must_fail box 1 "echo main >$apart/pool"
must "$LAB" pull-disk box3 apart
until_box 1 60 "[ ! -e $apart ]"

say "another has one taken by a pool that claims none by itself"
must box 3 "echo 'ENV{ID_SERIAL}==\"steered\", ENV{HOLDFAST_POOL}=\"slow\"' >/etc/udev/rules.d/80-apart.rules && udevadm control --reload"
must box 1 "mkdir /cluster/pools/slow"
must "$LAB" add-disk box3 512M --serial steered
until_box 1 60 "grep -x slow $(disk_at 3 steered)/pool"
must box 3 "rm /etc/udev/rules.d/80-apart.rules && udevadm control --reload"

say "a volume's device has its name in /dev/holdfast"
make_volume 1 db "size=64M place=box1,box2"
for number in 1 2; do
    must box $number "[ \"\$(readlink -f /dev/holdfast/db)\" = \"\$(readlink $V/db/device)\" ]"
done
remove_volume 1 db
must_fail box 1 "ls /dev/holdfast/db"
healthy 60
