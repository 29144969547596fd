#!/bin/bash
# docs/kubernetes.md as printed, with kubelets and pods in three boxes. PARTS selects among the scenes after the set-up.
# deadline: 7200
# shellcheck source=../lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=../lib/kubernetes.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/kubernetes.sh"

boot() {
    local number installs=()
    must "$LAB" down
    must "$LAB" up 3 --thin --disk-size 16G
    GENERATION=$(generation)
    CLASS=holdfast
    [ "$GENERATION" = 9 ] || CLASS=holdfast-drbd8
    whole_store 3
    # Emulated boxes that also run pods are too slow for the default.
    must box 1 'echo 60s >/cluster/snapshot-pause'
    start_control_plane

    for number in 1 2 3; do
        install_kubelet $number &
        installs+=($!)
    done
    for number in "${installs[@]}"; do must wait "$number"; done
}

# fetch_credentials NAME: copies /root/NAME of box1 to where `kubectl` is.
fetch_credentials() {
    box 1 "tar -C /root -c $1" | must tar -C "$work" -x
}

describe_node_pod() {
    kubectl -n holdfast describe pods -l app=csi-node
}

# use_secret DIRECTORY: replaces the Secret, and the pod of the node `stranger`.
use_secret() {
    kubectl -n holdfast create secret generic holdfast-api --from-file="$1" --dry-run=client -o yaml | must kubectl replace -f -
    must kubectl -n holdfast delete pods -l app=csi-node --field-selector spec.nodeName=stranger
}

# box3 is the only node, under another name and without its API.
mistakes() {
    must box 3 'echo OPTIONS=--hostname-override=stranger >/etc/kubernetes/environment && systemctl start kubelet'
    until_prints 200 'Message: +Node stranger is not a holdfast box' describe_node_pod
    must box 3 'systemctl -q enable --now holdfast-api'
    until_prints 200 'failed to get node: 404 Not Found' describe_node_pod

    must box 1 'holdfast api issue old /root/old && holdfast api revoke old'
    fetch_credentials old
    use_secret "$work/old"
    until_prints 200 'a valid token or client certificate is required' describe_node_pod
    cp "$work/crt" "$work/old/ca.crt"
    use_secret "$work/old"
    until_prints 200 'certificate signed by unknown authority' describe_node_pod

    must box 3 'systemctl stop kubelet && rm /etc/kubernetes/environment'
    must kubectl delete node stranger
    must kubectl -n holdfast delete pods --all --force
    use_secret "$work/kubernetes"
}

set_up() {
    ONLY=1 block 1 kubernetes#set-up/1
    fetch_credentials kubernetes
    ONLY='2,$' host_block kubernetes#set-up/1 /root/kubernetes="$work/kubernetes"
    ! wants mistakes || mistakes
    all_boxes 'systemctl -q enable --now holdfast-api kubelet'
    until_prints 200 '^3$' kubectl -n holdfast get ds/csi-node -o 'jsonpath={.status.numberReady}'
    rolled_out holdfast deploy/csi-controller
}

first_claim() {
    host_block kubernetes#claim-a-volume/1 "storageClassName: holdfast=storageClassName: $CLASS"
    writer db db
    writes db
    must box 1 "holdfast wait --synced --timeout 300 $(volume_of db)"
}

only_db_is_left() {
    until_box 1 200 "[ \$(ls $V | wc -l) = 1 ] && [ -z \"\$(ls $V/*/snapshots)\" ]"
}

kibibytes_of() {
    kubectl exec "$1-0" -- df --output=size /data | tail -n 1
}

resize() {
    must kubectl patch pvc db --patch 'spec: {resources: {requests: {storage: 2Gi}}}'
    until_prints 200 '^2Gi$' kubectl get pvc db -o 'jsonpath={.status.capacity.storage}'
    (($(kibibytes_of db) > 1900000)) || fail "the file system has not grown"
    writes db
}

snapshots() {
    local before
    ONLY='2,$' host_block kubernetes#snapshots/1
    before=$(counted db)
    host_block kubernetes#snapshots/2 "storageClassName: holdfast=storageClassName: $CLASS"
    writer restored db-restored
    found restored "$before"
    writes db

    remove_writers restored
    must kubectl delete pvc/db-restored volumesnapshot/db-1
    only_db_is_left
}

