#!/bin/bash
# The commands of docs/backup.md, as printed: streams of a thin and a thick volume, the loss of all boxes and disks, the recovery
# in a new cluster, and incremental streams. KIND=zfs takes a zpool for the thin pool.
# deadline: 1800
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
offsite=$(mktemp)
trap 'rm -f "$offsite"' EXIT

plug_in_fast_disks() {
    for number in 1 2; do must "$LAB" add-disk box$number 1G --serial fast$number; done
    until_box 1 90 "[ \$(cat /cluster/nodes/*/pools/fast/room | grep -c '^[1-9]') = 2 ]"
}

# scatter VOLUME BLOCK...: box1 writes 1 MiB of random data from each of these blocks of 4 KiB on.
scatter() {
    must box 1 "set -e; for at in ${*:2}; do dd if=/dev/urandom of=$V/$1/device bs=4k count=256 seek=\$at conv=fsync status=none; done"
}

# sum VOLUME: checksum and length of its device, on box1.
sum() {
    box 1 "holdfast wait --primary $1 --timeout 300 && cksum <$V/$1/device"
}

# copies_have POOL VOLUME SUM: each box's own LV, read below DRBD.
copies_have() {
    for number in 1 2; do
        expect_eq "$2 on box$number" "$(box $number "dd if=/dev/holdfast-$1/$2.0 bs=1M iflag=direct status=none | head -c ${3#* } | cksum")" "$3"
    done
}

# is_sparse N VOLUME PERCENT: its copy on box N takes no more of its size.
is_sparse() {
    local percent
    percent=$(mapped "$1" "$2")
    say "$2 takes $percent% on box$1"
    [ "$percent" -le "$3" ] || fail "that is more than $3%"
}

need_cluster 2
# An emulated box takes seconds for each program.
must box 1 "cd /cluster && echo 60s >snapshot-pause && echo none >pools/main/claim && mkdir pools/fast &&
    echo ${KIND:-thin} >pools/fast/kind && echo blank >pools/fast/claim && mkdir $V/web && echo 8M >$V/web/size"
plug_in_fast_disks
make_volume 1 db "size=48M pool=fast"
must box 1 "echo 1 >$V/web/hold && holdfast wait --synced web --timeout 600 && holdfast wait --primary db web --timeout 300"
scatter db 3 259 515 12032
scatter web 5 1024
db=$(sum db) web=$(sum web)

say "the backup, where the volumes are in use"
must box 1 "setsid sleep 1800 3<>$V/db/device 4<>$V/web/device >/dev/null 2>&1 &"
day=$(date +%F)
block 1 backup#save-to-files/1 "DAY=$day"
expect_eq "the snapshots that are left" "$(box 1 "find $V/*/snapshots -mindepth 1")" ""
must box 1 "tar -C / -c backup" >"$offsite"

say "all boxes and disks are lost ($SECONDS s)"
must "$LAB" down
need_cluster 2
must box 1 "[ ! -e /cluster/pools/fast ] && [ ! -e /backup ] && tar -C / -x" <"$offsite"
block 1 backup#restore-a-cluster-from-streams/1 "DAY=$day"
plug_in_fast_disks
block 1 backup#restore-a-cluster-from-streams/2 "DAY=$day"
block 1 backup#restore-a-cluster-from-streams/3 "DAY=$day"
must box 1 "holdfast backup | diff /backup/$day/settings -"
copies_have fast db "$db"
copies_have main web "$web"
is_sparse 1 db 10
# DRBD 8.4's resync also allocates scattered chunks of zeroes, several for each second that it takes.
is_sparse 2 db 49

say "one volume, under another name"
block 1 backup#restore-one-volume/1 "DAY=$day"
copies_have fast db-old "$db"

say "changes since a snapshot: a discard, zeroes in a part of a chunk, and growth ($SECONDS s)"
far="ssh far holdfast receive db=holdfast receive far"
block 1 backup#a-second-cluster/1 "$far"
resynced=$(mapped 2 far)
must box 1 "echo 96M >$V/db/size && holdfast wait --synced db --timeout 600 && holdfast wait --primary db --timeout 300"
must box 1 "blkdiscard -f -o 20K -l 3000K $V/db/device"
scatter db 20001
block 1 backup#a-second-cluster/2 "$far"
db=$(sum db)
copies_have fast far "$db"
is_sparse 1 far 3
# At twice the size it takes no more space than before.
is_sparse 2 far $((resynced / 2))

say "truncated changes are refused, and the printed command rolls back ($SECONDS s)"
scatter db 3
said=$(must_fail box 1 "mkdir $V/db/snapshots/wednesday && holdfast send db@wednesday --since tuesday >/tmp/changes &&
    head -c 500000 /tmp/changes | holdfast receive far")
echo "$said"
[[ $said =~ truncated.*(echo [^,]*),\ (holdfast wait far) ]] || fail "no cause, or no way back"
must box 1 "cd /cluster && ${BASH_REMATCH[1]} && ${BASH_REMATCH[2]}"
expect_eq "far" "$(sum far)" "$db"

say "send does not read unwritten space"
for since in "" "--since tuesday"; do
    bytes=$(box 1 "holdfast send db@wednesday $since >/dev/null && sed -n 's/^rchar: //p' /proc/\$\$/io && true")
    say "send $since has read $bytes bytes"
    [ "$bytes" -lt $((32 << 20)) ] || fail "that is over a third of the volume"
done

say "a released version's stream is longer than its size, and fills the volume that restore creates ($SECONDS s)"
released=$(dirname "$0")/../../../tests/released/14cf50a/backup
must box 1 "grep ^volumes/ | holdfast restore -" <"$released/settings"
must box 1 "holdfast receive old" <"$released/old.stream"
copies_have main old "$(cat "$released/old.cksum")"
must "$LAB" down
