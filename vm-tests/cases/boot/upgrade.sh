#!/bin/bash
# A cluster that the released version made is upgraded one box after the other under a writer, and then goes back to it. Meanwhile
# boxes of both versions work together, and each version leads. COMMIT names the release: 14cf50a or 43a7046.
# RELEASED names its binary, if there is one.
# deadline: 4000
. "$(dirname "$0")/../../lib/common.sh"

COMMIT=${COMMIT:-14cf50a}
repo=$(cd "$(dirname "$0")/../../.." && pwd -P)
git -C "$repo" cat-file -e "$COMMIT^{commit}" 2>/dev/null ||
    skip "the released version, commit $COMMIT, is not in the history of this clone"
source=$repo/target/released-$COMMIT
mkdir -p "$source/target/release"
git -C "$repo" archive "$COMMIT" | tar -x -C "$source"

# stage VERSION TREE [OPTION...]: what `make install` puts into a box.
stage() {
    local version=$1 tree=$2
    shift 2
    rm -rf "$repo/target/stage-$version"
    must make -s -C "$tree" "$@" install "DESTDIR=$repo/target/stage-$version" >/dev/null
}
if [ -n "${RELEASED:-}" ]; then
    must cp "$RELEASED" "$source/target/release/holdfast"
    stage old "$source" -o release
else
    stage old "$source"
fi
if [ -n "${LAB_DAEMON:-}" ]; then
    stage new "$repo" -o release "PROGRAM=$LAB_DAEMON"
else
    stage new "$repo"
fi

# install_on N VERSION: `make install` there.
install_on() {
    tar -C "$repo/target/stage-$2" -c usr/sbin usr/lib | must box "$1" "tar -x -C / --no-same-owner
        systemctl daemon-reload && udevadm control --reload"
}

# replace N VERSION: as docs/install.md says. Nothing is asked of the other boxes.
replace() {
    say "box$1 gets the $2 version"
    install_on "$1" "$2"
    must box "$1" "systemctl restart holdfast && cmp /proc/\$(systemctl show --value -p MainPID holdfast)/exe /usr/sbin/holdfast"
    all_is_well
}

# All boxes have a leader, the same one, and nothing to complain about; nobody who uses a volume has noticed anything.
all_is_well() {
    local number leader
    for number in 1 2 3; do
        until_box $number 240 "grep -xE 'box[123]' /cluster/leader && grep -x ok /cluster/health && grep -x ready $V/db/state"
    done
    leader=$(box 1 cat /cluster/leader)
    for number in 2 3; do expect_eq "the leader that box$number sees" "$(box $number cat /cluster/leader)" "$leader"; done
    writer_goes_on 1 db
    for number in 1 "$other"; do
        must box "$number" "! sed '1,/^exists -/d' /run/events | grep -v conn-name:box$third | grep -E \
            -e '^destroy .*name:db( |\$)' -e '^change .*name:db .*(connection|disk):' -e '^destroy resource name:holdfast-meta'"
    done
}

# leads N: it is asked to, and does.
leads() {
    say "box$1 leads"
    must box "$1" "echo box$1 >/cluster/preferred-leader"
    until_box "$1" 120 "grep -x box$1 /cluster/leader"
    all_is_well
}

# wishes A B: what box A and box B ask for is done: a volume is made, grows, moves and is removed.
wishes() {
    say "box$1 makes a volume, box$2 grows and moves it, box$1 removes it"
    make_volume "$1" new "size=32M place=box1,box$other"
    must box "$2" "echo 64M >$V/new/size"
    must box "$1" "holdfast wait new --synced --timeout 600"
    # In blocks of 512 bytes.
    must box 1 "[ \$(cat /sys/class/block/\$(basename \$(readlink $V/new/device))/size) -ge $((64 << 11)) ]"
    must box "$2" "mv $V/new/on/box$other $V/new/on/box$third"
    until_box "$1" 240 "grep -x UpToDate $V/new/on/box$third/disk && ! grep -x replica $V/new/on/box$other/kind && grep -x ready $V/new/state"
    remove_volume "$1" new
}

# All that was asked for, in the files that both versions have.
asked() {
    box "$1" 'cd /cluster && grep -r . name id volumes/*/spec volumes/*/id volumes/*/options pools/*/kind \
        groups/*/replicas groups/*/pool groups/*/options groups/*/spread groups/*/check-every nodes/*/disks/*/pool nodes/*/labels'
}

# join N: with the token that there is now.
join() {
    must box "$1" "holdfast join '$(box 1 cat /cluster/token)' --address 10.77.0.$1 && systemctl enable --now holdfast"
    until_box 1 90 "grep -x up /cluster/nodes/box$1/state"
}

say "the released version makes a cluster"
must "$LAB" down
must "$LAB" up --bare 3
for number in 1 2 3; do
    # The lab has put the new version elsewhere.
    must box $number "rm -rf /usr/local/sbin/holdfast /etc/systemd/system/holdfast* /etc/udev/rules.d/*holdfast*"
    install_on $number old
done
must box 1 "holdfast init --name lab --address 10.77.0.1 --disk \$(readlink -f /dev/disk/by-id/virtio-box1-d1) && systemctl enable --now holdfast"
until_box 1 90 "grep -x box1 /cluster/leader"
join 2
join 3
until_box 1 120 "[ \$(grep -lx claimed /cluster/nodes/*/disks/*/state | wc -l) = 3 ]"
GENERATION=$(generation)
whole_store 3
healthy 240

# The box that can lead, too: with 8.4 the cluster's own state has two copies. The third is only asked for votes.
other=2 third=3
box 2 "[ -e /etc/drbd.d/holdfast-meta.res ]" || other=3 third=2
make_volume 1 db "size=64M place=box1,box$other"
must box 1 "mkdir $V/later /cluster/groups/mine && echo group=mine place=box2,box3 >$V/later/spec && echo rack=a >/cluster/nodes/box1/labels"
wanted=$(asked 1)
use 1 db
start_writer 1 db
for number in 1 "$other"; do must box "$number" "setsid drbdsetup events2 >/run/events 2>/dev/null &"; done

replace "$other" new
wishes "$other" 1
leads "$other"
wishes "$third" "$other"

say "the new version takes a box of the old one out, and lets it in again"
token=$(box 1 cat /cluster/token)
until_box 1 30 "rmdir /cluster/nodes/box$third"
until_box 1 120 "[ ! -e /cluster/nodes/box$third ]"
[ "$(box 1 cat /cluster/token)" != "$token" ] || fail "the token is the same"
until_box "$third" 90 "grep 'box$third was removed from cluster' /cluster/health"
must box "$third" "systemctl stop holdfast && holdfast leave"
join "$third"
until_box "$third" 60 "echo main >/cluster/nodes/box$third/disks/\$(basename \$(readlink -f /dev/disk/by-id/virtio-box$third-d1))/pool"
all_is_well

replace "$third" new
replace 1 new
expect_eq "what was asked for" "$(asked 1)" "$wanted"

say "and back"
replace "$other" old
leads "$other"
wishes "$third" "$other"
replace "$third" old
replace 1 old
expect_eq "what was asked for" "$(asked 1)" "$wanted"
ends_whole 1 "$other" db
healthy 60
# What comes next wants the new version.
must "$LAB" down