group_snapshot() {
    local before member
    claim orders 64Mi
    writer orders orders
    writes orders
    must kubectl label pvc db app=shop
    host_block kubernetes#several-claims-at-once/1
    rolled_out holdfast deploy/csi-controller
    rolled_out kube-system deploy/snapshot-controller

    before=$(counted orders)
    host_block kubernetes#several-claims-at-once/2
    until_prints 200 '^true true$' kubectl get volumesnapshots -o 'jsonpath={.items[*].status.readyToUse}'
    member=$(kubectl get volumesnapshots -o 'jsonpath={.items[?(@.spec.source.persistentVolumeClaimName=="orders")].metadata.name}')
    claim restored 64Mi "dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: $member}"
    writer restored restored
    found restored "$before"
    writes db

    remove_writers restored orders
    must kubectl delete pvc/restored pvc/orders volumegroupsnapshot/shop-1
    only_db_is_left
    # Emulated boxes have no CPU to spare.
    must kubectl -n kube-system scale deploy/snapshot-controller --replicas 0
}

# start_guest VOLUME: a process in box2 writes to the raw device, and waits in an outage as a guest does.
start_guest() {
    make_volumes size=32M "$1"
    must box 1 "echo on-no-quorum=suspend-io >$V/$1/options && holdfast wait $1"
    must box 2 'cat >/root/numbered_blocks.py' <"$repo/vm-tests/lib/numbered_blocks.py"
    must box 2 "setsid python3 /root/numbered_blocks.py write $V/$1/device /run/$1 >/run/$1.error 2>&1 & echo \$! >/run/$1.pid"
    guest_goes_on "$1"
}

guest_goes_on() {
    until_box 2 100 "[ -s /run/$1.error ] || [ \$(wc -l </run/$1.acked) -gt $(($(acked 2 "$1") + 2)) ]"
    no_write_error 2 "$1"
}

# The service `app` on box2. Its unit notes the time of its first synced write.
start_service() {
    local number
    for number in 2 3; do
        must box $number 'cat >/etc/systemd/system/app.service && sync' <<<"[Service]
ExecStart=bash -c 'dd if=/etc/hostname of=/mnt/app/box conv=fsync && echo \$\$EPOCHREALTIME >/run/first-write && exec sleep infinity'"
    done
    make_volumes "size=32M filesystem=ext4" app
    must box 1 "echo mount=/mnt/app options=nosuid,nodev units=app.service >$V/app/serve"
    until_serving 'running on box.' app
    move_to 2 app
}

# take_snapshot VOLUME...: of all at once, and sends them as a backup does.
take_snapshot() {
    box 2 "printf '%s\n' $* | xargs -P 0 -I % sh -c 'mkdir $V/%/snapshots/s && holdfast send %@s >/dev/null && rmdir $V/%/snapshots/s'"
}

# agent_log N [OPTION]
agent_log() {
    kubectl -n holdfast logs "${@:2}" "$(kubectl -n holdfast get pods -l app=failover --field-selector "spec.nodeName=box$1" -o name)"
}

# Without the overlay's `drbdsetup`, the controller turns a snapshot into I/O errors.
hazard() {
    local round
    cp -r "$repo/packaging/kubernetes/failover" "$work/unguarded"
    sed -i '/name: PATH/d' "$work/unguarded/agent.yaml"
    must kubectl apply -k "$work/unguarded"
    rolled_out holdfast ds/failover

    start_guest victim
    for ((round = 1; ; round++)); do
        take_snapshot victim || true
        ! box 2 'grep "Input/output error" /run/victim.error' || break
        ((round < 5)) || fail "5 snapshots did no harm"
    done
    say "the unguarded controller broke a writer with snapshot $round"

    must kubectl delete -k "$work/unguarded" --cascade=foreground
    must box 1 "rmdir $V/victim/snapshots/* 2>/dev/null; true"
    remove_volume 1 victim
}

# With it, neither a service, nor a guest, nor a pod that is still in its init container notices a snapshot.
guarded() {
    local round
    host_block kubernetes#automatic-on-drbd-9/1
    rolled_out holdfast ds/failover
    start_service
    start_writer 2 app
    start_guest guest
    claim early 64Mi
    LIST=initContainers writer early early
    writes early

    for ((round = 1; ; round++)); do
        must take_snapshot app guest "$(volume_of early)"
        ! agent_log "$(node_of early-0)" | grep 'is not demoted: it is not shown as suspended' || break
        ((round < 5)) || fail "the controller has not seen any of 5 pauses"
    done
    writes early
    guest_goes_on guest
    stop_writer 2 app

    remove_writers early
    must kubectl delete pvc early
}

