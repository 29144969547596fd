#!/bin/bash
# Routine jobs, as the manual prints them, while a volume is written: its two copies change pools within their boxes, a system disk is
# reinstalled, and a backup is taken during a move.
# deadline: 2400
export LAB_MEMORY=1024
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
command -v restic >/dev/null || skip "it needs restic"
need_cluster 3

# has_lv N POOL
has_lv() {
    box "$1" "lvs --noheadings -o lv_name holdfast-$2 | grep -w db"
}

# lv_uuid N: of its copy in pool ssd.
lv_uuid() {
    box "$1" "lvs --noheadings -o lv_uuid holdfast-ssd/db.0"
}

# hand_over FROM TO: the other box reads all acknowledged numbers, and writes new ones.
hand_over() {
    local count
    stop_writer "$1" db
    count=$(acked "$1" db)
    unmount "$1" db
    mount_on "$2" db
    has_numbers "$2" db "$count"
    must box "$2" "rm /mnt/db/numbers"
    start_writer "$2" db
}

make_volume 1 db "size=96M place=box1,box2"
use 1 db
must box 1 "echo 60s >/cluster/snapshot-pause && head -c 48M /dev/urandom >/mnt/db/data && sync"
sum=$(box 1 "cksum </mnt/db/data")
start_writer 1 db
new_pool ssd thin
for number in 1 2; do plug_into ssd $number 1G; done

say "DRBD $GENERATION: two storage boxes need consent to change pools ($SECONDS s)"
must_fail box 1 "echo ssd >$V/db/pool"
must box 1 "tail -n 1 /cluster/errors | grep in-place=yes"
for number in 1 2; do must "$LAB" throttle box$number ssd$number 1M; done
block 1 volumes#another-pool/2 &
change=$!

say "the old LV stays while the new one syncs"
until_box 2 120 "drbdsetup status db | grep '^ *\(volume:0 \)\?disk:Inconsistent'"
must has_lv 2 ssd
must has_lv 2 main
writer_goes_on 1 db
for number in 1 2; do must "$LAB" throttle box$number ssd$number off; done
if [ "$GENERATION" = 8 ]; then
    until_box 1 240 "grep 'db.*box1' /cluster/health | grep -i secondary"
    box 1 cat /cluster/health
    hand_over 1 2
fi
wait $change || fail "the pool change"
[ "$GENERATION" = 8 ] || hand_over 1 2
for number in 1 2; do until_box $number 120 "! lvs --noheadings -o lv_name holdfast-main | grep -w db"; done
hand_over 2 1
expect_eq "the data" "$(box 1 "cksum </mnt/db/data")" "$sum"

say "the system disk of box2 is reinstalled ($SECONDS s)"
must box 1 "echo rack=r2 >/cluster/nodes/box2/labels"
before=$(lv_uuid 2)
must box 2 "systemctl disable holdfast && systemctl kill -s STOP holdfast &&
    rm -r /var/lib/holdfast/* /var/lib/drbd/* /etc/drbd.d/*.res && sync"
must "$LAB" power-off box2
must "$LAB" power-on box2
must box 2 "holdfast leave 2>&1 | grep 'belongs to no cluster'"
until_box 1 90 "grep -x away /cluster/nodes/box2/state"
token=$(block 1 boxes#reinstall-a-box/1 box3=box2 | tail -n 1)
must box 2 "holdfast join $token && systemctl enable --now holdfast"
until_box 1 90 "grep -x up /cluster/nodes/box2/state"
must box 1 "holdfast wait --synced db --timeout 600"
healthy 240
expect_eq "the LV on box2" "$(lv_uuid 2)" "$before"
expect_eq "the labels" "$(box 1 cat /cluster/nodes/box2/labels)" rack=r2
hand_over 1 2
hand_over 2 1

say "a backup during a move ($SECONDS s)"
must box 1 'cat >/usr/bin/restic && chmod +x /usr/bin/restic' <"$(command -v restic)"
must box 1 "mkdir /var/tmp/backups && systemctl stop holdfast-offsite.timer &&
    echo to=/var/tmp/backups >/cluster/groups/default/backup && holdfast offsite setup >/dev/null"
plug_into ssd 3 1G
must box 1 "echo c-max-rate=250K c-min-rate=250K >$V/db/options && mv $V/db/on/box2 $V/db/on/box3"
is_moving="grep -E '^sending .* pass 1,|^box3 .* Inconsistent' $V/db/status"
until_box 3 120 "$is_moving"
count=$(acked 1 db)
must box 1 "holdfast offsite run db"
must box 3 "$is_moving"
must box 1 "echo none >$V/db/options && holdfast wait --synced db --timeout 600 && holdfast offsite restore db --as old"
must box 1 "holdfast wait --synced old --timeout 600"
mount_on 1 old
has_numbers 1 old "$count"
expect_eq "the restored data" "$(box 1 "cksum </mnt/old/data")" "$sum"
hand_over 1 3
must "$LAB" down
