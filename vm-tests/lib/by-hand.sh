# The baseline of the benchmarks: DRBD resources made by a script, with DRBD's defaults. Source it after need_cluster.
# shellcheck shell=bash disable=SC2154 # figures.sh sets $figures

CONFIG="'devices { global_filter=[\"r|^/dev/drbd|\"] } backup { backup=0 archive=0 }'"

# A script for one box: `by-hand NUMBER [SIZE]` makes its part of the resource handNUMBER, with copies on box2 and box3. LVM is told what
# holdfast tells it. With DRBD 9, box1 votes.
BY_HAND=$(
    cat <<'END'
set -e
name=hand$1 minor=$((500000 + $1)) port=$((10000 + $1)) me=$(uname -n)
host() {
    echo "on box$1 { ${nine:+node-id $1;} address 10.77.0.$1:$port; volume 0 { device minor $minor; disk $2; meta-disk internal; } }"
}
{
    echo "resource $name { net { protocol C; cram-hmac-alg sha256; shared-secret bench; }"
    host 2 /dev/holdfast-main/$name
    host 3 /dev/holdfast-main/$name
    [ -z "$nine" ] || { host 1 none; echo "options { quorum majority; } connection-mesh { hosts box1 box2 box3; }"; }
    echo "}"
} >/etc/drbd.d/$name.res
if [ "$me" != box1 ]; then
    lvcreate -qq -y -Wn -Zn -L "${2:-68M}" -n $name holdfast-main \
        --config "$config" 2>/tmp/said || { cat /tmp/said; exit 1; }
    drbdadm create-md ${nine:+--max-peers=7} --force $name >/tmp/said 2>&1 </dev/null || { cat /tmp/said; exit 1; }
fi
drbdadm up $name
if [ "$me" = box2 ]; then
    until drbdsetup events2 --now $name | grep -q 'replication:Established.*peer-disk:Inconsistent'; do sleep 0.1; done
    drbdadm new-current-uuid --clear-bitmap $name/0
fi
END
)
nine='' hand_boxes=(2 3)
[ "$GENERATION" = 8 ] || nine=yes hand_boxes=(1 2 3)
printf 'nine=%s config=%s\n%s\n' "$nine" "$CONFIG" "$BY_HAND" >"$figures/script"
for number in 1 2 3; do "$LAB" sh box$number 'cat >/root/by-hand' <"$figures/script"; done

# make_by_hand FIRST LAST [SIZE]: until both copies of each are up to date.
make_by_hand() {
    together "for nr in {$1..$2}; do sh /root/by-hand \$nr ${3:-} || exit 1; done" "${hand_boxes[@]}"
}

# remove_by_hand FIRST LAST
remove_by_hand() {
    together "drbdadm down hand{$1..$2} && rm /etc/drbd.d/hand{$1..$2}.res &&
        { [ \$HOSTNAME = box1 ] || lvremove -qq -y --config $CONFIG holdfast-main/hand{$1..$2} 2>/dev/null; }" "${hand_boxes[@]}"
}
