#!/bin/bash
# The trash gives way to a writer in a thin pool. Then both pools run full at once, and the volume continues with equal copies.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
need_cluster 3
new_pool fast thin
# The smallest disk that a pool accepts, half taken, so that it fills quickly: the thin pool gets 88M. What is taken makes up
# for the reserves, so that the pools are equal.
for number in 2 3; do
    plug_into fast $number 256M
    must box $number "lvcreate -an -Zn -L $((124 - 4 * number))M -n taken holdfast-fast"
done

# fill VOLUME FROM COUNT: box3 writes these MiB.
fill() {
    box 3 "dd if=/dev/urandom of=$V/$1/device bs=1M seek=$2 count=$3 iflag=fullblock oflag=direct status=none"
}

# lv_sum N COUNT: of the first MiB of db's LV on box N.
lv_sum() {
    box "$1" "set -o pipefail; dd if=/dev/holdfast-fast/db.0 bs=1M count=$2 iflag=direct status=none | cksum" || echo "box$1 cannot read it"
}

for volume in old:28M ballast:28M db:96M; do
    make_volume 1 "${volume%:*}" "size=${volume#*:} pool=fast place=box2,box3"
done
for volume in old ballast; do
    promote 3 $volume
    must fill $volume 0 28
    demote 3 $volume
    until_box 1 30 "rmdir $V/$volume"
done

say "the oldest entry of the trash gives way"
promote 3 db
must box 3 "setsid sleep 3600 3<>$V/db/device >/dev/null 2>&1 & echo \$! >/run/holder"
must fill db 0 30
until_box 1 30 "grep 'purged trash/old@.* pool fast needed its space' /cluster/events"
for number in 2 3; do until_box $number 30 "[ ! -e /dev/holdfast-fast/old.0 ]"; done
# That would not have fitted beside both entries, and stays below the 80% at which the other goes too.
must fill db 30 10
until_box 1 30 "mv /cluster/trash/ballast@* $V/ballast"
must box 1 "holdfast wait ballast --synced --timeout 300"
for number in 2 3; do must box $number "! dmesg | grep out-of-data-space"; done

say "both pools run full"
written=$(lv_sum 3 40)
must_fail fill db 40 56
must box 3 "kill \$(cat /run/holder)"
until_box 1 60 "grep 'pool fast is full' /cluster/health"

say "with space, the volume continues"
until_box 1 30 "rmdir $V/ballast"
until_box 1 60 "grep 'purged trash/ballast@' /cluster/events"
# DRBD 8.4 needs the operator if box3's disk failed first and also returned first.
until_box 1 60 "grep -e '^ok$' -e 'to discard the copy on box2' /cluster/health"
if box 1 "sleep 10; grep 'to discard the copy on box2' /cluster/health"; then block 2 rare-failures#a-copy-stays-negotiating/1; fi
healthy 60
must box 1 "holdfast wait db --synced --timeout 300"
for number in 2 3; do box $number "dmesg | grep -E 'disk\\( (Negotiating|Attaching|Outdated)|Forced|Resync done' | tail -n 12"; done
expect_eq "the earlier writes" "$(lv_sum 2 40)" "$written"
expect_eq "the copies" "$(lv_sum 2 96)" "$(lv_sum 3 96)"
must fill db 80 4
expect_eq "the copies after a write" "$(lv_sum 2 96)" "$(lv_sum 3 96)"
