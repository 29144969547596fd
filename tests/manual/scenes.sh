# The blocks of the manual that need no real device. Each scene has a sandbox of its own. It sets up what the text around a block
# assumes, runs the block, and checks the result. sandbox.sh has the functions, vm-tests/cases/volumes/manual.sh the other blocks.
# shellcheck shell=bash

scene_readme() {
    block README#try-it-without-disks/2
    ends_with volumes/db/state ready
}

scene_try() {
    block try#the-sandbox/2
    cd /tmp/lab/box2/volumes || exit
    block try#the-sandbox/3
    ends_with . 'db web'
}

scene_checks() {
    block install#check-the-result/1
    block boxes#reboot/1
}

scene_settings() {
    volume db
    BETWEEN='cat heal-after >>/tmp/seen; echo 5m >heal-after' block backup#settings/1
    ends_with /tmp/seen '1h 5m 1h'
}

scene_definitions() {
    block volumes#create-a-file-system/1
    ends_with volumes/web/state ready
    block volumes#a-volume-without-copies/1
    ends_with volumes/later/on/box3/kind replica
    volume db
    block volumes#properties/1
    ends_with volumes/db/properties 'owner=sales'
}

scene_box_removal() {
    volume db place=box1,box3
    echo auto >volumes/db/place
    block boxes#replace-a-box/1
    ends_with nodes 'box1 box2'
    cluster 3
    volume db place=box1,box2
    block boxes#remove-a-box/1
    ends_with nodes 'box1 box2'
}

scene_dropped_copy() {
    local alternative
    for alternative in 1 2; do
        cluster 4
        volume db place=box2,box3
        echo auto >volumes/db/place
        model 'ask box1 rmdir nodes/box3' 'stop box3' 'run 10s' 'rmdir volumes/db' 'run 10s'
        mv trash/db@* volumes/db
        model 'run 10s' 'start box3' quiet
        ONLY=$alternative block boxes#an-interrupted-removal/1 'TIME=*'
        ends_with nodes 'box1 box2 box4'
    done
}

scene_addresses() {
    volume db
    ip link add eth0 type bridge
    ip address add 10.0.0.2/24 dev eth0
    block boxes#change-an-address/1
    ends_with nodes/box2/address 10.0.0.9
    ip address show eth0 | grep -F 10.0.0.9 || fail "eth0 has lost its new address"
    block boxes#all-boxes-are-in-another-network/1
    ends_with nodes/box3/address 10.5.0.3
    block boxes#a-second-network/1
    ends_with nodes/box3/second-address 10.1.0.3
    cluster 3
    block boxes#from-ipv4-to-ipv6/1
    ends_with nodes/box2/address '*fd00::2*'
}

scene_access() {
    local key
    useradd anna
    groupadd webteam
    mkdir groups/web
    block security#operators/1
    ends_with groups/web/operators webteam
    key=$(cat nodes/box3/key)
    block security#rotate-a-key/1
    ends_with nodes/box3/key "!($key|new)"
}

scene_disks() {
    local disk=nodes/box2/disks/sdc
    model 'plug box2 sdc 4G ext4' quiet
    block disks#exclude-a-disk/1
    model 'wipe box2 sdc' 'run 10s'
    ends_with $disk/state blank
    model 'fill box2 sdc ext4' quiet
    block disks#a-disk-that-is-not-blank/1 "WD-WX41A=$(cat $disk/serial)"
    ends_with $disk/state claimed
    block disks#remove-a-disk/1
    ends_with $disk/state blank
    model 'fill box2 sdc vg=vg0' quiet
    block disks#adopt-a-volume-group/1
    ends_with nodes/box2/pools 'main old'
    block disks#pools/1
    ends_with pools/ssd/claim '*size>=100G*'
}

scene_metadata_area() {
    model 'plug box2 sdc 4G' 'run 10s' quiet
    volume db place=box1,box2
    block disks#lvms-metadata-area/1
    ends_with nodes/box2/disks/sdb/state claimed
    ends_with health 'ok *'
}

