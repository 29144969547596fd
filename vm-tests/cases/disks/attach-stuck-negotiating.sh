#!/bin/bash
# DRBD 9 misses a peer's answer as a disk is attached. The copy that stays Negotiating is attached anew, and a Primary reads
# none of its old data. A link that came up meanwhile, and carries no write, is made anew. It is a race: it is tried until it is lost.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "this is a fault of DRBD 9"
need_cluster 3

# The Primary has two copies: with a third one away, 9.2.18 itself would take its old data for good (docs/kernels.md).
make_volume 1 db "size=64M place=box1,box2"
until_box 1 120 "drbdsetup status db | grep peer-disk:Diskless"
minor=$(box 1 "drbdadm sh-minor db")
lv=/dev/holdfast-main/db.0

id_of() {
    box 1 "drbdsetup status db -v | grep -oP '^  $1 node-id:\K\d+'"
}

# miss_answer COMMAND: box1 attaches its disk beside box2 alone, with next to no processor. COMMAND runs while it is detached.
# Then the link to box3 comes up.
miss_answer() {
    must box 1 "systemctl stop holdfast && drbdsetup disconnect db $(id_of box3)"
    for try in $(seq 40); do
        must box 1 "drbdsetup detach $minor && $1 && drbdmeta $minor v09 $lv internal apply-al"
        must box 1 "setsid nice -n 19 drbdsetup attach $minor $lv $lv internal --size=64M --on-io-error=detach >/dev/null 2>&1 &
            timeout 5 sh -c 'while :; do :; done'; sleep 3"
        box 1 "drbdsetup status db | grep -q ' disk:Negotiating'" && break
        [ "$try" -lt 40 ] || skip "this kernel missed no answer in 40 tries"
        until_box 1 60 "drbdsetup status db | grep ' disk:UpToDate'"
    done
    say "missed at try $try"
    must box 1 "drbdsetup connect db $(id_of box3)"
    until_box 1 60 "drbdsetup status db | grep 'box3 role:'"
}

# is_whole COPIES
is_whole() {
    until_box 1 240 "[ \$(drbdsetup status db | grep -c 'disk:UpToDate') = $1 ]"
    healthy 120
}

say "the disk of a Primary comes back with old data"
must box 1 "drbdadm primary db"
miss_answer "head -c 4096 /dev/urandom >/run/newest && dd if=/run/newest of=/dev/drbd$minor oflag=direct bs=4k status=none"
must box 1 "(dd if=/dev/drbd$minor of=/run/read iflag=direct bs=4k count=1; touch /run/done) >/dev/null 2>&1 &"
must box 1 "systemctl start holdfast"
is_whole 2
must box 1 "journalctl -u holdfast | grep 'db: DRBD missed a peer.s reply'"
until_box 1 30 "[ -e /run/done ]"
# The read that waited fails if the detach costs the link to box2, and with that the quorum.
must box 1 "[ ! -s /run/read ] || cmp /run/read /run/newest"
for device in "/dev/drbd$minor" "$lv"; do
    must box 1 "dd if=$device iflag=direct bs=4k count=1 status=none | cmp - /run/newest"
done
must box 1 "drbdadm secondary db"

say "the wait ends by the end of a link, and another one is half made"
must box 1 "echo 'replicas=3 place=auto' >$V/db/spec && holdfast wait db --synced --timeout 600"
is_whole 3
miss_answer true
must box 1 "drbdsetup disconnect db $(id_of box2) && drbdsetup connect db $(id_of box2)"
until_box 1 60 "drbdsetup status db | grep peer-disk:UpToDate"
must box 1 "drbdsetup status db -v | grep 'replication:Established peer-disk:DUnknown'"
must box 1 "systemctl start holdfast"
is_whole 3
must box 1 "journalctl -u holdfast | grep 'db: DRBD missed the state of peer $(id_of box3)'"
must box 1 "head -c 4096 /dev/urandom >/run/newest && dd if=/run/newest of=/dev/drbd$minor oflag=direct bs=4k status=none"
expect_eq "what box3 has" "$(box 3 "dd if=$lv iflag=direct bs=4k count=1 status=none | md5sum")" "$(box 1 "md5sum </run/newest")"
remove_volume 1 db
