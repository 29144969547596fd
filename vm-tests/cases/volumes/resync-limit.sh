#!/bin/bash
# A box comes back to three volumes that were written much meanwhile: two resyncs go on at a time, the third waits for its turn and gets it.
# A daemon that is stopped leaves none waiting.
# deadline: 2400
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

names=(one two three)

# behind: box3 misses 400 MiB of each volume.
behind() {
    must "$LAB" power-off box3
    for name in "${names[@]}"; do must box 2 "dd if=/dev/urandom of=$V/$name/device bs=1M count=400 oflag=direct status=none"; done
    must "$LAB" power-on box3
}

# counted SECONDS: how many resyncs of box3 go on, and how many wait there, twice a second, until all is up to date.
counted() {
    box 3 "end=\$((SECONDS + $1 * $PATIENCE))
        while [ \$SECONDS -lt \$end ]; do
            seen=\$(drbdsetup status --verbose)
            echo \$(grep -c replication:SyncTarget <<<\"\$seen\") \$(grep -c replication:PausedSyncT <<<\"\$seen\")
            [ \$(cat $V/*/state | grep -cx ready) != 3 ] || exit 0
            sleep 0.5
        done; exit 1"
}

say "three volumes on box2 and box3"
for name in "${names[@]}"; do must box 2 "mkdir $V/$name && echo 'size=448M place=box2,box3' >$V/$name/spec"; done
for name in "${names[@]}"; do
    must box 2 "holdfast wait $name --synced --timeout 600"
    promote 2 "$name"
done

say "box3 is off while they are written; two resyncs go on at a time"
behind
seen=$(counted 300) || fail "the copies are not brought up to date: $(uniq -c <<<"$seen")"
uniq -c <<<"$seen"
grep -qx '2 1' <<<"$seen" || fail "none waited while two went on"

say "the same, and box3's daemon is stopped while one waits"
behind
until_box 3 120 "drbdsetup status --verbose | grep -q PausedSyncT"
must box 3 "systemctl stop holdfast"
until_box 3 20 "! drbdsetup status --verbose | grep -q PausedSyncT"
must box 3 "systemctl start holdfast"
for name in "${names[@]}"; do must box 2 "holdfast wait $name --synced --timeout 900"; done
