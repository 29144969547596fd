#!/bin/bash
# The commands of docs/offsite.md, as printed. box1 to box3 are a cluster. box4 is another site, with an S3 server and a cluster of its own.
# RCLONE names an rclone that has `serve s3`, and RESTIC another restic than the boxes' Debian has. KIND=zfs puts the volume on ZFS.
# deadline: 2700
export LAB_PACKAGES=restic,openssh-server LAB_MEMORY=1024
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
RCLONE=$(command -v "${RCLONE:-rclone}" || :)
"$RCLONE" serve s3 --help 2>&1 | grep -q auth-key || skip "it needs RCLONE=FILE, version 1.65 or later"
target=https://HOST/BUCKET=http://10.77.0.4:9000/bucket

# on_db N SCRIPT: runs with the device as $d, and sets `sum` to its checksum afterwards.
on_db() {
    must box "$1" "set -e; holdfast wait --primary db --timeout 300; d=$V/db/device; $2"
    sum=$(box "$1" "cksum <$V/db/device")
    demote "$1" db
}

write_at() {
    echo "dd if=/dev/urandom of=\$d bs=1M seek=$1 count=$2 conv=fsync status=none"
}

# has_sum N VOLUME SUM
has_sum() {
    expect_eq "$2 on box$1" "$(box "$1" "holdfast wait --primary $2 --timeout 300 && cksum <$V/$2/device")" "$3"
    demote "$1" "$2"
}

must "$LAB" down
must "$LAB" up 4 --bare --disks 0
must "$LAB" install
for number in 1 2 3 4; do
    must "$LAB" add-disk box$number 2G --serial main$number
    [ -z "${RESTIC:-}" ] || must box $number 'cat >/usr/bin/restic' <"$RESTIC"
    case $number in
    1 | 4) enter="init --thin --disk /dev/disk/by-id/virtio-main$number" ;;
    *) enter="join $(box 1 cat /cluster/token)" ;;
    esac
    # The timer is started when its turn comes.
    must box $number "udevadm settle; holdfast $enter && systemctl enable --now holdfast && systemctl stop holdfast-offsite.timer"
    until_box $number 120 "echo 60s >/cluster/snapshot-pause"
done
GENERATION=$(generation)
say "DRBD $GENERATION, $(box 2 restic version)"
must box 4 "cat >/var/tmp/rclone && chmod +x /var/tmp/rclone && mkdir /var/s3 && echo 1 >/cluster/groups/default/replicas &&
    systemd-run /var/tmp/rclone serve s3 --addr 10.77.0.4:9000 --auth-key drill-id,drill-key /var/s3" <"$RCLONE"
whole_store 3
until_box 1 120 "[ -d /cluster/nodes/box3/pools/main ]"
if [ -n "${KIND:-}" ]; then
    new_pool "$KIND" "$KIND"
    for number in 1 2 3; do plug_into "$KIND" $number 1G; done
fi
make_volume 1 db "size=64M place=box2,box3 pool=${KIND:-main}"
on_db 2 "$(write_at 0 12)"
first=$sum

say "the first backup ($SECONDS s)"
until_box 2 120 ": </dev/tcp/10.77.0.4/9000"
block 2 offsite#set-up/1 $target YOUR_ID=drill-id YOUR_KEY=drill-key 7d,4w=9 | must box 4 "cat >/root/secrets; grep -q PASSWORD /root/secrets" || exit
block 2 offsite#set-up/2
date=$(box 2 "cut -d ' ' -f 1 $V/db/backed-up")

say "a standby ($SECONDS s)"
must box 4 "mkdir -p /root/.ssh && ssh-keygen -A && systemctl restart ssh"
for number in 2 3; do
    must box $number "ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 && ssh-keyscan -T 60 -t ed25519 10.77.0.4 >/root/.ssh/known_hosts"
    block 4 offsite#keep-a-standby/1 "PUBLIC_KEY=$(box $number cat /root/.ssh/id_ed25519.pub)"
done
block 2 offsite#keep-a-standby/2 $target @far=@10.77.0.4 "1h=366d keep=9 limit=1M"
on_db 2 "$(write_at 21 1)"
# ZFS also reports old holes, which adds the last segment.
must box 2 "set -o pipefail; holdfast offsite run db | tee /dev/stderr | grep 'read [48]M of 64M'"

say "after growth and a discard, box3 loses power in a run, and the timer of box2 takes over ($SECONDS s)"
must box 1 "echo 96M >$V/db/size && holdfast wait --synced db --timeout 600"
on_db 2 "blkdiscard -f -o 3M -l 6M \$d; $(write_at 80 6)"
id=$(box 1 cat $V/db/id)
must box 3 "systemd-run holdfast offsite run db"
until_box 4 300 "ls /var/s3/bucket/$id/locks | grep ."
must "$LAB" power-off box3
until_box 2 120 "grep 'interrupted on box3' $V/db/backed-up"
must box 2 "systemctl start holdfast-offsite.timer"
until_box 2 600 "! grep -E 'interrupted|running' $V/db/backed-up"
must box 2 "systemctl stop holdfast-offsite.timer; cat $V/db/backed-up; ! grep failed $V/db/backed-up &&
    journalctl -u holdfast-offsite | grep 'db: read' && ! journalctl | grep drill-key"
expect_eq "the snapshots that are left" "$(box 2 "ls $V/db/snapshots | wc -l")" 1

say "one volume as of a date ($SECONDS s)"
block 2 offsite#restore-one-volume/1 "DATE=$date"
has_sum 2 db-old "$first"

say "the cluster is lost: failover to the standby, a full restore, and a raw image ($SECONDS s)"
for number in 1 2; do must "$LAB" power-off box$number; done
last=$sum
on_db 4 "$(write_at 0 1)" # as a partial transfer would
sum=$last
until_box 4 60 "grep -x -- - $V/db/used-by"
block 4 offsite#keep-a-standby/3
has_sum 4 db "$sum"
must box 4 "rmdir $V/db/snapshots/*"
until_box 4 60 "rmdir $V/db"
block 4 offsite#recover-from-total-loss/1 $target "/root/secrets=/root/secrets place=auto pool=main replicas=1"
has_sum 4 db "$sum"
backup=$(block 4 offsite#restore-without-holdfast/1 $target "VOLUME_ID=$id" | grep -o 'complete=[0-9a-f]*' | tail -n 1)
IN="/root; set -a; . ./secrets" block 4 offsite#restore-without-holdfast/2 $target "VOLUME_ID=$id" "BACKUP_ID=${backup#*=}"
expect_eq "the raw image" "$(box 4 'cksum </root/db.raw')" "$sum"
must "$LAB" down