scene_rollback_on_84() {
    cluster 3 8
    mkdir pools/fast
    echo thin >pools/fast/kind
    pool fast box1 box2
    volume db pool=fast
    holdfast wait --primary db
    ONLY=1,2 block snapshots#take-a-snapshot/1
    mount --mkdir -t tmpfs none /srv/db
    block snapshots#roll-back/1
    ends_with volumes/db/snapshots 'before-upgrade undo-*'
}

scene_snapshots() {
    volume db
    ONLY=1,2 block snapshots#create-a-thin-pool/1
    for box in box1 box2 box3; do
        model "plug $box sdc 4G" quiet
        ONLY=3,4 block snapshots#create-a-thin-pool/1 box1=$box
    done
    ONLY='5,$' block snapshots#create-a-thin-pool/1
    ends_with volumes/db/state ready
    block snapshots#take-a-snapshot/1
    ends_with volumes/db/snapshots ''
    mkdir groups/shop
    volume cart group=shop pool=fast
    block snapshots#take-a-snapshot/2
    ends_with volumes/cart/snapshots nightly
    ONLY=1,2 block snapshots#take-a-snapshot/1
    block snapshots#clone/1
    ends_with volumes/test/state ready
    block snapshots#clone/2
    ends_with volumes/copy/state ready
    mount --mkdir -t tmpfs none /srv/db
    ONLY=1 block snapshots#roll-back/1
    ONLY=3 block snapshots#roll-back/1
    ends_with volumes/db/snapshots 'before-upgrade undo-*'
    block snapshots#schedules/1
    model 'run 120s'
    ends_with volumes/db/snapshots 'auto-*'
    mkdir -p volumes/log
    block offsite#sets/1
    ends_with volumes/log/set shop
}

scene_zfs() {
    mkdir pools/fast
    block snapshots#zfs/1
    ends_with pools/fast/kind zfs
}

# The sandbox has no devices to mount, so vm-tests/cases/volumes/manual.sh runs the last line of the failover.
scene_dead_box() {
    local layout boxes drbd
    for layout in {2,3}:{8,9}; do
        IFS=: read -r boxes drbd <<<"$layout"
        cluster "$boxes" "$drbd"
        volume db place=box1,box2
        holdfast wait --primary db
        model 'use db box1' 'put db box1'
        on box2
        model 'power-off box1' 'run 30s'
        [ "$boxes" = 3 ] || { holdfast continue-without box1 --yes && holdfast takeover --yes=box2; }
        ONLY=$((drbd == 8 ? 1 : 2)),2 block recovery#a-box-dies/1
        model 'use db box2' 'get db box2'
        ends_with volumes/db/used-by box2
        ends_with volumes/db/state 'degraded*'
        block recovery#a-box-dies/2
        ends_with nodes 'box2?( box3)'
    done
}

scene_dead_disk() {
    volume db place=box1,box2
    model 'break-disk box2 sdb' 'use db box1' 'put db box1' 'run 60s'
    block recovery#a-disk-dies/1
    model 'plug box2 sdc 100G' 'run 60s'
    ends_with volumes/db/state ready
}

scene_dead_disk_with_last_copies() {
    volume scratch replicas=1 place=box2
    volume db replicas=1 place=box2
    mkdir volumes/db/snapshots/monday
    model 'run 60s'
    echo replicas=2 place=box1,box2 >volumes/db/spec
    model 'run 60s' 'pull-idle box2 sdb' 'run 60s'
    block recovery#a-disk-dies/2
    model 'plug box2 sdc 100G' 'run 60s'
    ends_with volumes/db/state ready
    [ ! -e volumes/scratch ]
}

scene_split_brain() {
    cluster 2 8
    volume db place=box1,box2
    echo primary >volumes/db/on/box2/role
    model quiet 'use db box2' 'cut box1 box2' 'run 10s' 'put db box2' 'power-off box2' 'run 10s'
    holdfast continue-without box2 --yes
    holdfast wait --primary db
    model 'use db box1' 'put db box1' 'unuse db box1' 'power-on box2' 'run 5s' mend 'run 20s'
    grep 'split brain' health
    mount --mkdir -t tmpfs none /srv/db
    block recovery#split-brain/1
    ends_with volumes/db/state ready
    ends_with trash 'db.dropped@*'
}

