#!/bin/bash
# A thin volume and its clone grow into their headroom, beyond it, and into the new one. The added space reads as zeroes, no copy
# is ever Inconsistent, and the headroom does not extend the pool.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/growth.sh"
. "$(dirname "$0")/../../lib/raw.sh"
thin_cluster

# lv_mib LV: its real size on box2.
lv_mib() {
    box 2 "lvs --noheadings --units m --nosuffix -o lv_size holdfast-main/$1 | tr -d ' ' | cut -d . -f 1"
}

# grows VOLUME FROM TO: in MiB. Old metadata would lie right behind the former end.
grows() {
    local number
    must box 1 "echo $3M >$V/$1/size && holdfast wait --synced --timeout 300 $1"
    for number in 2 3; do
        must box $number "grep -x $(($3 << 11)) $(sysfs "$1")/size &&
            dd if=/dev/holdfast-main/$1.0 iflag=direct bs=1M skip=$2 count=$(($3 - $2)) status=none | cmp -n $((($3 - $2) << 20)) - /dev/zero"
        expect_eq "the mark of $1 on box$number" "$(mark_in $number "/dev/holdfast-main/$1.0")" first
    done
}

make_volume 1 db "size=16M place=box2,box3"
promote 2 db
mark 2 db first
expect_eq "the LV" "$(lv_mib db.0)" 1044
must box 2 "mkdir $V/db/snapshots/small && holdfast wait --timeout 300 db@small"
pool=$(lv_mib holdfast-thin)
[ "$pool" -lt 1024 ] || fail "the pool has $pool MiB"
watch_copies

say "into the headroom"
grows db 16 32
expect_eq "the LV" "$(lv_mib db.0)" 1044
expect_eq "the pool" "$(lv_mib holdfast-thin)" $((pool + 16))

say "beyond it, by less than an extent"
grows db 32 1044
expect_eq "the LV" "$(lv_mib db.0)" 2096
must box 2 "mkdir $V/db/snapshots/one && holdfast wait --timeout 300 db@one"

say "into the new headroom"
grows db 1044 1100
expect_eq "the LV" "$(lv_mib db.0)" 2096
stayed_up_to_date

say "the same for a clone"
must box 2 "mkdir $V/clone && echo db@one >$V/clone/from && holdfast wait --synced --timeout 300 clone"
grows clone 1044 1100
expect_eq "the clone's LV" "$(lv_mib clone.0)" 2096

say "a stream carries the growth, without the metadata that the older snapshot has in that range"
must box 2 "set -o pipefail; holdfast send db@small | holdfast receive copy place=box2,box3 && holdfast send db@one --since small | holdfast receive copy"
expect_eq "the received mark" "$(mark_in 3 /dev/holdfast-main/copy.0)" first
must box 3 "dd if=/dev/holdfast-main/copy.0 iflag=direct bs=1M skip=13 count=1031 status=none | cmp -n $((1031 << 20)) - /dev/zero"

say "a copy that boots finds its metadata, and no difference in its bitmap"
must "$LAB" power-off box3
must "$LAB" power-on box3
healthy 120 3
must box 1 "holdfast wait --synced --timeout 300 db && holdfast wait --synced --timeout 300 clone"
must box 3 "! dmesg | grep -E 'drbd (db|clone).*will sync [1-9]'"
must "$LAB" down
