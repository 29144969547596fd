#!/bin/bash
# Faults on the box that serves a mount, an address and a unit. PARTS selects them.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/services.sh"
PARTS=${PARTS:-restart killed aborted unmount held freeze slow_stop link}
HAS_ADDRESS="ip address | grep -F 10.78.0.50/"

# In each part, box $here serves at first, and box $there has the other copy.

# ends_with REASON COMMAND: the command ends the run, and the other box takes over.
ends_with() {
    must box "$here" "$2"
    until_box "$here" 90 "grep 'ended.*\"why\":\"\\?$1' /run/holdfast/serve/app/state"
    until_serving "running on box$there" app
    serves_nothing "$here"
    must_fail box "$here" "$HAS_ADDRESS || systemctl is-active app"
}

process() {
    box "$here" "systemctl show -P MainPID holdfast-serve@app"
}

# The file system grows in a later check than the one that sees the restart.
part_restart() {
    local before
    before=$(process)
    must box "$here" "systemctl restart app holdfast && ip address del 10.78.0.50/32 dev service"
    until_box "$here" 30 "$HAS_ADDRESS"
    until_box 1 30 "echo 64M >$V/app/size"
    until_box "$here" 90 "[ \$(df -m --output=size /srv/app | tail -n 1) -gt 48 ]"
    expect_eq "the service's process" "$(process)" "$before"
}

part_killed() { ends_with "its process was killed" "kill -KILL $(process)"; }
part_aborted() { ends_with "the file system has stopped" "echo test >/sys/fs/ext4/\$(basename \$(realpath $V/app/device))/trigger_fs_error"; }
part_unmount() { ends_with "something else unmounted" "umount /srv/app"; }

# No signal frees this mount. Only DRBD 9 can move on meanwhile.
part_held() {
    must box "$here" "mount --mkdir -t tmpfs held /srv/app/held && echo box$there >$V/app/serve-on"
    if [ "$GENERATION" = 8 ]; then
        until_serving "stopping on box$here: .*/srv/app/held.*" app
    else
        until_serving "running on box$there" app
    fi
    ends_with null "umount /srv/app/held"
    must_fail box "$here" "drbdsetup status app | grep force-io-failures:yes"
}

# Without its daemon, a Primary on 8.4 gets no votes and stays frozen. On 9 it loses quorum.
part_freeze() {
    local before
    before=$(process)
    all_boxes "systemctl stop holdfast"
    must box "$here" "nft 'table inet cut { chain input { type filter hook input priority 0;
        tcp sport 7000-7998 drop; tcp dport 7000-7998 drop; }; }'"
    until_box "$here" 60 "! $HAS_ADDRESS"
    [ "$GENERATION" = 8 ] || serves_nothing "$here"
    must box "$here" "nft delete table inet cut"
    if [ "$GENERATION" = 8 ]; then
        until_box "$here" 60 "$HAS_ADDRESS"
        expect_eq "the service's process" "$(process)" "$before"
    fi
    # A leader that did not hear the other copy's box yet would restart the service here.
    for number in 1 "$there"; do must box "$number" "systemctl start holdfast"; done
    until_box 1 60 "grep -x up /cluster/nodes/box$there/state"
    must box "$here" "systemctl start holdfast"
    until_serving "running on box$((GENERATION == 8 ? here : there))" app
}

# It takes longer than the unit's TimeoutStopSec.
part_slow_stop() {
    ends_with null "touch /run/slow && systemctl stop --no-block holdfast-serve@app"
    must box "$here" "rm /run/slow && ! journalctl -u holdfast-serve@app | grep 'timed out'"
}

part_link() {
    ends_with "the link on service is down" "ip link set cable down"
    until_box 1 30 "grep 'box$here.*lacks a link' /cluster/health"
    must box "$here" "ip link set cable up"
}

need_cluster 3
make_volumes "size=32M filesystem=ext4" app
for number in 2 3; do
    must box $number "ip link add service up type veth peer name cable && ip link set cable up && ip address add 10.78.0.$number/24 dev service"
    must box $number 'cat >/run/systemd/system/app.service && systemctl daemon-reload' <<'END'
[Service]
ExecStart=sleep infinity
ExecStop=sh -c '[ ! -e /run/slow ] || sleep 70'
END
done
must box 1 "echo mount=/srv/app options=errors=remount-ro address=10.78.0.50/24 units=app.service >$V/app/serve"
until_serving 'running on box.' app
for part in $PARTS; do
    here=$(server app)
    there=$((5 - here))
    say "$part, while box$here serves"
    "part_$part"
    until_synced app
done
remove_served app
for number in 2 3; do must box $number "ip link del service && rm /run/systemd/system/app.service"; done
healthy 60
