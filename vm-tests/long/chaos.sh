#!/bin/bash
# The leader loses power at random moments under a stream of wishes, again and again: no wish that was granted is lost, none is done
# twice, and nothing is there that nobody asked for. CHAOS_CUTS says how often (100): `make chaos`; leader-power-cuts does five.
# deadline: 14400
. "$(dirname "$0")/../lib/common.sh"
cuts=${CHAOS_CUTS:-100}
[[ $cuts =~ ^[1-9][0-9]*$ ]] || fail "CHAOS_CUTS is '$cuts', not a number"
need_cluster 3

# The writer runs on box3, which never loses power: it makes groups n1, n2, ... and sets each one's `replicas`, and later removes all
# but a few. What was granted goes to /run/wishes.acked. After a refusal, or no answer, it looks first whether the wish is so all the same.
must box 3 "rm -f /run/wishes.*
    cat >/run/wishes.writer <<'END'
G=/cluster/groups
n=0
try() { # WORD N COMMAND CHECK: until it is granted or is found to be so
    while ! timeout 30 sh -c \"\$3\" 2>/dev/null; do
        [ ! -e /run/wishes.stop ] || return 1
        sleep 0.2
        # Without a leader what is seen may be old, and without a daemon nothing is there: only what a leader says counts.
        ! grep -q ^box /cluster/leader 2>/dev/null || ! sh -c \"\$4\" 2>/dev/null || break
    done
    echo \"\$1 \$2\" >>/run/wishes.acked
}
while [ ! -e /run/wishes.stop ]; do
    n=\$((n + 1))
    echo \$n >/run/wishes.begun
    try made \$n \"mkdir \$G/n\$n\" \"[ -d \$G/n\$n ]\" || break
    try set \$n \"echo 1 >\$G/n\$n/replicas\" \"grep -qx 1 \$G/n\$n/replicas\" || break
    if [ \$n -gt 5 ] && [ \$(((n - 5) % 20)) != 0 ]; then
        try gone \$((n - 5)) \"rmdir \$G/n\$((n - 5))\" \"[ -d \$G ] && [ ! -d \$G/n\$((n - 5)) ]\" || break
    fi
done
END
    setsid bash /run/wishes.writer >/dev/null 2>&1 &
    echo \$! >/run/wishes.pid"

# Compared with what was granted, while the writer stands still: only the one wish that is under way may or may not be made.
compare='kill -STOP $(cat /run/wishes.pid); cp /run/wishes.acked /run/wishes.then; begun=$(cat /run/wishes.begun)
    awk -v begun="$begun" "
        \$1 == \"made\" { there[\$2] = 1 } \$1 == \"set\" { ones[\$2] = 1 } \$1 == \"gone\" { delete there[\$2] }
        END { for (n in there) print n, (n in ones) ? 1 : 2 }" /run/wishes.then | sort -n >/run/wishes.wanted
    grep . /cluster/groups/n*/replicas | sed "s|.*/n\([0-9]*\)/replicas:|\1 |" | sort -n >/run/wishes.found
    kill -CONT $(cat /run/wishes.pid)
    diff /run/wishes.wanted /run/wishes.found | grep "^[<>]" | grep -vE "^[<>] ($begun|$((begun - 5))) " >/run/wishes.wrong
    [ ! -s /run/wishes.wrong ] || { cat /run/wishes.wrong; exit 1; }'

for ((cut = 1; cut <= cuts; cut++)); do
    until_box 3 300 "grep -v '^-' /cluster/leader"
    leader=$(box 3 "cat /cluster/leader")
    if [ "$leader" = box3 ]; then
        say "box3 leads: its daemon stops for a while, so that another takes over"
        must box 3 "systemctl stop holdfast"
        until_box 1 120 "grep -x 'box[12]' /cluster/leader"
        must box 3 "systemctl start holdfast"
        leader=$(box 1 "cat /cluster/leader")
    fi
    before=$(box 3 "cat /run/wishes.acked 2>/dev/null | wc -l")
    until_box 3 120 "[ \$(cat /run/wishes.acked | wc -l) -gt $((before + 3)) ]"
    sleep "$((RANDOM % 3)).$((RANDOM % 1000))"
    must "$LAB" power-off "$leader"
    must "$LAB" power-on "$leader"
    until_box 3 300 "[ \"\$(cat /cluster/leader)\" != - ]"
    code=0
    said=$(box 3 "$compare") || code=$?
    [ "$code" = 0 ] || fail "after cut $cut of $leader, wanted (<) and found (>): $said"
    # What the store says of itself: rebuilt, or older than a copy. A box that has yet to find the leader names the store too.
    said=$(box "${leader#box}" "grep -E 'store|revision' /cluster/health | grep -v '^no leader:' || true")
    [ -z "$said" ] || fail "after cut $cut of $leader: $said"
    say "cut $cut of $cuts ($leader): $(box 3 "cat /run/wishes.acked | wc -l") wishes granted, none lost"
done

must box 3 "touch /run/wishes.stop"
until_box 3 120 "[ ! -e /proc/\$(cat /run/wishes.pid) ]"
for number in 1 2 3; do healthy 300 $number; done
groups=$(box 3 'ls /cluster/groups')
for number in 1 2; do expect_eq "groups on box$number" "$(box $number 'ls /cluster/groups')" "$groups"; done
must box 3 "rmdir /cluster/groups/n*"
