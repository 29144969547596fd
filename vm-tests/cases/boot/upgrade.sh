#!/bin/bash
# A cluster that the previous release made is upgraded one box after the other under a writer, and then goes back to it. Meanwhile
# boxes of both versions work together, and each version leads. A service runs throughout under another writer,
# and each version moves and stops services that the other started.
# deadline: 5400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/services.sh"

COMMIT=b02d74eb
. "$(dirname "$0")/../../lib/releases.sh"
declare -A ADDRESS=([app]=10.77.0.50 [moved]=10.77.0.51 [stopped]=10.77.0.52) started=()

# replace N VERSION: as docs/upgrade.md says. Nothing is asked of the other boxes.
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
    services_undisturbed
}

# `app` is left running until the end. `moved` and `stopped` are for move_and_stop.
start_services() {
    local volume number
    say "the released version starts three services on box$other"
    for number in 1 "$other"; do
        must box "$number" "printf '[Service]\nExecStart=sleep infinity\n' >/run/systemd/system/demo@.service && systemctl daemon-reload"
    done
    for volume in "${!ADDRESS[@]}"; do
        make_volume 1 "$volume" "size=32M place=box1,box$other filesystem=ext4"
        must box 1 "echo mount=/mnt/$volume address=${ADDRESS[$volume]}/24 units=demo@$volume.service >$V/$volume/serve"
    done
    until_serving 'running on box.' app moved stopped
    move_to "$other" app moved stopped
    PACE=0.5 start_writer "$other" app
    for volume in app moved stopped; do
        must box "$other" "echo $volume >/mnt/$volume/letter"
        started[$volume]=$(invocation "$volume")
    done
}

# invocation VOLUME: identifies the current start of its service and its unit.
invocation() {
    local number
    number=$(server "$1") || exit
    box "$number" "systemctl show -P InvocationID holdfast-serve@$1 demo@$1 | xargs | grep -xE '\w{32} \w{32}'" ||
        fail "the units of $1 are not running on box$number"
}

# No service was restarted, each has its address and its data, and the writer has had no error.
services_undisturbed() {
    local volume
    until_serving 'running on box.' app moved stopped
    for volume in app moved stopped; do
        expect_eq "the invocation of $volume" "$(invocation "$volume")" "${started[$volume]}"
        must box "$(server "$volume")" "grep -qx $volume /mnt/$volume/letter && ip address | grep -qF ' ${ADDRESS[$volume]}/'"
    done
    writer_goes_on "$other" app
}

# left_nothing N VOLUME: box N has neither the units, the mount nor the address of that service.
left_nothing() {
    until_box "$1" 30 "! { systemctl is-active holdfast-serve@$2 demo@$2 || findmnt /mnt/$2 || ip address | grep -F ' ${ADDRESS[$2]}/'; }"
}

# move_and_stop FROM TO: of two services on box FROM, one moves to box TO, and the other stops and is then started there.
move_and_stop() {
    local volume
    say "services that the other version started are moved and stopped"
    move_to "$2" moved
    must box 1 "echo none >$V/stopped/serve-on"
    until_serving 'stopped.*' stopped
    for volume in moved stopped; do left_nothing "$1" $volume; done
    move_to "$2" stopped
    for volume in moved stopped; do started[$volume]=$(invocation $volume); done
    all_is_well
}

# The other copy of `app` has every acknowledged write.
end_services() {
    local count
    stop_writer "$other" app
    count=$(acked "$other" app)
    move_to 1 app
    has_numbers 1 app "$count"
    remove_served app moved stopped
    serves_nothing 1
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
    box "$1" "grep . $V/*/serve"
}

released_cluster

# The box that can lead, too: with 8.4 the cluster's own state has two copies. The third is only asked for votes.
other=2 third=3
box 2 "[ -e /etc/drbd.d/holdfast-meta.res ]" || other=3 third=2
make_volume 1 db "size=64M place=box1,box$other"
must box 1 "mkdir $V/later /cluster/groups/mine && echo group=mine place=box2,box3 >$V/later/spec && echo rack=a >/cluster/nodes/box1/labels"
start_services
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
move_and_stop "$other" 1

say "and back"
replace "$other" old
leads "$other"
wishes "$third" "$other"
replace "$third" old
replace 1 old
expect_eq "what was asked for" "$(asked 1)" "$wanted"
move_and_stop 1 "$other"
ends_whole 1 "$other" db
end_services
healthy 60
# What comes next wants the new version.
must "$LAB" down
