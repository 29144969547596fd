#!/bin/bash
# The time from a power cut to a client's next synced write, for a service with a mount, an address and a unit. The baseline is a script
# that waits for DRBD's event and runs the start commands. It has the same volume and DRBD timeouts, but no daemons and no votes.
# It prints medians of ROUNDS (ten volumes: TEN_ROUNDS), and fails only if something does not work.
# deadline: 3600
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/figures.sh"
. "$(dirname "$0")/../lib/services.sh"
SPEC="size=16M filesystem=ext4"

# Volume vN is mounted on /srv/N, where app@N answers at 10.77.0.N with the box's name after each write.
install_service() {
    must box "$1" 'cat >/root/app' <<'END'
# Without modules: loading them would be a large part of what is measured.
my ($WRITE_CREATE_APPEND_DSYNC, $INET, $DGRAM, $DONTWAIT) = (012101, 2, 2, 64);
my ($number, $box) = @ARGV;
sysopen my $file, "/srv/$number/data", $WRITE_CREATE_APPEND_DSYNC or die $!;
socket my $link, $INET, $DGRAM, 0 or die $!;
bind $link, pack("S n C4 x8", $INET, 5000, 10, 77, 0, $number) or die $!;
while (my $client = recv $link, my $request, 64, 0) {
    syswrite $file, $request or die $!;
    send $link, $box, 0, $client;
    # Retries of the request that was just answered.
    1 while recv $link, $request, 64, $DONTWAIT;
}
END
    must box "$1" 'cat >/etc/systemd/system/app@.service' <<'END'
[Service]
ExecStart=perl /root/app %i %H
END
    must box "$1" 'cat >/root/start' <<'END'
set -e
PATH=$PATH:/lib/drbd
until $2; do sleep 0.1; done
mount -t ext4 "$1" /srv/50
ip address add 10.77.0.50/32 dev eth0
systemctl start app@50
/root/busybox arping -q -U -c 1 -I eth0 10.77.0.50
END
    must box "$1" 'cat >/root/busybox && chmod +x /root/busybox && sync' <"$(command -v busybox)"
}

# serve NUMBER...: on box2. box3 must not get the first start, because a promotion would apply its short timeouts.
serve() {
    must box 3 "systemctl stop holdfast"
    must box 1 "for n in $*; do echo mount=/srv/\$n address=10.77.0.\$n/24 units=app@\$n.service >$V/v\$n/serve || exit 1; done"
    until_serving 'running on box2' "${@/#/v}"
    must box 3 "systemctl start holdfast"
    until_box 3 60 "grep -q ping-int /etc/drbd.d/v${*: -1}.res && ! grep volumes/ /cluster/debug/plan"
}

# cut_power NAME NUMBER...: box2 loses power. It ends when box3 has written to each of these volumes.
cut_power() {
    local name=$1 client
    shift
    exec {client}< <(box 4 "python3 /root/client.py box3 ${*/#/10.77.0.}")
    must read -r -t 120 -u "$client"
    # DRBD's detection depends on the time since its last ping.
    sleep $((2 + RANDOM % 2)).$((RANDOM % 10))
    must "$LAB" power-off box2
    timed "$name" must read -r -t 300 -u "$client"
    exec {client}<&-
}

# by_holdfast NAME LEADER NUMBER...
by_holdfast() {
    local name=$1 leader=$2
    shift 2
    for _ in $(seq "$ROUNDS"); do
        hand_to_box "$leader"
        serve "$@"
        healthy 120
        cut_power "$name" "$@"
        # So the copies reconnect with the long timeouts, as those of a new volume do.
        must box 3 "for n in $*; do echo none >$V/v\$n/serve || exit 1; done"
        serves_nothing 3
        must "$LAB" power-on box2
        until_synced "${@/#/v}"
    done
}

# Leaves v50 as the only resource, without holdfast.
retire_holdfast() {
    local boxes=(2 3)
    [ "$GENERATION" = 8 ] || boxes+=(1)
    # The file has the short timeouts only while the volume is served.
    hand_to_box 1
    serve 50
    together "sed '/^ *fencing /d' /etc/drbd.d/v50.res >/root/v50.res && grep -q ping-int /root/v50.res" "${boxes[@]}"
    device=$(box 2 "realpath $V/v50/device")
    must box 1 "echo none >$V/v50/serve-on"
    serves_nothing 2
    serves_nothing 3
    together "systemctl -q disable --now holdfast" 1 2 3
    together "drbdadm down all" 1 2 3
    together "mkdir -p /srv/50 && cp /root/v50.res /etc/drbd.d && sync && drbdadm up v50" "${boxes[@]}"
}

by_script() {
    local event=may_promote:yes standby start
    [ "$GENERATION" = 9 ] || event='connection:'
    # What drbdadm would run, to save the script that detour.
    start="sh /root/start $device '$(box 2 drbdadm --dry-run primary v50)'"
    for _ in $(seq "$ROUNDS"); do
        until_box 2 60 "drbdadm wait-connect v50 && [ \$(drbdsetup status v50 | grep -c disk:UpToDate) = 2 ]"
        must box 2 "$start"
        box 3 "grep -q '^change.*$event' <(drbdsetup events2 v50 2>&1) && $start" &
        standby=$!
        cut_power one-theirs 50
        must wait $standby
        must "$LAB" power-on box2
        must box 2 "mkdir -p /srv/50 && vgchange -qq -ay holdfast-main && drbdadm up v50"
        must box 3 "systemctl stop app@50 && ip address del 10.77.0.50/32 dev eth0 && umount /srv/50 && drbdadm secondary v50"
    done
}

need_client
install_service 2
install_service 3
must box 4 'cat >/root/client.py' <"${LAB%/*}/lib/failover_client.py"
make_volumes "$SPEC" v50
by_holdfast one 1 50
by_holdfast leader 2 50
make_volumes "$SPEC" v{51..59}
ROUNDS=${TEN_ROUNDS:-$ROUNDS} by_holdfast ten 1 {50..59}
retire_holdfast
by_script

cp "$figures/one-theirs" "$figures/leader-theirs"
sort -n "$figures"/{one,leader} | tail -n 1 >"$figures/worst"
cp "$figures/one-theirs" "$figures/worst-theirs"
cp "$figures/one" "$figures/ten-theirs"
echo
echo "| power cut to the next write, DRBD $(box 1 cat /sys/module/drbd/version) | holdfast | baseline | ratio |"
echo "|---|---|---|---|"
row "one volume; by script (goal: 1.3)" one s 1000
row "the dead box also led; by script (goal: 1.3)" leader s 1000
row "the worst of those $((2 * ROUNDS)) cuts; the script's median (goal: 1.3)" worst s 1000
row "ten volumes; one (goal: 3)" ten s 1000
# No other script could use these boxes.
must "$LAB" down
