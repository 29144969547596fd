#!/bin/bash
# docs/encryption.md as printed, in three boxes. Trimmed thick copies stay equal. The cluster returns unattended from a power cut, and
# waits for a disk that is unlocked late. A marker is on no disk and in no frame, until a disk and a link are left unencrypted.
# First, in one box: LVM's issue_discards does not turn wiped space into noise. PARTS=discards ends the script after that.
# deadline: 3600
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
MARKER=plaintext-marker-$SRANDOM
GROUP=([1]=vault [2]=safe [3]=vault)
images=${LAB_STATE:-$(dirname "$LAB")/../target/lab}/boxes
frames=$images/frames

# write_marker FILE: box1 writes 1 MiB of it.
write_marker() {
    must box 1 "yes $MARKER | dd of=$1 bs=1M count=1 iflag=fullblock conv=fsync status=none"
}

# marker_is_in NAMES: exactly these, among the captured frames and all data and system disks. Ends the capture.
marker_is_in() {
    must "$LAB" capture
    [ "$(stat -c %s "$frames")" -gt $((1 << 20)) ] || fail "the capture has missed the writes"
    expect_eq "where the marker is" "$(cd "$images" && grep -lF "$MARKER" frames disks/*.raw box?/system.raw 2>&1 | xargs)" "$1"
}

# copy_sum N POOL VOLUME: of the volume's part of its LV on box N.
copy_sum() {
    must box "$1" "set -o pipefail; dd if=/dev/holdfast-$2/$3.0 bs=\$(cat $V/$3/size) count=1 iflag=direct status=none | cksum"
}

# A discard on the thick volume is refused or writes zeroes. Either way, its copies stay equal.
trim_log() {
    local sum
    promote 1 log
    write_marker $V/log/device
    must box 1 "blkdiscard $V/log/device 2>/run/said || grep 'not supported' /run/said"
    sum=$(copy_sum 1 thick log)
    expect_eq "the copy on box2" "$(copy_sum 2 thick log)" "$sum"
    write_marker $V/log/device
    demote 1 log
}

# unit_order N BOOT VERBS: what systemd logged of the tunnel and the daemon.
unit_order() {
    box "$1" "journalctl -b $2 -o cat _PID=1" | grep -oE "^($3) (holdfast|wg-quick@wg0)\.service" | sed 's/[@.].*//' | xargs
}

until_wiped() {
    until_box 1 120 "lvs -o lv_tags >/run/tags && grep holdfast.clean /run/tags && ! grep -E 'holdfast.(wipe|dirty)' /run/tags"
}

say "with issue_discards in lvm.conf, wiped space above LUKS still reads as zeroes"
must "$LAB" down
must "$LAB" up --bare 1 --disk-size 192M
must box 1 "rm /etc/systemd/system-generators/systemd-cryptsetup-generator && ln -s /dev/disk/by-id/virtio-box1-d1 /dev/sdb &&
    sed -i 's/^devices {/& issue_discards = 1/' /etc/lvm/lvm.conf && lvmconfig devices/issue_discards | grep =1"
IN=/root block 1 encryption#encrypt-the-disks/1
must box 1 "holdfast init --use vault --address 10.77.0.1 --name lab && systemctl start holdfast"
until_box 1 90 "echo all >/cluster/pools/main/wipe"
until_wiped
GENERATION=$(generation)
make_volume 1 old "size=8M replicas=1"
promote 1 old
write_marker $V/old/device
demote 1 old
remove_volume 1 old
until_wiped
make_volume 1 new "size=16M replicas=1"
must box 1 "cmp -n 16M /dev/holdfast-main/new.0 /dev/zero"
must "$LAB" down
[ "${PARTS:-}" != discards ] || exit 0

must "$LAB" up --bare 3 --disk-size 1G
must "$LAB" capture "$frames"

say "LUKS and WireGuard"
IN=/root
# The lab masks most generators to save time.
all_boxes "rm /etc/systemd/system-generators/systemd-cryptsetup-generator &&
    ln -s /dev/disk/by-id/virtio-\$HOSTNAME-d1 /dev/sdb && systemctl -q enable holdfast"
