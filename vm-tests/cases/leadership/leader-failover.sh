#!/bin/bash
# Each box in turn goes, as the leader if it can lead: another leads within seconds, who wrote meanwhile is told the
# truth, a volume with a copy there is written all the time, and when the box is back it follows and has its copy whole.
# deadline: 2400
# shellcheck disable=SC2086 # box numbers
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3
# With 8.4 the cluster's own state has two copies: the box without one votes, and never leads.
may_lead() {
    [ "$GENERATION" = 9 ] || box "$1" "[ -e /etc/drbd.d/holdfast-meta.res ]"
}
for number in 1 2 3; do
    [ "$GENERATION" = 9 ] || ! may_lead $number || until_box $number 60 "grep -q fence-peer /etc/drbd.d/holdfast-meta.res"
done

STREAM='$| = 1;
    for (my $n = 1; !-e "/run/stream.stop"; $n++) {
        my $said = mkdir("/cluster/volumes/s$n") ? "done" : "$!";
        printf "%d %.0f %s\n", $n, time * 1e9, $said;
        sleep 1;
    }'

# On box W, which never goes: a mkdir a second, each with when it was answered and what came of it. And when DRBD loses a peer, on both
# boxes that stay: with 8.4 only one of them may have a copy of the cluster's state.
start_stream() {
    local number
    must box $W "rm -f /run/stream*
        setsid perl -MTime::HiRes=time -e '$STREAM' >/run/stream 2>&1 & echo \$! >/run/stream.pid"
    for number in $W $O; do
        must box $number "setsid drbdsetup events2 --timestamps >/run/stream.events 2>/dev/null & echo \$! >/run/stream.events.pid"
    done
    until_box $W 60 "grep -q done /run/stream"
}

# What was said to be made is there, what was refused is not, and nothing hangs.
stop_stream() {
    local number
    must box $W "touch /run/stream.stop"
    until_box $W 60 "[ ! -e /proc/\$(cat /run/stream.pid) ]"
    for number in $W $O; do must box $number "kill \$(cat /run/stream.events.pid)"; done
    must box $W "while read -r n at said; do
            case \$said in
            done) [ -d $V/s\$n ] || { echo \"s\$n was made and is gone\"; exit 1; } ;;
            *'Connection timed out'*) ;;
            *) [ ! -e $V/s\$n ] || { echo \"s\$n was refused (\$said) and is there\"; exit 1; } ;;
            esac
        done </run/stream
        rmdir $V/s*"
}

# gap: the longest time between two accepted writes since the last call, in ms.
gap() {
    box $W "from=\$(cat /run/stream.seen 2>/dev/null || echo 1); to=\$(wc -l </run/stream); echo \$to >/run/stream.seen
        awk -v from=\$from -v to=\$to 'NR <= to && \$3 == \"done\" {
            gap = (\$2 - last) / 1e6; if (NR > from && last && gap > most) most = gap
            last = \$2
        } END { printf \"%d\", most }' /run/stream"
}

# lost: what DRBD says first of a link to box A after it went, in ms; - if it lost none.
lost() {
    local number
    for number in $W $O; do
        box $number "begin=\$(cat /run/stream.begin); sed -n 's/^\([^ ]*\) change connection .*conn-name:\(box$A\|peer\) .*connection:\(NetworkFailure\|Timeout\|BrokenPipe\|Connecting\|Unconnected\).*/\1/p' /run/stream.events |
            while read -r at; do at=\$(date -d \"\$at\" +%s%N); [ \$at -lt \$begin ] || { echo \"\$(((at - begin) / 1000000)) ms\"; break; }; done"
    done | sort -n | head -n 1 | grep . || echo -
}

# gone WHAT COMMAND...: box A goes by the command.
gone() {
    local what=$1 longest number
    shift
    gap >/dev/null
    for number in $W $O; do must box $number "date +%s%N >/run/stream.begin"; done
    must "$@"
    until_box $W 90 "grep -xE 'box[0-9]+' /cluster/leader | grep -vx box$A"
    until_box $W 30 "tail -n 1 /run/stream | grep -q done"
    writer_goes_on $W db
    longest=$(gap)
    say "$what: the longest gap between two accepted writes is $longest ms; DRBD lost the link after $(lost)"
}

and_back() {
    local seen
    for seen in 1 2 3; do
        [ $LEADS = no ] || until_box $seen 240 "grep -x box$A /cluster/leader"
        until_box $seen 240 "grep -x ok /cluster/health"
    done
    must box $W "holdfast wait db --synced --timeout 600"
    writer_goes_on $W db
    until_box $A 60 "! ps -eo stat,pid,comm | grep '^D'"
}

# A takes part in all that follows, as the box that goes: `$what` says which it is.
loses_power() {
    gone "$what loses power" "$LAB" power-off box$A
    must "$LAB" power-on box$A
}

stands_still() {
    gone "$what stands still" "$LAB" freeze box$A
    must "$LAB" thaw box$A
}

is_cut_off() {
    gone "$what is cut off" "$LAB" cut box$A
    until_box $A 60 "grep -x -- - /cluster/leader && ! grep holdfast/meta /proc/mounts"
    must_fail box $A "mkdir $V/alone"
    must "$LAB" mend
}

has_its_daemon_killed() {
    gap >/dev/null
    must box $A "kill -9 \$(systemctl show --value -p MainPID holdfast)"
    and_back
    say "$what has its daemon killed: the longest gap between two accepted writes is $(gap) ms"
}

# One that leads hands over.
has_its_daemon_stopped() {
    gone "$what has its daemon stopped" box $A "systemctl stop holdfast"
    must box $A "! grep holdfast/meta /proc/mounts && systemctl start holdfast"
}

# Each box in turn, in one or two ways; in all of them with ALL_WAYS=yes, as in `make chaos`.
ways=([2]="loses_power stands_still" [3]="has_its_daemon_stopped" [1]="is_cut_off has_its_daemon_killed")
[ "${ALL_WAYS:-}" != yes ] ||
    for A in 1 2 3; do ways[A]="loses_power stands_still is_cut_off has_its_daemon_killed has_its_daemon_stopped"; done

must_fail box 3 "echo nobox >/cluster/preferred-leader"
for A in 2 3 1; do
    W=$((A % 3 + 1)) O=$((6 - A - A % 3 - 1))
    LEADS=no what="box$A, which has no copy of the cluster's state,"
    make_volume $W db "size=64M place=box$A,box$W"
    use $W db
    PACE=0.3 start_writer $W db
    start_stream
    if may_lead $A; then
        LEADS=yes what="box$A, which leads,"
        say "box$A is asked to lead, and box$W writes"
        until_box $W 60 "echo box$A >/cluster/preferred-leader"
        for number in 1 2 3; do until_box $number 60 "grep -x box$A /cluster/leader"; done
        expect_eq "what was asked" "$(box $W cat /cluster/preferred-leader)" box$A
    fi
    for way in ${ways[A]}; do
        $way
        and_back
    done
    must box $W "echo auto >/cluster/preferred-leader"
    stop_stream
    ends_whole $W $A db
done
hand_to_box 1
