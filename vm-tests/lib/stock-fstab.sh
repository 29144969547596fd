# Lines of /etc/fstab that depend on a volume, as people write them; after lib/stock.sh.
# shellcheck shell=bash

# Each shows a file `marker` that holds its own path. These need volume db, the others volume web.
fstab_on_db="/var/lib/pg /mnt/chain /mnt/image /mnt/overlay"
fstab_on_web="/srv/web /srv/tagged"

# add_fstab_lines BOX: db is mounted on /srv/db there. Creates volume web, adds the lines, and mounts them.
add_fstab_lines() {
    local web=/cluster/volumes/web
    must at "$1" "mkdir $web && echo size=16M devices=1:16M replicas=1 >$web/spec && holdfast wait --timeout 120 web"
    must at "$1" "holdfast wait --timeout 120 --primary web"
    must at "$1" "mkfs.ext4 -q $web/device && mkfs.ext4 -q -L tagged $web/devices/1/device && blkid \$(realpath $web/devices/1/device)"
    must at "$1" "mkdir -p /srv/db/pg /srv/db/lower /srv/db/upper /srv/db/work &&
        truncate -s 4M /srv/db/image && mkfs.ext4 -q /srv/db/image &&
        dd if=/dev/zero of=/srv/db/swap bs=1M count=4 status=none && chmod 600 /srv/db/swap && mkswap /srv/db/swap"

    # /mnt/chain comes before the line that it needs.
    must at "$1" "printf '%s\n' >>/etc/fstab \
        '/dev/drbd/by-res/web/0 /srv/web ext4 defaults 0 2' \
        'LABEL=tagged /srv/tagged ext4 defaults 0 2' \
        '/var/lib/pg/chain /mnt/chain none bind 0 0' \
        '/srv/db/pg /var/lib/pg none bind 0 0' \
        '/srv/db/image /mnt/image ext4 loop 0 0' \
        'overlay /mnt/overlay overlay lowerdir=/srv/db/lower,upperdir=/srv/db/upper,workdir=/srv/db/work 0 0' \
        'tmpfs /srv/db/tmp tmpfs size=1M 0 0' \
        '/srv/db/swap none swap sw 0 0'"
    eventually 90 at "$1" "grep tagged /etc/drbd.d/holdfast-fstab-tags"
    must at "$1" "systemctl daemon-reload && systemctl start srv-web.mount srv-tagged.mount"

    say "the lines that need db follow when it is mounted by hand"
    must at "$1" "systemctl stop srv-db.mount && mount /srv/db"
    eventually 60 at "$1" "systemctl is-active mnt-chain.mount && systemctl is-active mnt-image.mount && systemctl is-active mnt-overlay.mount"
    must at "$1" "for place in $fstab_on_db $fstab_on_web; do echo \$place >\$place/marker; done; sync; sync"
    check_fstab_lines "$1"
}

# check_fstab_lines BOX: all lines are mounted with the volumes' data, and they have cost the boot nothing.
check_fstab_lines() {
    local place
    for place in $fstab_on_db $fstab_on_web; do
        eventually 200 at "$1" "mountpoint $place && grep -x $place $place/marker"
    done
    must at "$1" "grep -x /var/lib/pg /srv/db/pg/marker && grep -x /mnt/overlay /srv/db/upper/marker"
    eventually 60 at "$1" "findmnt -t tmpfs /srv/db/tmp && grep '^/srv/db/swap ' /proc/swaps"

    check_boot_is_whole "$1"
    must at "$1" "! systemctl --failed --no-legend --plain | grep -E '[.](mount|automount|swap|target) |^holdfast|^systemd-fsck'"
    must at "$1" "! grep /etc/fstab /cluster/health | grep -v '^advice: '"
}

# check_fstab_without_volume BOX: db's disk is missing. No line shows or fills the directory below /srv/db.
check_fstab_without_volume() {
    local place
    check_boot_is_whole "$1"
    for place in /srv/db /srv/db/tmp $fstab_on_db; do
        must at "$1" "! grep ' $place ' /proc/mounts"
    done
    must at "$1" "! grep /srv/db /proc/swaps && ! ls -A /srv/db | grep ."
}

# check_boot_is_whole BOX: people can log in, and systemd has dropped no unit.
check_boot_is_whole() {
    local unit
    for unit in local-fs.target swap.target remote-fs-pre.target remote-fs.target network-online.target holdfast.service \
        systemd-user-sessions.service multi-user.target; do
        eventually 120 at "$1" "systemctl is-active $unit"
    done
    must at "$1" "! systemctl is-active emergency.target && ! journalctl -b | grep -i 'ordering cycle'"
}
