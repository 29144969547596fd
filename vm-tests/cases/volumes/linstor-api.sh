#!/bin/bash
# What LINSTOR's clients need from a real box: the API under its unit, for root and operators only; a device that can be written as soon
# as the call returns; a guest's live migration; file systems; and a link in /dev/drbd/by-res that follows the volume's name.
# deadline: 600
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
. "$(dirname "$0")/../../lib/guests.sh"
library=$("$(dirname "$LAB")/../tests/linstor/get-python-linstor") || skip "python-linstor cannot be installed"
need_cluster 3
tar -c -C "$library" linstor -C "$(dirname "$LAB")/lib" linstor_client.py | must box 1 "tar -xm -C /tmp"
client="python3 /tmp/linstor_client.py"
as_nobody="setpriv --reuid nobody --regid nogroup --clear-groups"

# http_status [PREFIX]: of a request on box1.
http_status() {
    box 1 "${1:-} bash -ec 'exec 3<>/dev/tcp/127.0.0.1/3370
        printf \"GET /v1/nodes HTTP/1.1\r\nHost: localhost\r\n\r\n\" >&3; read -r _ status _ <&3; echo \$status'"
}

# mounted VOLUME TYPE COMMAND: box1 mounts the volume by its link, and runs the command.
mounted() {
    promote 1 "$1"
    must box 1 "mount -t $2 /dev/drbd/by-res/$1/0 /mnt && $3 && umount /mnt"
}

# link_is_right VOLUME: on box1, as soon as `holdfast wait` returns.
link_is_right() {
    must box 1 "holdfast wait $1 --timeout 300 && [ /dev/drbd/by-res/$1/0 -ef $V/$1/device ]"
}

say "the API is off until it is turned on, and then refuses ordinary users"
must_fail http_status
block 1 api#turn-it-on/1
expect_eq "status for root" "$(http_status)" 200
expect_eq "status for a user" "$(http_status "$as_nobody")" 403
must box 1 "echo nogroup >/cluster/operators"
expect_eq "status for an operator" "$(http_status "$as_nobody")" 200

say "python-linstor creates, writes and deletes"
must box 1 "device=\$($client create db) && [ -b \$device ] && echo written | dd of=\$device conv=fsync status=none"
expect_eq "the size" "$(box 1 blockdev --getsize64 /dev/drbd/by-res/db/0)" $((16 << 20))
expect_eq "the copy on box2" "$(box 2 "dd if=/dev/holdfast-main/db.0 iflag=direct count=1 status=none | head -n 1")" written

say "a guest migrates from box1 to box2, and box1 gives up its role afterwards"
for number in 1 2; do install_qemu $number; done
assemble_guest 1 /dev/holdfast/db
DISK=/dev/holdfast/db start_qemu 1
guest_writes 1
until_box 1 60 "[ $GENERATION = 9 ] || grep fencing /etc/drbd.d/db.res"
must box 1 "$client activate db"
DISK=/dev/holdfast/db receive_qemu 2
migrate_qemu 1 2
guest_writes 2
kill_qemu 1
until_box 1 60 "grep -x box2 $V/db/used-by"
guest_writes 2
guest_had_no_error
kill_qemu 2
must box 1 "$client delete db && [ ! -e $V/db ]"

say "ext4, under a name that is still in the trash"
new_pool fast thin
plug_into fast 1 1G
ONLY=1,2 block 1 proxmox#set-up/1
[ "$GENERATION" = 8 ] || ONLY=3 block 1 proxmox#set-up/1
# The cluster that the scripts share has a thick pool main.
must box 1 "echo fast >/cluster/groups/pve/pool"
must box 1 "mkdir $V/db && echo size=16M group=pve replicas=1 filesystem=ext4 >$V/db/spec"
link_is_right db
mounted db ext4 "echo before >/mnt/letter"

say "the link follows a rollback"
must box 1 "echo 60s >/cluster/snapshot-pause && mkdir $V/db/snapshots/s && holdfast wait db@s --timeout 300"
mounted db ext4 "echo after >/mnt/letter"
demote 1 db
must box 1 "echo s >$V/db/from"
link_is_right db

say "the link follows a rename"
must box 1 "mv $V/db $V/shop"
link_is_right shop
must box 1 "[ ! -L /dev/drbd/by-res/db/0 ]"

say "xfs, under the name that the other volume had"
must box 1 "mkdir $V/db && echo size=300M group=pve replicas=1 filesystem=xfs >$V/db/spec"
link_is_right db
mounted db xfs "[ ! -e /mnt/letter ]"
mounted shop ext4 "grep -x before /mnt/letter"
healthy 60
