#!/bin/bash
# A box boots with the other DRBD generation, changes nothing, says why, and recovers with the right module. Both directions.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
[ -n "${DRBD_MODULES:-}" ] || skip "it needs both generations (DRBD_MODULES=DIR for 9)"
nine=$DRBD_MODULES/drbd.ko
DROP_INS=/etc/systemd/system/holdfast.service.d

# box2's files, LVM metadata, and the ends of its LVs, where DRBD's metadata is.
fingerprint() {
    box 2 "set -eo pipefail; vgchange -qq -ay holdfast-main; vgs -o vg_seqno holdfast-main
        find /etc/drbd.d /var/lib/holdfast -type f | sort | xargs md5sum
        for lv in /dev/holdfast-main/*; do
            dd if=\$lv bs=1M skip=\$((\$(blockdev --getsize64 \$lv) / 1048576 - 1)) iflag=direct status=none | md5sum
        done"
}

# boots_with MODULE: box2 does, while box1 writes.
boots_with() {
    local before
    make_volume 1 db "size=32M place=box1,box2"
    healthy 120
    use 1 db
    PACE=0.5 start_writer 1 db
    must box 2 "cat >/root/other.ko" <"$1"
    # A box of the lab starts with its modules loaded, so modprobe.d would have no effect.
    must box 2 "mkdir -p $DROP_INS && cat >$DROP_INS/other.conf" <<'END'
[Service]
ExecStartPre=-+/bin/sh -c 'test -e /root/other.ko && { rmmod drbd_transport_tcp; rmmod drbd; } && insmod /root/other.ko && rm /root/other.ko'
END
    must box 2 "systemctl stop holdfast && drbdadm down all"
    before=$(fingerprint)
    must box 2 sync
    must "$LAB" power-off box2
    must "$LAB" power-on box2
    until_box 2 60 "journalctl -b -u holdfast | grep 'wrong DRBD generation'"
    must box 2 "holdfast health | grep 'wrong DRBD generation.* is for DRBD $GENERATION'"
    until_box 2 60 "systemctl is-active multi-user.target"
    until_box 1 60 "grep 'box2: away' /cluster/health"
    writer_goes_on 1 db
    expect_eq "what box2 stores" "$(fingerprint)" "$before"

    say "with the right module it recovers"
    until_box 2 20 "rmmod drbd"
    healthy 240
    ends_whole 1 2 db
}

say "a box of a DRBD 9 cluster boots with 8.4"
need_cluster 3
eight=("$LAB_CACHE"/image-*/tree/usr/lib/modules/"$(box 2 uname -r)"/kernel/drivers/block/drbd/drbd.ko*)
boots_with "${eight[0]}"

say "a box of a DRBD 8.4 cluster boots with 9"
unset DRBD_MODULES
need_cluster 3
boots_with "$nine"
must "$LAB" down
