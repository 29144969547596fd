#!/bin/bash
# On stock Debian, holdfast shares a volume group on mdraid, and its thin pool, with mounted foreign LVs. From `init` to the removal of
# holdfast, their data and attributes, the thin pool's settings and the group stay as they were.
# deadline: 2400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/stock.sh"
. "$(dirname "$0")/../../lib/shared.sh"

foreign() {
    n1 "vgs --noheadings --separator ' ' -o vg_name,vg_uuid,vg_attr,vg_size,vg_tags,pv_uuid,pv_attr,pv_tags
        lvs -a --noheadings --separator ' ' -S 'lv_name!~^holdfast-' \
            -o lv_name,lv_uuid,lv_attr,lv_size,lv_tags,chunk_size,zero,discards,lv_when_full,lv_profile,seg_monitor
        for lv in db.0 guest; do dd if=/dev/vg/\$lv bs=1M iflag=direct status=none | cksum; findmnt -no TARGET /dev/vg/\$lv; done"
}

seqno() {
    n1 "vgs --noheadings -o vg_seqno vg | xargs"
}

backup_is_current() {
    eventually 10 at n1 'grep -w "seqno = $(vgs --noheadings -o vg_seqno vg | xargs)" /etc/lvm/backup/vg'
}

install bookworm
boot

say "a group on mdraid. One foreign LV is named like a copy of db, and one is inactive"
n1 "mdadm --create /dev/md0 --run --level 1 --raid-devices 2 --assume-clean /dev/vdb /dev/vdc
    mdadm --detail --scan >>/etc/mdadm/mdadm.conf
    vgcreate --addtag theirs vg /dev/md0
    lvcreate -L 8M --addtag theirs -n db.0 vg; lvcreate -L 400M -Zn -T vg/thin; lvcreate -V 8M -n guest -T vg/thin"
n1 'mkdir /run/data; head -c 2M /dev/urandom >/run/data/file
    for lv in db.0 guest; do
        mkfs.ext4 -q -d /run/data /dev/vg/$lv; mkdir -p /foreign/$lv
        echo "/dev/vg/$lv /foreign/$lv ext4 ro,x-systemd.device-timeout=600 0 0" >>/etc/fstab
    done
    lvcreate -s -n old vg/guest; mount -a'

say "a thin pool that does not zero is refused"
before=$(seqno)
refused "holdfast init --use vg/thin" "lvchange -Zy"
expect_eq "the group's seqno" "$(seqno)" "$before"
n1 "lvchange -Zy vg/thin"

create_and_grow vg/thin thin

say "a thick pool in the same group"
n1 "mkdir /cluster/pools/thick; echo thick=vg >/cluster/nodes/n1/use"
eventually 60 at n1 "[ -d /cluster/nodes/n1/pools/thick ]"
n1 "mkdir $V/log; echo size=8M replicas=1 pool=thick >$V/log/spec; holdfast wait --primary log --timeout 300
    echo thick | dd of=$V/log/device conv=fsync status=none
    echo 16M >$V/log/size; holdfast wait log --synced --timeout 300"
expect_eq "the thin pools of db, the store and log" \
    "$(n1 "lvs --noheadings --separator : -o lv_name,pool_lv vg/holdfast-{main+db.0,main+holdfast-meta,thick+log.0}" | xargs)" \
    "holdfast-main+db.0:thin holdfast-main+holdfast-meta: holdfast-thick+log.0:"
backup_is_current

rebuild
snapshot_and_roll_back
n1 "mkdir $V/log/snapshots/a; holdfast wait log@a --timeout 300"
backup_is_current

reboot_box
n1 "holdfast wait --primary log --timeout 300"
expect_eq "log and its snapshot" "$(n1 "head -qn 1 $V/log/device $V/log/snapshots/a/device" | xargs)" "thick thick"

remove_holdfast
expect_eq "what is left" "$(n1 "lvs --noheadings -o lv_name" | xargs)" "db.0 guest old thin"
backup_is_current
