#!/bin/bash
# A guest migrates with plain QEMU and the permanent permission, as under Proxmox, so that both boxes are Primary throughout. The link, the
# source, the target or a daemon fails, before or after the switchover. The guest never reads stale data and loses no acknowledged write, and
# the copies rejoin without a command. PARTS names the scenes.
# deadline: 3600
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/guests.sh"
PARTS=${PARTS:-$(echo {link,daemon,source,target}-{before,after})}
guest_cluster
make_guest_volume
must box 1 "echo always >$V/web/two-primaries && holdfast wait web"

# prepare WHEN: the guest runs on box2, and box3 waits for it. `after`: it has switched over.
prepare() {
    promote 2 web
    start_qemu 2
    guest_writes 2

    promote 3 web
    receive_qemu 3
    until_box 1 30 "grep box2 $V/web/used-by && grep box3 $V/web/used-by && holdfast wait web --timeout 1"
    [ "$1" = before ] || { migrate_qemu 2 3 && guest_writes 3; }
}

# fails_link GUEST: the guest stays on that box, and the other one gives way.
fails_link() {
    cut_replication 2 3
    say_gap "the failure" until_decided "$1"
    drop_nothing 2 3
}

until_decided() {
    until_box 1 60 "! grep -x ready $V/web/state"
    guest_writes "$1"
}

# fails_daemon GUEST: nothing depends on the daemon of the guest's box.
fails_daemon() {
    must box "$1" "systemctl kill --kill-whom=main -s KILL holdfast"
    guest_writes "$1"
    until_box "$1" 60 "grep -x ok /cluster/health"
}

# fails_box GUEST N: box N loses power. If the guest was there, it is started on the other box.
fails_box() {
    local other=$((5 - $2))
    must "$LAB" power-off "box$2"
    if [ "$1" = "$2" ]; then
        kill_qemu $other
        [ "$GENERATION" = 9 ] || until_box 1 60 "echo secondary >$V/web/on/box$2/role"
        until_box 1 60 "! grep -x ready $V/web/state"
        must box $other "holdfast wait --primary web --timeout 300"
        start_qemu $other
    fi
    say_gap "the failure" until_decided $other
    must "$LAB" power-on "box$2"
}

for scene in $PARTS; do
    say "$scene"
    prepare "${scene#*-}"
    guest=$([ "${scene#*-}" = before ] && echo 2 || echo 3)
    case ${scene%-*} in
    link) fails_link "$guest" ;;
    daemon) fails_daemon "$guest" ;;
    source) fails_box "$guest" 2 ;;
    target) fails_box "$guest" 3 ;;
    *) fail "there is no scene $scene" ;;
    esac

    guest_had_no_error
    kill_qemu 2 3
    release_roles
    until_rejoined
done

say "the link fails, and the migration goes on regardless"
prepare before
cut_replication 2 3
migrate_qemu 2 3
until_box 1 90 "grep 'box3 ' $GUEST_LOG | tail -n 1 | grep -v wrote"
guest_lost_nothing
kill_qemu 2 3
drop_nothing 2 3
release_roles
until_rejoined
promote 3 web
start_qemu 3
guest_writes 3
must "$LAB" down