scene_lost_boxes() {
    cluster 5
    volume db replicas=3 place=box2,box4,box5
    model 'power-off box4' 'power-off box5' 'run 60s'
    block recovery#permanent-loss-of-a-copy-or-quorum/1
    ends_with volumes/db/state 'degraded*'
    cluster 2
    on box2
    model 'power-off box1' 'run 60s'
    # It asks on a terminal.
    export -f block fail
    script -qec 'block recovery#no-leader/1' /dev/null <<<yes
    ends_with leader box2
}

scene_two_boxes() {
    cluster 2
    volume db
    on box2
    model 'power-off box1' 'run 60s'
    ends_with volumes/db/state 'stopped*'
    export -f block fail
    script -qec 'block recovery#with-two-boxes/1' /dev/null <<<yes | grep '^db: opens on this box'
    ends_with volumes/db/state 'degraded*'
    ends_with leader -
    model 'power-on box1' 'run 60s'
    block proxmox#set-up/2
    ends_with fencing external
}

scene_existing_storage() {
    model 'plug box2 sdc 4G vg=pve/data' quiet
    block storage#add-or-release-storage/1
    ends_with pools/fast/kind thin
    block storage#add-or-release-storage/2
    ends_with nodes/box2/use none
}

scene_power_failure() {
    volume db place=box1,box3
    volume web place=box1,box3
    { holdfast continue-without box3 2>&1 || true; } | grep '"box3" is running'
    model 'use db box3' 'put db box3' 'run 2s' 'power-off box2' 'power-off box3' 'power-off box1'
    model 'power-on box1' 'power-on box2' 'run 60s'
    on box1
    ends_with volumes/web/state 'degraded*'
    { holdfast continue-without box3 </dev/null 2>&1 || true; } | grep 'nobody can confirm'
    ends_with volumes/db/state 'stopped*'
    export -f block fail
    script -qec 'block recovery#power-failure/1' /dev/null <<<yes | grep '^db: continues on box1'
    ends_with volumes/db/state 'degraded*'
    model 'power-on box3' 'run 60s'
    ends_with volumes/db/state ready
    ends_with trash 'db.dropped@*'
}

scene_trash() {
    volume db
    BETWEEN="model 'run 5s'" block volumes#remove-and-undo/1 '20260301T120000Z=*'
    ends_with volumes db
}

scene_one_copy() {
    volume db place=box1,box2
    block volumes#moves-on-drbd-84/1
    ends_with volumes/db/on/box3/kind replica
}

scene_copies() {
    volume db place=box1,box2
    block volumes#copies/1
    ends_with volumes/db/on box2
    cluster 4
    volume db place=box1,box2
    model 'mkdir volumes/db/on/box3' 'write volumes/db/on/box3/kind client' quiet
    block volumes#diskless-clients/1
    ends_with volumes/db/state ready
}

scene_many_copies() {
    cluster 10 9 2T
    mkdir volumes/db
    block volumes#more-than-7-copies/1
    grep -x 31 volumes/db/peers
}

scene_labels() {
    volume db place=box1,box2
    echo auto >volumes/db/place
    echo rack=r1 >nodes/box2/labels
    echo rack=r2 >nodes/box3/labels
    block placement#spread-over-racks/1
    ends_with volumes/db/on/box3/kind replica
    cluster 3
    volume db
    echo zone=a >nodes/box2/labels
    echo zone=b >nodes/box3/labels
    block placement#copies-by-label/1
    ends_with volumes/db/replicas 3
}

scene_rooms() {
    cluster 5
    volume db
    echo room=a | tee nodes/box{1,2}/labels
    echo room=b | tee nodes/box{3,4}/labels
    block placement#two-rooms-and-a-witness/1
    ends_with health 'ok sandbox*'
    block placement#a-copy-where-the-volume-is-used/1
    ends_with groups/default/local-after 10m
}