for number in 1 2 3; do
    block $number encryption#encrypt-the-disks/1 "vault=${GROUP[number]}"
    public[number]=$(block $number encryption#encrypt-the-network/1 10.99.0.1=10.99.0.$number)
done
for number in 1 2 3; do
    for peer in 1 2 3; do
        [ $peer != $number ] || continue
        block $number encryption#encrypt-the-network/2 "PUBLIC_KEY=${public[peer]}" 192.0.2.2=10.77.0.$peer 10.99.0.2=10.99.0.$peer
    done
    block $number encryption#encrypt-the-network/3
done
block 1 encryption#encrypt-the-network/4

say "the cluster"
block 1 encryption#start-the-cluster/1
for number in 2 3; do
    until_box 1 60 "grep -x box1 /cluster/leader"
    block $number encryption#start-the-cluster/2 "vault=${GROUP[number]}" 10.99.0.2=10.99.0.$number "TOKEN=$(box 1 cat /cluster/token)"
done
GENERATION=$(generation)
# Emulated boxes encrypt slowly, and this syncs the whole store.
PATIENCE=$((3 * PATIENCE)) whole_store 3
make_volume 1 db "size=16M place=box1,box2"
use 1 db
write_marker /mnt/db/first
must box 1 "echo '$V/db/device /mnt/db ext4 _netdev,nofail,x-systemd.requires=holdfast-volume@db.service 0 0' >>/etc/fstab"

say "a thick volume has equal copies after a discard, though discarded blocks decrypt to noise"
must box 1 "mkdir /cluster/pools/thick"
for number in 1 2; do
    must box $number "[ \$(lsblk -bdno DISC-MAX /dev/mapper/crypt1) -gt 0 ]"
    must box 1 "echo thick=${GROUP[number]} >/cluster/nodes/box$number/use"
    until_box 1 60 "[ -d /cluster/nodes/box$number/pools/thick ]"
done
make_volume 1 log "size=8M pool=thick place=box1,box2"
trim_log
must box 1 "echo 12M >$V/log/size && holdfast wait log --synced --timeout 300"
trim_log

say "all boxes lose power, and return without a command"
all_boxes sync
for number in 1 2 3; do must "$LAB" power-off box$number; done
for number in 1 2 3; do
    "$LAB" power-on box$number --cold &
    boots[number]=$!
done
for number in 1 2 3; do must wait "${boots[number]}"; done
until_box 1 200 "grep -qx $MARKER /mnt/db/first"
whole_store 3
healthy 200
expect_eq "the order at boot" "$(unit_order 2 0 'Starting|Finished')" "Starting wg-quick Finished wg-quick Starting holdfast"
trim_log

say "box2 reboots, and its disk stays locked"
must box 1 "echo auto >$V/db/place && holdfast wait db --synced --timeout 300"
lvs="lvs --noheadings -o lv_name,lv_uuid -S 'lv_name!~holdfast-meta'"
before=$(all_boxes "$lvs")
must box 2 "sed -i s/nofail/noauto/ /etc/crypttab && systemctl --no-block --job-mode=replace-irreversibly start reboot.target"
until_box 1 200 "grep 'waits for.*safe' /cluster/health"
expect_eq "the order at shutdown" "$(unit_order 2 -1 'Stopping|Stopped')" \
    "Stopping holdfast Stopped holdfast Stopping wg-quick Stopped wg-quick"
write_marker /mnt/db/second
# The copies of a lost disk would be replaced after half a minute.
sleep 50
must box 1 "grep 'waits for.*safe' /cluster/health"
block 2 encryption#a-disk-stays-locked/1
must box 1 "holdfast wait db --synced --timeout 300"
healthy 200
expect_eq "the copies' LVs" "$(all_boxes "$lvs")" "$before"
resynced=$(box 2 'dmesg | grep -w drbd$(drbdadm sh-minor db)' | grep -oP 'will sync \K[0-9]+' | sort -n | tail -n 1)
# Not all 16 MiB. DRBD 9 adds the 4 MiB extents in the activity log of the rebooted Secondary.
((resynced >= 1024 && resynced < (GENERATION == 9 ? 16384 : 8192))) || fail "box2 has resynced '$resynced' KiB after missing 1 MiB"
unmount 1 db
written=$(copy_sum 1 main db)
expect_eq "the copy on box2" "$(copy_sum 2 main db)" "$written"

say "the marker is on no disk and in no frame"
marker_is_in ""

say "the control: the same search finds it with a plain disk, and addresses outside the tunnel"
must "$LAB" capture "$frames"
new_pool plain lvm
plug_into plain 1 256M
make_volume 1 control "size=8M replicas=1 pool=plain"
promote 1 control
write_marker $V/control/device
# The boxes that are still in the tunnel must accept those that have left it.
all_boxes 'wg show wg0 allowed-ips | while read -r key ip; do wg set wg0 peer $key allowed-ips $ip,${ip/.99./.77.}; done'
for number in 1 2; do
    until_box 1 60 "echo 10.77.0.$number >/cluster/nodes/box$number/address"
    until_box 1 120 "drbdsetup show log | grep -F 10.77.0.$number: && grep -x ready $V/log/state"
    healthy 120
done
promote 1 log
write_marker $V/log/device
marker_is_in "frames disks/plain1.raw"
must "$LAB" down