# demoted_since SECONDS: the resources that the controller on box2 has tried to demote.
demoted_since() {
    agent_log 2 "--since=$((SECONDS - $1))s" | sed -n "s/.*force demotion of resource '\([^']*\)'.*/\1/p" | sort -u
}

# box2 loses the other boxes, but not Kubernetes. It leads, and has a pod and a guest. Only the pod is ended.
isolated() {
    local volume begin
    volume=$(volume_of db)
    hand_to_box 2
    expect_eq "the pod's box" "$(node_of db-0)" 2
    follow db
    begin=$SECONDS
    must "$LAB" cut box2 box1
    must "$LAB" cut box2 box3
    left db 2
    found db "$(last_seen db)"
    until_box 2 100 "! grep $volume /proc/mounts"
    expect_eq "the demoted volumes" "$(demoted_since "$begin")" "$volume"

    must "$LAB" mend
    guest_goes_on guest
    stop_writer 2 guest
    must box 2 "python3 /root/numbered_blocks.py check $V/guest/device /run/guest"
    remove_volume 1 guest
    back 2
}

# The worst case: box2 has the pod, and the controller that holds the leases.
gather_on_box2() {
    must kubectl cordon box1 box3
    must kubectl -n holdfast scale deploy/csi-controller --replicas 0
    must kubectl -n holdfast wait --for delete --timeout 10m pods -l app=csi-controller
    must kubectl -n holdfast scale deploy/csi-controller --replicas 1
    must kubectl delete pod db-0
    rolled_out holdfast deploy/csi-controller
    writes db
    must kubectl uncordon box1 box3
    must kubectl -n holdfast scale deploy/csi-controller --replicas 2
    rolled_out holdfast deploy/csi-controller
    expect_eq "the pod's box" "$(node_of db-0)" 2
}

power_cut() {
    local number device cut mounted written service
    gather_on_box2
    move_to 2 app
    must box 1 "holdfast wait --synced --timeout 300 app"
    device=$(box 2 readlink -f "$V/$(volume_of db)/device")
    for number in 1 3; do
        must box $number "rm -f /run/first-write; setsid findmnt --poll=mount -no SOURCE 2>&1 |
            { grep -q -m 1 '^$device$' && echo \$EPOCHREALTIME >/run/mounted; } &>/dev/null &"
    done
    follow db

    must "$LAB" power-off box2
    cut=$EPOCHREALTIME
    left db 2
    found db "$(last_seen db)"
    mounted=$(box "$(node_of db-0)" cat /run/mounted)
    written=$(date +%s.%N -d "$(kubectl logs --timestamps db-0 | sed -n '2s/ .*//p')")
    service=$(box 3 cat /run/first-write)
    awk -v cut="$cut" -v mounted="$mounted" -v written="$written" -v service="$service" 'BEGIN {
        printf "after the power cut: the service wrote at %.1f s; the claim was mounted at %.1f s, and the pod wrote at %.1f s\n",
            service - cut, mounted - cut, written - cut
        printf "ratio without the start of the container: %.2f (goal 3)\n", (mounted - cut) / (service - cut) }'

    must "$LAB" power-on box2
    back 2
    writes db
}

by_hand() {
    gather_on_box2
    follow db
    must "$LAB" power-off box2
    host_block kubernetes#by-hand/1 box1=box2
    left db 2
    found db "$(last_seen db)"

    must "$LAB" power-on box2
    until_box 2 100 'pgrep -x kubelet'
    host_block kubernetes#by-hand/2 box1=box2
    back 2
    writes db
}

boxes_of_claim() {
    kubectl get pv "$(volume_of "$1")" -o 'jsonpath={.spec.nodeAffinity..values[*]}' | xargs -n 1 | sort | xargs
}

