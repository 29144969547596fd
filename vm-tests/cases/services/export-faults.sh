#!/bin/bash
# NFS, iSCSI and NVMe/TCP clients write through one fault after another. See `clients_unharmed` for what has to hold after each.
# PARTS selects faults; `drain` has to be the last.
# deadline: 2400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/exports.sh"
PARTS=${PARTS:-move busy daemon grow snapshot power replication isolated leader shutdown drain}

# In each part, box $here serves at first, and box $there has the other copies.

part_move() {
    move_to "$there" "${EXPORTS[@]}"
    clients_unharmed
    serves_nothing "$here"
    move_to "$here" "${EXPORTS[@]}"
}

# A process that ignores SIGTERM has its directory and an open file on the volume.
part_busy() {
    local pid
    pid=$(box "$here" "cd \"\$(findmnt -nfo TARGET \$(realpath $V/nfs/device))\" && [ -e blocks ] || exit 1
        trap '' TERM; setsid sleep 3600 >held 2>&1 & echo \$!")
    move_to "$there" "${EXPORTS[@]}"
    must box "$here" "[ ! -e /proc/$pid/cwd ]"
    serves_nothing "$here"
}

# The daemon stays dead for longer than DRBD needs to give a peer up. No service restarts.
part_daemon() {
    local list="pgrep -f '[h]oldfast serve'" before written
    before=$(box "$here" "$list")
    must box "$here" "systemctl kill -s KILL holdfast && systemctl stop holdfast"
    written=$(acked 4 nfs)
    until_box 4 60 "[ \$(wc -l </run/nfs.acked) -gt $((written + 40)) ]"
    must box "$here" "systemctl start holdfast"
    healthy 60
    expect_eq "the list of service processes" "$(box "$here" "$list")" "$before"
}

part_grow() {
    must box 1 "for volume in ${EXPORTS[*]}; do echo 64M >$V/\$volume/size || exit 1; done"
    until_synced "${EXPORTS[@]}"
    until_box 4 30 "[ \$(df -m --output=size /mnt | tail -n 1) -gt 48 ]"
    until_box 4 30 "[ \$(blockdev --getsize64 ${TARGET[nvme]}) -ge $((64 << 20)) ]"
    # Linux reads the size of a SCSI disk only when told to.
    until_box 4 30 "iscsiadm -m session --rescan && [ \$(blockdev --getsize64 ${TARGET[iscsi]}) -ge $((64 << 20)) ]"
}

# The other box's snapshot has all blocks that were acknowledged before it.
part_snapshot() {
    local volume snapshot check="python3 /root/numbered_blocks.py check"
    must box "$there" 'cat >/root/numbered_blocks.py' <"${LAB%/*}/lib/numbered_blocks.py"
    for volume in "${EXPORTS[@]}"; do
        snapshot=$V/$volume/snapshots/live
        box 4 "cat /run/$volume.acked" | must box "$there" 'cat >/run/snapshot.acked'
        must box "$there" "mkdir $snapshot && holdfast wait --timeout 180 $volume@live"
        case $volume in
        nfs) must box "$there" "mount -t ext4 -o ro $snapshot/device /mnt && $check /mnt/blocks /run/snapshot && umount /mnt" ;;
        *) must box "$there" "$check $snapshot/device /run/snapshot" ;;
        esac
        until_box 1 30 "rmdir $snapshot"
    done
}

part_power() {
    power_cut "$here"
}

# Only the volumes' DRBD ports are blocked. With 8.4 the box wins the votes and continues; with 9 it loses quorum.
part_replication() {
    must box "$here" "nft 'table inet cut { chain input { type filter hook input priority 0;
        tcp sport 7000-7998 drop; tcp dport 7000-7998 drop; }; }'"
    until_state 1 nfs degraded 60
    clients_unharmed
    until_serving "running on box$((GENERATION == 8 ? here : there))" "${EXPORTS[@]}"
    must box "$here" "nft delete table inet cut"
}

# The box reaches its clients, but no other box. With 8.4 it is a frozen Primary, and the failover does not wait for it to withdraw
# its addresses (docs/internals/service-unit.md). It has to do that by itself, and they must not return.
part_isolated() {
    [ "$GENERATION" = 9 ] || echo "box$here off" >>"$address_log"
    must "$LAB" cut "box$here" box1
    must "$LAB" cut "box$here" "box$there"
    until_box "$here" 15 "! ip -o address | grep -E '\.5[123]/'"
    until_serving "running on box$there" "${EXPORTS[@]}"
    clients_unharmed
    must "$LAB" mend
    serves_nothing "$here"
}

# The box that loses power also leads.
part_leader() {
    move_to 2 "${EXPORTS[@]}"
    hand_to_box 2
    clients_unharmed
    power_cut 2
    hand_to_box 1
}

# The box has to give its addresses up before it is off, or `one_owner` fails.
part_shutdown() {
    must box "$here" "systemctl --no-block --job-mode=replace-irreversibly start poweroff.target"
    until_serving "running on box$there" "${EXPORTS[@]}"
    eventually 60 sh -c "'$LAB' status | grep '^box$here *off'"
    boot_again "$here"
}

part_drain() {
    must box 1 "for volume in ${EXPORTS[*]}; do echo auto >$V/\$volume/place || exit 1; done; echo drain one-copy=yes >/cluster/nodes/box$here/duty"
    until_serving "running on box[1$there]" "${EXPORTS[@]}"
    until_box 1 180 "grep ^drained /cluster/nodes/box$here/state"
    serves_nothing "$here"
    must box 1 "echo active >/cluster/nodes/box$here/duty"
}

run_part() {
    here=$(server nfs)
    there=$((5 - here))
    say "$1, while box$here serves"
    "part_$1"
    until_synced "${EXPORTS[@]}"
    clients_unharmed
}

need_client
serve_exports 10.77.0. 24
start_clients
for part in $PARTS; do run_part "$part"; done
remove_exports