scene_balance() {
    local name
    cluster 4 8 4G
    echo drain >nodes/box4/duty
    for name in a b c d e f g h i j k l; do mkdir volumes/$name && echo 300M >volumes/$name/size; done
    echo active >nodes/box4/duty
    model quiet

    holdfast balance | head -n 1 | grep -q '^On DRBD 8.4' || fail "the warning is not first"
    # The model's clock runs at real speed, unless it is driven.
    while sleep 0.5; do echo 'run 5s' >/tmp/lab/control; done &
    ! timeout 1 holdfast balance --apply || fail "it was not interrupted"
    block placement#balance/1
    kill $!
    [ "$(holdfast balance --apply | tail -n 1)" = 'pool main: nothing to move' ] || fail "a second run has moves"
    ends_with nodes/box4/volumes '? ? ? ? ?*'
}

scene_pool_in_place() {
    volume db place=box1,box2
    pool ssd box1 box2
    block volumes#another-pool/2
    ends_with pools/main/promised '[0-9][0-9][0-9]M'
    ends_with volumes/db/pool ssd
}

scene_pools_and_groups() {
    volume db
    pool ssd box1 box2 box3
    block volumes#another-pool/1
    ends_with pools/ssd/promised '[1-9]*'
    block volumes#groups/1
    ends_with volumes/db/group quick
    mkdir groups/far
    block volumes#drbd-options/1
    ends_with groups/far/options 'protocol=A*'
}

scene_devices() {
    cluster 3
    block volumes#several-devices-in-one-volume/1
    ends_with volumes/db/devices/1/size 4G
}

scene_verify() {
    volume db place=box1,box2
    model 'rot db box2'
    block volumes#verify-and-repair/1
    ends_with volumes/db/checked '* differ *'
    block volumes#verify-and-repair/2
    ends_with health 'ok *'
    block volumes#disks-of-virtual-machines/1
    ends_with volumes/db/properties 'holdfast/guest=yes'
}

scene_migration() {
    volume vm1 place=box1,box2
    ONLY='1p;3' block guests#migrate-without-a-service/1
    model 'use vm1 box1' 'use vm1 box2' 'run 1s' 'unuse vm1 box1'
    ONLY=5 block guests#migrate-without-a-service/1
    ends_with volumes/vm1/used-by box2
}

scene_monitoring() {
    volume db
    model 'run 10s'
    block monitoring#watch-the-cluster/1 | grep 'db .* ready'
    block monitoring#scripts-and-nagios/1 | grep -x 'db 2'
    block monitoring#events/1 | grep 'redundancy . full'
    block monitoring#report-a-bug/1
    tar -tf /tmp/holdfast-report-*.tar.gz | grep cluster/status.json
}

scene_api() {
    echo 127.0.0.1 box1 >/etc/hosts
    holdfast api --socket /tmp/lab/sockets/box1 >/tmp/api &
    until grep -q 127.0.0.1:3370 /tmp/api; do kill -0 $! && sleep 0.02 || exit; done
    block api#credentials/1 | grep '^holdfast_'
    block api#credentials/2
    ends_with credentials none
}

scene_services() {
    block services#serve-a-volume/1 20G=64M
    ends_with volumes/db/pending -
    holdfast backup /tmp/settings
    echo none >volumes/db/serve
    holdfast restore /tmp/settings
    ends_with volumes/db/serve 'mount=/srv/db options=nosuid,nodev address=192.0.2.50/24'
    ends_with volumes/db/serving stopped
    echo box1 box2 >volumes/db/place
    model quiet
    block services#move-or-stop-it/1
    ends_with volumes/db/serving none
}

scene_service_on_two_boxes() {
    cluster 2
    volume db
    echo mount=/srv/db >volumes/db/serve
    echo box1 >volumes/db/serve-on
    echo box2 >preferred-leader
    on box2
    model quiet 'power-off box1' 'run 30s'
    holdfast continue-without box1 --yes
    block services#two-boxes/1
    ends_with volumes/db/serving 'running on box2'
}
