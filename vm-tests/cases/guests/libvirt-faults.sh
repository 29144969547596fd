#!/bin/bash
# While a served guest migrates, the link, the source, the target or a daemon fails, before or after the switchover. The guest then runs on one
# box without a command, has had no I/O error, and has lost no acknowledged write. PARTS names the scenes.
# deadline: 3600
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/guests.sh"
PARTS=${PARTS:-$(echo {link,daemon,source,target}-{before,after})}
guest_cluster
make_guest_volume
connect_libvirts
for number in 2 3; do define_domain $number web /dev/holdfast/web; done
serve_guest

# signal_unit N SIGNAL: to the service's own process only.
signal_unit() {
    must box "$1" "systemctl kill --kill-whom=main -s $2 holdfast-serve@web"
}

# hold WHEN: begins a migration, which stands still before or after the switchover while both boxes are Primary.
hold() {
    must box $target "nft 'table inet held { chain in { type filter hook input priority 0; tcp dport 49152-49215 drop; }; }'"
    must box 1 "echo box$target >$V/web/serve-on"
    until_box $target 120 "ss -ltn | grep :4915"
    [ "$1" = after ] || return 0

    signal_unit "$source" STOP
    must box $target "nft delete table inet held"
    guest_writes $target
}

# release WHEN: lets it go on, as far as its boxes have power.
release() {
    if [ "$1" = before ]; then
        [ "$off" = $target ] || must box $target "nft delete table inet held"
    else
        [ "$off" = "$source" ] || signal_unit "$source" CONT
    fi
}

for scene in $PARTS; do
    say "$scene"
    source=$(guest_box) target=$((5 - source)) off=''
    hold "${scene#*-}"
    case ${scene%-*} in
    link) cut_replication 2 3 ;;
    daemon) for number in 2 3; do must box $number "systemctl kill --kill-whom=main -s KILL holdfast"; done ;;
    source) off=$source ;;
    target) off=$target ;;
    *) fail "there is no scene $scene" ;;
    esac
    [ -z "$off" ] || must "$LAB" power-off "box$off"
    release "${scene#*-}"

    [ "${scene%-*}" = daemon ] || until_box 1 60 "! grep -x ready $V/web/state"
    until_box 1 120 "grep -x 'running on box[^${off:-1}]' $V/web/serving"
    guest_writes "$(guest_box)"
    if [ -z "$off" ]; then drop_nothing 2 3; else power_on_libvirt "$off"; fi
    until_rejoined
    guest_writes "$(guest_box)"
    guest_had_no_error
    say "it runs on box$(guest_box)"
done
must "$LAB" down
