#!/bin/bash
# DRBD 9 misses that a returning copy has become UpToDate, and sends it no writes. holdfast resyncs them, whether or not the volume
# is still in use. From 9.3.5 and 9.2.21 (commit cf2201fd9), the same stall has to leave the copy replicated.
# deadline: 600
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "DRBD 8.4 connects without a two-phase commit"
need_cluster 3

# Takes the CPU for 0.3 s after each line of input.
HOG='sub used { (times)[0] + (times)[1] } while (sysread STDIN, $_, 9999) { $end = used() + .3; 1 while used() < $end }'

version=$(box 2 cat /sys/module/drbd/version)
[[ $version = 9.2.* ]] && fixed_in=9.2.21 || fixed_in=9.3.5
after_stall="peer-disk:Outdated | grep out-of-sync:1024"
if dpkg --compare-versions "$version" ge "$fixed_in"; then after_stall="peer-disk:UpToDate | grep -w sent:1024"; fi

make_volume 2 db "size=16M place=box2,box3"
must box 2 "mountpoint -q /sys/kernel/tracing || mount -t tracefs none /sys/kernel/tracing
    mount -t debugfs none /sys/kernel/debug && echo full >/sys/kernel/debug/sched/preempt && cd /sys/kernel/tracing &&
    echo r:sent drbd:conn_send_twopc_request >kprobe_events && echo 1 >events/kprobes/sent/enable"

for role in primary secondary; do
    say "box2 stalls between sending its commit and applying it, while its receiver runs; it ends as $role"
    for number in 2 3; do must box $number "systemctl stop holdfast"; done
    must box 2 "drbdadm primary db"
    must box 3 "drbdadm disconnect db:box2"
    until_box 2 30 "drbdsetup status db | grep Connecting"
    must box 2 "pgrep -x 'drbd_r_db|ksoftirqd/0' | xargs -n 1 chrt -f -p 2
        setsid chrt -f 1 perl -e '$HOG' </sys/kernel/tracing/trace_pipe >/dev/null 2>&1 & echo \$! >/run/hog"
    must box 3 "drbdadm connect db:box2 && drbdadm wait-connect db"
    until_box 2 30 "! drbdsetup status db | grep Connecting"
    must box 2 "kill \$(</run/hog) && dd if=/dev/urandom of=/dev/holdfast/db bs=1M count=1 oflag=direct status=none && drbdadm $role db"
    must box 2 "drbdsetup status --statistics db | grep -A 1 $after_stall"
    must box 3 "drbdadm dstate db | grep ^UpToDate"

    for number in 2 3; do must box $number "systemctl start holdfast"; done
    must box 2 "holdfast wait --synced --timeout 120 db"
    sum="dd if=/dev/holdfast-main/db.0 bs=1M count=16 iflag=direct status=none | md5sum"
    expect_eq "the copy on box3" "$(box 3 "$sum")" "$(box 2 "$sum")"
done
must "$LAB" down
