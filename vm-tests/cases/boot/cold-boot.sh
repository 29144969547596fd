#!/bin/bash
# All boxes lose power at once, under writes. Two of them come back and bring their volume up without any leader, and have one again;
# then the one comes back that led. No wish and nothing acknowledged is lost. Then again, with the volume in /etc/fstab: it is
# mounted by itself before what comes after remote-fs.target.
# deadline: 1000
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

make_volume 1 db "size=64M place=box2,box3"
must box 1 "mkdir $V/wish /cluster/groups/mine && echo group=mine place=box1,box3 >$V/wish/spec"
use 2 db
must box 2 "head -c 10000000 /dev/urandom >/mnt/db/file && sha256sum /mnt/db/file >/mnt/db/sum && sync"
start_writer 2 db
must box 3 "mkdir $V/last"
wishes=$(box 1 'cd /cluster && grep -r . name id volumes/*/spec volumes/*/id pools/*/kind groups nodes/*/disks/*/pool')
[ -n "$wishes" ] || fail "there are no wishes"
count=$(acked 2 db)

say "no power anywhere"
for number in 1 2 3; do must "$LAB" power-off box$number; done

say "box2 and box3 have power again"
for number in 2 3; do must "$LAB" power-on box$number; done
for number in 2 3; do
    until_box $number 180 "grep -x UpToDate $V/db/on/box2/disk && grep -x UpToDate $V/db/on/box3/disk"
done
until_state 3 db ready 120
box 2 "cat /cluster/status; cat /cluster/health"
expect_eq "last wish" "$(box 2 cat $V/last/state)" unsized
until_box 2 120 "grep -xE 'box[23]' /cluster/leader"
must box 2 "mkdir $V/new && rmdir $V/new"

say "box1 too, which led before"
must "$LAB" power-on box1
for number in 1 2 3; do until_box $number 240 "grep -xE 'box[123]' /cluster/leader && grep -x ok /cluster/health"; done
for number in 1 2 3; do
    expect_eq "wishes on box$number" \
        "$(box $number 'cd /cluster && grep -r . name id volumes/*/spec volumes/*/id pools/*/kind groups nodes/*/disks/*/pool')" \
        "$wishes"
done

say "and the data is there"
# On 8.4 box2 was Primary by a wish, which is kept.
[ "$GENERATION" = 9 ] || until_box 2 60 "grep -x box2 $V/db/used-by"
mount_on 2 db
must box 2 "sha256sum -c /mnt/db/sum"
has_numbers 2 db "$count"
unmount 2 db
mount_on 3 db
must box 3 "sha256sum -c /mnt/db/sum"
has_numbers 3 db "$count"
unmount 3 db
must box 1 "rmdir $V/wish $V/last /cluster/groups/mine"

say "box2 has it in its fstab, and something that wants it mounted"
mount_on 2 db
must box 2 "echo by itself >/mnt/db/letter && umount /mnt/db"
must box 2 "cat >>/etc/fstab <<'END'
$V/db/device /srv/db ext4 _netdev,x-systemd.requires=holdfast-volume@db.service 0 0
END
    cat >/etc/systemd/system/after-mounts.service <<'END'
[Unit]
Wants=remote-fs.target
After=remote-fs.target
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'cat /srv/db/letter >/root/after-mounts 2>&1'
[Install]
WantedBy=multi-user.target
END
    rm -f /root/after-mounts
    systemctl daemon-reload && systemctl enable after-mounts && sync"
say "all boxes reset at once, and boot from nothing"
# Not power-off and power-on: the lab takes up a box that has booted then, and fstab was read before.
for number in 1 2 3; do box $number "echo b >/proc/sysrq-trigger; sleep 100" || true; done
until_box 2 300 "[ -s /root/after-mounts ]"
box 2 "systemctl --no-pager status holdfast-volumes.target holdfast-volume@db.service srv-db.mount; cat /root/after-mounts" || true
expect_eq "what was found after remote-fs.target" "$(box 2 cat /root/after-mounts)" "by itself"
must box 2 "grep -q ' /srv/db ' /proc/mounts && systemctl is-active srv-db.mount"
for number in 1 2 3; do until_box $number 120 "systemctl is-active holdfast-volumes.target"; done
for number in 1 2 3; do until_box $number 240 "grep -xE 'box[123]' /cluster/leader && grep -x ok /cluster/health"; done
must box 2 "umount /srv/db && systemctl disable after-mounts
    sed -i '/holdfast-volume@db/d' /etc/fstab && rm /etc/systemd/system/after-mounts.service /root/after-mounts
    systemctl daemon-reload"
demote 2 db
remove_volume 1 db
