#!/bin/bash
# Each verb on a volume that is written, while box3, which has a copy of it, or box1, which leads, fails in each way: after how many seconds it
# was done, or that it took the end of the fault. Then all copies are the same, and nothing is left over. Ends with the table. FAULTS
# (separated by commas) and VERBS (by blanks) name those that are wanted: all, unless they are set.
# deadline: 7200
. "$(dirname "$0")/../lib/common.sh"
need_cluster 3
# As in tests/cluster/matrix.rs.
must box 2 "echo 20s >/cluster/heal-after"

# So long a fault lasts.
LASTS=$((60 * PATIENCE))

# Each verb has a volume of its name: how it is asked for, and what holds once it is done.
declare -A ask=(
    [make]="mkdir $V/make && echo 'size=32M place=box2,box3' >$V/make/spec"
    [grow]="echo 48M >$V/grow/size"
    [fewer]="echo 'replicas=1 place=box2' >$V/fewer/spec"
    [third]="echo 'replicas=3 place=auto' >$V/third/spec"
    [move]="mv $V/move/on/box3 $V/move/on/box1"
    [rename]="mv $V/rename $V/renamed"
    [remove]="rmdir $V/remove"
    [restore]="mv /cluster/trash/restore@* $V/restore"
)
declare -A done=(
    [make]="usable make"
    [grow]="[ \$(blockdev --getsize64 $V/grow/device) -ge $((48 << 20)) ]"
    [fewer]="! grep -qx replica $V/fewer/on/box3/kind"
    [third]="grep -qx UpToDate $V/third/on/box1/disk"
    [move]="grep -qx UpToDate $V/move/on/box1/disk && ! grep -qx replica $V/move/on/box3/kind"
    [rename]="usable renamed"
    [remove]="[ ! -e $V/remove ]"
    [restore]="usable restore"
)
read -ra verbs <<<"${VERBS:-make grow fewer move rename remove restore $([ "$GENERATION" = 8 ] || echo third)}"
# The volumes that are there before, those of them that are written, and those that are left.
before=() written=() volumes=() wanted=0
for verb in "${verbs[@]}"; do
    case $verb in
    make) ;;
    remove | restore) before+=("$verb") ;;
    *) before+=("$verb") written+=("$verb") ;;
    esac
    case $verb in
    remove) ;;
    rename) volumes+=(renamed) wanted=$((wanted + 2)) ;;
    fewer) volumes+=(fewer) wanted=$((wanted + 1)) ;;
    third) volumes+=(third) wanted=$((wanted + 3)) ;;
    *) volumes+=("$verb") wanted=$((wanted + 2)) ;;
    esac
done
IFS=, read -ra faults <<<"${FAULTS:-off,frozen,cut off,daemon killed,disk dead,leader off}"
disk=box3-d1
declare -A cell

begin_fault() {
    case $1 in
    off) must "$LAB" power-off box3 ;;
    frozen) must "$LAB" freeze box3 ;;
    "cut off") must "$LAB" cut box3 ;;
    "daemon killed") must box 3 "systemctl kill -s KILL holdfast" ;;
    "leader off") must "$LAB" power-off box1 ;;
    "disk dead")
        gone=/cluster/nodes/box3/disks/$(box 3 "basename \$(readlink -f /dev/disk/by-id/virtio-$disk)")
        must "$LAB" pull-disk box3 "$disk"
        ;;
    esac
}

end_fault() {
    case $1 in
    off) must "$LAB" power-on box3 ;;
    frozen) must "$LAB" thaw box3 ;;
    "cut off") must "$LAB" mend ;;
    "leader off") must "$LAB" power-on box1 ;;
    "disk dead")
        must box 2 "echo none >$gone/pool"
        disk=$("$LAB" add-disk box3 4G)
        ;;
    "daemon killed") ;; # systemd has started it again
    *) fail "FAULTS has no '$1'" ;;
    esac
}

# look SECONDS VERB...: those that get done within the bound, with how many seconds it took.
look() {
    local seconds=$1 verb script
    shift
    script="usable() { grep -qE '^(ready|syncing|moving|degraded)' $V/\$1/state; }; begin=\$SECONDS; while :; do left=0"
    for verb in "$@"; do
        script+="; [ -n \"\$done_$verb\" ] || { { ${done[$verb]}; } 2>/dev/null && done_$verb=1 && echo $verb \$((SECONDS - begin)) || left=1; }"
    done
    box 2 "$script; [ \$left = 1 ] && [ \$((SECONDS - begin)) -lt $seconds ] || exit 0; sleep 0.5; done"
}

