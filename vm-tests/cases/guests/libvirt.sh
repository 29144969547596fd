#!/bin/bash
# A libvirt guest as a service, which checks its writes. It survives ten migrations, a growth, failed migrations, a drain, a shutdown and a
# network outage without a restart. It restarts after a partition, a power cut and SIGTERM, and stays off when it powers off.
# deadline: 3600
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/guests.sh"
PARTS=${PARTS:-migrations growth refusal reply maintenance outage partition power signal off}
guest_cluster
make_guest_volume

say "health names what a box lacks"
define_domain 2 web /dev/holdfast/web
must box 1 "echo vm=web >$V/web/serve"
until_box 1 120 "grep 'box3, which lacks the domain web' /cluster/health && grep 'cannot migrate from box2 to box3' /cluster/health"
must box 1 "echo none >$V/web/serve && holdfast wait web --timeout 300"
connect_libvirts
define_domain 3 web /dev/holdfast/web "<interface type='bridge'><source bridge='br9'/></interface>"
must box 1 "echo vm=web >$V/web/serve"
until_box 1 120 "grep 'box3, which lacks the network interface \"br9\"' /cluster/health"
must box 1 "echo none >$V/web/serve && holdfast wait web --timeout 300"
define_domain 3 web /dev/holdfast/web
serve_guest
healthy 120
booted=$(boots)

# The guest runs on the other box afterwards.
migrate() {
    move_guest $((5 - $(guest_box)))
}

if wants migrations; then
    for round in {1..10}; do say_gap "migration $round" migrate; done
fi

if wants growth; then
    say "a growth reaches the running guest"
    must box 1 "echo 128M >$V/web/size && holdfast wait web --synced --timeout 300"
    until_box "$(guest_box)" 30 "virsh qemu-monitor-command web '{\"execute\":\"query-block\"}' |
        grep -F \"\\\"virtual-size\\\":\$(blockdev --getsize64 /dev/holdfast/web),\""
fi

if wants refusal; then
    say "a failed migration leaves it where it was, and says why"
    source=$(guest_box) target=$((5 - source))
    must box $target "nft 'table inet fault { chain in { type filter hook input priority 0; tcp dport 49152-49215 reject with tcp reset; }; }'"
    must_fail box 1 "echo box$target >$V/web/serve-on && holdfast wait web --timeout 300"
    must box 1 "grep -x 'running on box$source' $V/web/serving && grep 'migration to box$target failed.*refused' $V/web/serving"
    guest_writes "$source"
    drop_nothing $target
    until_box 1 60 "echo box$target >$V/web/serve-on"
    move_guest $target
fi

if wants reply; then
    say "if the target's last reply is lost, the guest continues only on the source"
    source=$(guest_box) target=$((5 - source))
    helper=/usr/local/bin/virt-ssh-helper
    must box $target "cat >$helper && chmod +x $helper" <"$LIB/lose_reply.py"
    written=$(box 1 "grep -c ' box$target ' $GUEST_LOG; true")
    must_fail box 1 "echo box$target >$V/web/serve-on && holdfast wait web --timeout 300"
    must box 1 "grep -x 'running on box$source' $V/web/serving && grep 'migration to box$target failed' $V/web/serving"
    guest_writes "$source"
    until_box $target 60 "! pgrep qemu-system"
    expect_eq "the guest's writes on the target" "$(box 1 "grep -c ' box$target ' $GUEST_LOG; true")" "$written"

    must box $target "rm $helper"
    until_box 1 60 "echo box$target >$V/web/serve-on"
    move_guest $target
fi

if wants maintenance; then
    say "it leaves a box that is serviced, and one that shuts down"
    source=$(guest_box) target=$((5 - source))
    must box 1 "echo away >/cluster/nodes/box$source/duty"
    until_box 1 120 "grep -x 'running on box$target' $V/web/serving"
    must box 1 "echo active >/cluster/nodes/box$source/duty"
    until_rejoined

    must box $target "systemctl --no-block --job-mode=replace-irreversibly start poweroff.target"
    until_box 1 120 "grep -x 'running on box$source' $V/web/serving"
    guest_writes "$source"
    eventually 120 eval "'$LAB' status | grep '^box$target *off'"
    power_on_libvirt $target
    until_rejoined
fi

if wants outage; then
    say "after a network outage it continues where it was"
    source=$(guest_box)
    for number in 1 2 3; do must "$LAB" cut box$number; done
    sleep 60
    must "$LAB" mend
    guest_writes "$source"
    until_rejoined
fi
expect_eq "the number of boots" "$(boots)" "$booted"

if wants partition; then
    say "on a box that is cut off it waits, and is killed once the other has taken over"
    source=$(guest_box) target=$((5 - source))
    must "$LAB" cut "box$source"
    until_box 1 120 "grep -x 'running on box$target' $V/web/serving"
    guest_writes $target
    must "$LAB" mend
    until_box "$source" 60 "! pgrep qemu-system"
    until_rejoined
fi

if wants power; then
    say "it restarts after a power cut"
    source=$(guest_box)
    must "$LAB" power-off "box$source"
    say_gap "the failure" guest_writes $((5 - source))
    power_on_libvirt "$source"
    until_rejoined
fi

if wants signal; then
    say "it restarts after its QEMU has got SIGTERM"
    booted=$(boots)
    must box "$(guest_box)" "pkill -F /run/libvirt/qemu/web.pid"
    for _ in {1..120}; do [ "$(boots)" = "$booted" ] || break; sleep 1; done
    expect_eq "the number of boots" "$(boots)" $((booted + 1))
    until_box 1 120 "grep '^running on' $V/web/serving"
    guest_writes .
fi

if wants off; then
    say "a guest that powers itself off stays off"
    must box "$(guest_box)" "virsh shutdown web"
    until_box 1 60 "grep -x stopped $V/web/serving && grep -x none $V/web/serve-on"
    must box 1 "echo auto >$V/web/serve-on"
    guest_writes .
fi
guest_had_no_error
must "$LAB" down