# The idle copy moves to the third box, and then the pod does.
moved_copy() {
    local volume here idle third count
    host_block kubernetes#follow-a-moved-copy-on-drbd-84/1
    volume=$(volume_of db) here=box$(node_of db-0)
    idle=$(boxes_of_claim db | xargs -n 1 | grep -vx "$here")
    third=$(printf 'box%s\n' 1 2 3 | grep -vx -e "$here" -e "$idle")
    must box 1 "echo $third one-copy=yes >$V/$volume/on/$idle/move-to && holdfast wait --synced --timeout 900 $volume"
    until_prints 100 "^($here $third|$third $here)$" boxes_of_claim db
    writes db

    count=$(counted db)
    must kubectl cordon "$here"
    must kubectl delete pod db-0
    found db "$count"
    expect_eq "the pod's box" "box$(node_of db-0)" "$third"
    must kubectl uncordon "$here"
    expect_eq "the reclaim policy" "$(kubectl get pv "$volume" -o 'jsonpath={.spec.persistentVolumeReclaimPolicy}')" Delete
}

# This needs nothing of the overlays, and emulated boxes are too slow for both drivers. So it is the last scene.
shared() {
    local number
    remove_writers db
    must kubectl delete namespace holdfast --wait=false

    block 1 kubernetes#shared-volumes/1 100G=256M 192.0.2.=10.77.0.
    ONLY=2 host_block kubernetes#shared-volumes/2
    rolled_out kube-system ds/csi-nfs-node deploy/csi-nfs-controller
    host_block kubernetes#shared-volumes/3 192.0.2.=10.77.0.

    for number in 1 2 3; do NUMBERS=box$number writer "on$number" uploads $number; done
    for number in 1 2 3; do
        writes "on$number"
        expect_eq "the box of on$number" "$(node_of "on$number-0")" $number
    done
    shared_faults
}

# resumed NAME: its box has booted, and the pod has lost nothing.
resumed() {
    local count
    count=$(last_seen "$1")
    eventually 200 counted_beyond "$1" $((count + 2))
    (($(kubectl logs "$1-0" | sed -n 's/^found //p') >= count)) || fail "$1 has lost some of $count numbers"
}

# others_write N: the pods on the other boxes continue without an error.
others_write() {
    local number
    for number in 1 2 3; do [ $number = "$1" ] || writes "on$number"; done
}

# Each box has a pod, so the serving box mounts its own export.
shared_faults() {
    local first second third begin count
    must box 1 "holdfast wait --synced --timeout 900 shared"
    first=$(server shared)
    say "box$first serves, and loses power ($SECONDS s)"
    follow "on$first"
    must "$LAB" power-off "box$first"
    others_write "$first"
    must "$LAB" power-on "box$first"
    back "$first"
    resumed "on$first"

    second=$(server shared)
    say "box$second serves, and shuts down with its pods running ($SECONDS s)"
    follow "on$second"
    begin=$SECONDS
    must box "$second" "systemctl --no-block --job-mode=replace-irreversibly start poweroff.target"
    eventually 60 sh -c "'$LAB' status | grep '^box$second *off'"
    say "it was off after $((SECONDS - begin)) s"
    third=$((6 - first - second))
    writes "on$third"
    eventually 100 counted_beyond "on$first" "$(counted "on$first")"
    must "$LAB" power-on "box$second"
    back "$second"
    resumed "on$second"

    say "another box reads the file that was open throughout ($SECONDS s)"
    count=$(counted "on$third")
    seq -f %07g "$count" | must cmp - <(kubectl exec "on$first-0" -- head -n "$count" "/data/box$third")
}

full_pool() {
    must box 1 'echo 1 >/cluster/pools/main/overcommit'
    claim huge 100Gi
    writer huge huge
    until_prints 100 'box. has too little space in pool main' kubectl describe pvc huge
    remove_writers huge
    must kubectl delete pvc huge
    must box 1 'echo 100 >/cluster/pools/main/overcommit'
    only_db_is_left
}

need_kubernetes
# Keep this order. group_snapshot needs snapshots, and isolated and power_cut need guarded.
if [ -n "${DRBD_MODULES:-}" ]; then
    : "${PARTS:=mistakes snapshots group_snapshot resize full_pool hazard guarded isolated power_cut shared}"
else
    : "${PARTS:=mistakes snapshots group_snapshot resize full_pool moved_copy by_hand shared}"
fi

boot
set_up
first_claim
for part in ${PARTS/mistakes/}; do
    say "$part ($SECONDS s)"
    "$part"
done
say "all passed in $SECONDS s"