for fault in "${faults[@]}"; do
    say "$fault: volumes are made, and written on box2"
    for verb in "${before[@]}"; do must box 2 "mkdir $V/$verb && echo 'size=32M place=box2,box3' >$V/$verb/spec"; done
    for verb in "${before[@]}"; do must box 2 "holdfast wait $verb --synced --timeout 600 && echo auto >$V/$verb/place"; done
    [[ " ${verbs[*]} " != *" restore "* ]] || until_box 2 60 "rmdir $V/restore"
    # A number a second each is enough to see an error or a loss.
    for verb in "${written[@]}"; do use 2 "$verb"; PACE=1 start_writer 2 "$verb"; done

    say "$fault: all is asked for"
    for verb in "${verbs[@]}"; do until_box 2 30 "${ask[$verb]}"; done
    begin_fault "$fault"
    while read -r verb seconds; do cell[$verb/$fault]="$seconds s"; done < <(look "$LASTS" "${verbs[@]}")
    end_fault "$fault"
    open=()
    for verb in "${verbs[@]}"; do [ -n "${cell[$verb/$fault]:-}" ] || open+=("$verb"); done
    [ ${#open[@]} = 0 ] || while read -r verb seconds; do cell[$verb/$fault]="after it"; done < <(look $((240 * PATIENCE)) "${open[@]}")
    for verb in "${verbs[@]}"; do
        [ -n "${cell[$verb/$fault]:-}" ] || fail "$verb was not done after $fault"
        echo "$verb, $fault: ${cell[$verb/$fault]}"
    done

    say "$fault: it is over; nobody who wrote had an error, and all copies are the same"
    for name in "${volumes[@]}"; do must box 2 "holdfast wait $name --synced --timeout 600"; done
    for verb in "${written[@]}"; do
        stop_writer 2 "$verb"
        has_numbers 2 "$verb" "$(acked 2 "$verb")"
        must box 2 "umount /mnt/$verb"
        # shellcheck disable=SC2015 # a failed demote ends the script
        [ "$verb" = rename ] && demote 2 renamed || demote 2 "$verb"
    done
    sums=$(for number in 1 2 3; do
        box $number "for lv in /dev/holdfast-main/*.0; do
                [ ! -e \$lv ] || case \$lv in */holdfast-meta.0 | */remove.0) ;; *) echo \${lv##*/} \$(dd if=\$lv bs=1M count=32 iflag=direct status=none | md5sum) ;; esac
            done"
    done | sort)
    copies=$(wc -l <<<"$sums")
    [ "$copies" -ge $wanted ] || fail "copies are missing: $sums"
    [ "$(uniq <<<"$sums" | wc -l)" = ${#volumes[@]} ] || fail "copies differ: $sums"

    say "$fault: all are removed, and nothing is left over"
    for name in "${volumes[@]}"; do until_box 2 30 "rmdir $V/$name"; done
    until_box 2 60 "rmdir /cluster/trash/*"
    until_box 2 240 "grep -qx ok /cluster/health && ! grep -q dying /cluster/status"
    for number in 1 2 3; do
        until_box $number 60 "! lvs --noheadings -o lv_name holdfast-main | grep -v holdfast-meta &&
            [ -z \"\$(ls /etc/drbd.d/*.res | grep -v holdfast-meta)\" ] && [ -z \"\$(ls /dev/holdfast 2>/dev/null | grep -v meta)\" ] &&
            ! drbdsetup status | grep -E '^[a-z]' | grep -v holdfast-meta"
    done
done
must box 2 "echo 1h >/cluster/heal-after"
# A box that was given up has no copy of the cluster's own store any more, and other scripts want one on box1.
[ "${faults[*]}" = "daemon killed" ] || must "$LAB" down

say "DRBD $GENERATION: seconds until it was done, while the fault lasted ($LASTS s)"
(IFS='|'; echo "| |${faults[*]}|"; printf '|%s' '' "${faults[@]}" | sed 's/|[^|]*/|---/g'; echo '|')
for verb in "${verbs[@]}"; do
    printf '|%s' "$verb"
    for fault in "${faults[@]}"; do printf '|%s' "${cell[$verb/$fault]}"; done
    echo '|'
done
