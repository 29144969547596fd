#!/bin/bash
# box2 and then box3 open a volume. One writes, and the other reads each acknowledged write at once, while a link fails. The writer continues,
# the reader gets nothing stale, and the copies rejoin without a command; docs/guarantees.md has the exceptions for clients. Afterwards a single
# Primary stops when it is isolated, although no daemon runs. PARTS names the scenes, as LAYOUT:WRITER:LINK.
# deadline: 2400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/guests.sh"
need_cluster 3
[ "$GENERATION" = 9 ] || PARTS=${PARTS:-two:2:23 two:3:23}
PARTS=${PARTS:-$(echo two:{2,3}:23 two:2:12 three:2:{23,12,13} client:2:{23,12,13} client:3:{23,13}) isolated}
for number in 2 3; do must box $number "cat >/run/shared_sector.py" <"$LIB/shared_sector.py"; done

# make_shared LAYOUT
make_shared() {
    case $1 in
    two) make_volume 1 web "size=16M place=box2,box3" ;;
    three) make_volume 1 web "size=16M replicas=3" ;;
    client) make_volume 1 web "size=16M place=box1,box2" && must box 1 "echo client >$V/web/on/box3/kind" ;;
    *) fail "there is no layout $1" ;;
    esac
    must box 1 "echo always >$V/web/two-primaries && holdfast wait web"
}

# open_on N write|read
open_on() {
    promote "$1" web
    must box "$1" "setsid python3 /run/shared_sector.py $2 /dev/holdfast/web >/run/sector.log 2>&1 </dev/null &"
    until_box "$1" 60 "ls -l /proc/\$(pgrep -f '^python3 /run/shared_sector')/fd | grep /dev/drbd"
    until_box 1 60 "grep -w box$1 $V/web/used-by"
}

# continues N WORD [OTHER]: more such lines are logged there, or one with the other word.
continues() {
    local count="grep -c ' $2' /run/sector.log"
    until_box "$1" 60 "[ \$($count) -gt $(($(box "$1" "$count; true") + 20)) ] ${3:+|| grep $3 /run/sector.log}"
}

close_both() {
    local number
    for number in 2 3; do must box $number "pkill -9 -f '^python3 /run/shared_sector'; true"; done
    release_roles
}

# has_writes N NUMBER: box N reads at least that number.
has_writes() {
    open_on "$1" write
    continues "$1" wrote
    must box "$1" "[ \$(awk '/found/ { print \$3 }' /run/sector.log) -ge $2 ]"
    close_both
}

copies_are_equal() {
    local number lv=/dev/holdfast-main/web.0 sums=''
    for number in 1 2 3; do
        sums+=$(box $number "[ ! -e $lv ] || dd if=$lv bs=4k count=2 iflag=direct status=none | md5sum")$'\n'
    done
    expect_eq "the number of different copies" "$(sort -u <<<"$sums" | grep -c .)" 1
}

# The milliseconds from box3's last promotion to the end of the step that fenced it.
fencing_delay() {
    box 3 "journalctl -o short-unix | awk '/drbd web: role. Secondary -> Primary/ { from = \$1 }
        /fence the second Primary of web: done/ { to = \$1 } END { print int((to - from) * 1000) }'"
}

# link_fails WRITER A B
link_fails() {
    local writer=$1 reader=$((5 - $1)) number last stale_ms
    for number in 2 3; do open_on $number "$([ $number = "$writer" ] && echo write || echo read)"; done
    continues $reader read
    until_box 1 30 "holdfast wait web --timeout 1"
    sleep 2 # The target's daemon looks once a second whether it writes.
    [ "$GENERATION" = 8 ] || say "fencing began $(fencing_delay) ms after the second promotion"

    cut_replication "$2" "$3"
    until_box 1 60 "! grep -x ok /cluster/health"
    # DRBD may resume a client by itself, and the writer then has to give way.
    continues "$writer" wrote "$([ "$layout:$writer:$2$3" != client:2:23 ] || echo failed)"
    sleep 5
    say "the writer waited for $(box "$writer" "awk 'last && \$1 - last > gap { gap = \$1 - last } { last = \$1 } END { print gap }' /run/sector.log") ms"
    stale_ms=$(box $reader "awk '/stale/ { first = first ? first : \$1; last = \$1 } END { if (last) print last - first }' /run/sector.log")
    if [ "$layout:$writer:$2$3" = client:2:12 ]; then
        say "the client read stale data for ${stale_ms:-0} ms, which docs/guarantees.md states"
        [ "${stale_ms:-0}" -le $((1000 * PATIENCE)) ] || fail "that is more than a fraction of a second"
        continues $reader read
    else
        expect_eq "the milliseconds of stale reads" "$stale_ms" ""
    fi

    drop_nothing "$2" "$3"
    close_both
    last=$(box "$writer" "awk '/wrote/ { last = \$3 } END { print last }' /run/sector.log")
    until_rejoined
    copies_are_equal
    has_writes $reader "$last"
}

isolated_primary_stops() {
    open_on 2 write
    open_on 3 read
    continues 3 read
    must box 3 "pkill -f '^python3 /run/shared_sector'"
    until_box 2 60 "! drbdsetup show web | grep fencing"

    all_boxes "systemctl stop holdfast"
    continues 2 wrote
    must "$LAB" cut box2
    until_box 2 60 "grep failed /run/sector.log"

    must "$LAB" mend
    all_boxes "systemctl start holdfast"
    until_rejoined
}

layout=''
for scene in $PARTS; do
    say "$scene"
    IFS=: read -r wanted writer link <<<"${scene/isolated/two}"
    [ "$layout" = "$wanted" ] || { [ -z "$layout" ] || remove_volume 1 web; make_shared "$wanted"; }
    layout=$wanted
    if [ "$scene" = isolated ]; then isolated_primary_stops; else link_fails "$writer" "${link:0:1}" "${link:1}"; fi
done
remove_volume 1 web
