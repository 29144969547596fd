#!/bin/bash
# One box. A thin pool returns without a command wherever its activation or check was interrupted, and only a flagged one gets a full
# check. The cluster store and other pools do not wait for that. A damaged pool, and another program's, get advice that works.
# PARTS chooses among these; long/stock-debian.sh has the boots.
# deadline: 1800
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
. "$(dirname "$0")/../../lib/thin-check.sh"
POOL=holdfast-main/holdfast-thin
UNCHECKED="--config 'global/thin_check_executable=\"\"'"

# fill VOLUME SPEC
fill() {
    make_volume 1 "$1" "size=8M replicas=1 $2"
    promote 1 "$1"
    must box 1 "echo $1 | dd of=$V/$1/device conv=fsync status=none"
}

# is_back VOLUME: with its data.
is_back() {
    until_state 1 "$1" ready 60
    must box 1 "holdfast wait --here --timeout 120 $1 && head -n 1 $V/$1/device | grep -x $1"
}

# halt RESOURCE...: stops the daemon, and takes these down. The daemon's last command outlives it, and may still activate the pool.
halt() {
    must box 1 "systemctl stop holdfast"
    until_box 1 60 "! grep -qs . /sys/fs/cgroup/system.slice/holdfast.service/cgroup.procs"
    must box 1 "drbdadm down $*"
}

full_checks() {
    box 1 "wc -l </root/full-checks"
}

# is_checked VOLUME POOL
is_checked() {
    until_box 1 60 "grep 'box1 waits for thin_check to finish in pool $2' $V/$1/state"
}

# follow_advice WORDS: runs the command that health prints after these words.
follow_advice() {
    until_box 1 60 "grep '$1.*run .*there' /cluster/health"
    must box 1 "cat /cluster/health; eval \"\$(sed -n 's/.*$1.*run \`\(.*\)\` there.*/\1/p' /cluster/health | head -n 1)\""
}

older_lvs() {
    must box 1 "systemctl stop holdfast && lvchange -qq --setautoactivation y -S 'segtype=~thin' holdfast-main && systemctl start holdfast"
    until_box 1 60 "[ \"\$(lvs --noheadings -o lv_name -S autoactivation=1 holdfast-main | xargs)\" = holdfast-meta ]"
}

interrupted_activation() {
    local left
    for left in tmeta tdata "tmeta tdata"; do
        halt db
        must box 1 "lvchange -an $UNCHECKED -S 'segtype=~thin' holdfast-main"
        must box 1 "set -e; for part in $left; do lvchange -qq -ay -y ${POOL}_\$part; done; ! lvchange -ay holdfast-main/db.0"
        must box 1 "systemctl start holdfast"
        is_back db
        until_box 1 60 "[ -b $V/db/snapshots/s/device ]"
    done
    expect_eq "the number of full checks" "$(full_checks)" 0
}

flagged_pool() {
    halt db thick holdfast-meta
    must box 1 "$(flag_thin_pool holdfast-main)"
    must box 1 "vgchange -an holdfast-main holdfast-plain && touch /run/hold && systemctl start holdfast"
    is_checked db main
    is_back thick
    make_volume 1 new "size=8M replicas=1 pool=plain"
    must box 1 "mkdir $V/later && echo size=8M replicas=1 >$V/later/spec && holdfast wait --here --timeout 5"
    is_checked later main
    must box 1 "cat /cluster/health $V/db/state"

    say "the daemon restarts, and the check continues"
    must box 1 "systemctl restart holdfast"
    is_checked db main
    expect_eq "the number of full checks" "$(full_checks)" 1

    say "the check is killed, and starts over"
    must box 1 "pkill -KILL -x slow-check"
    until_box 1 60 "[ \$(wc -l </root/full-checks) = 2 ]"
    must box 1 "rm /run/hold"
    is_back db
    until_state 1 later ready 60
    must box 1 "dmsetup status holdfast--main-holdfast--thin-tpool | grep ' rw ' | grep -v needs_check"
}

damaged_pool() {
    local before
    before=$(full_checks)
    must box 1 "systemctl stop holdfast && drbdadm down db && { drbdadm down later || :; }"
    must box 1 "$(flag_thin_pool holdfast-main)"
    must box 1 "touch /run/damage && systemctl start holdfast"
    until_box 1 60 "grep 'has failed thin_check' /cluster/health"
    expect_eq "the number of full checks" "$(full_checks)" $((before + 1))
    must box 1 "rm /run/damage"
    follow_advice "has failed thin_check"
    is_back db
}

foreign_pool() {
    local tables
    must box 1 "echo none >/cluster/pools/main/claim"
    must "$LAB" add-disk box1 1G --serial pve
    until_box 1 30 "vgcreate -qq pve /dev/disk/by-id/virtio-pve"
    must box 1 "lvcreate -qq $UNCHECKED -T -Zy -L 256M pve/data && pkill -USR1 -fx '/usr/sbin/holdfast daemon'"
    must box 1 "mkdir /cluster/pools/shared"
    until_box 1 60 "echo shared=pve/data >/cluster/nodes/box1/use"
    until_box 1 60 "[ -d /cluster/nodes/box1/pools/shared ]"
    fill guest pool=shared

    say "its owner's check holds LVM's lock, and is then killed"
    halt guest thick
    must box 1 "[ ! -e /dev/holdfast-plain/new.0 ] || drbdadm down new" # from flagged_pool
    must box 1 "vgchange -an $UNCHECKED pve holdfast-plain && touch /run/hold && systemd-run -q -u owner vgchange -aay pve"
    until_box 1 30 "pgrep -x slow-check"
    must box 1 "systemctl start holdfast"
    is_checked guest shared
    is_back thick
    must box 1 "systemctl kill -s KILL owner && rm /run/hold"
    tables=$(box 1 "dmsetup table | grep ^pve-")
    until_box 1 60 "grep 'was interrupted' /cluster/health"
    expect_eq "what is active of pve" "$(box 1 "dmsetup table | grep ^pve-")" "$tables"
    follow_advice "was interrupted"
    is_back guest
    must box 1 "lvs --noheadings -o autoactivation pve/data | grep enabled"
}

must "$LAB" down
must "$LAB" up 1 --thin
GENERATION=$(generation)
fill db pool=main
must box 1 "echo 60s >/cluster/snapshot-pause && mkdir $V/db/snapshots/s && holdfast wait db@s --timeout 300"
new_pool plain lvm
plug_into plain 1 1G
fill thick pool=plain
expect_eq "what LVM activates at boot" "$(box 1 "lvs --noheadings -o lv_name -S autoactivation=1 holdfast-main | xargs")" holdfast-meta
must box 1 "$(slow_thin_check 'while [ -e /run/hold ]; do sleep 1; done; [ ! -e /run/damage ]')"

for part in ${PARTS:-older_lvs interrupted_activation flagged_pool damaged_pool foreign_pool}; do
    say "$part"
    "$part"
done
healthy 60
must "$LAB" down
