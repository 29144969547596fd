#!/bin/bash
# Disks of every kind that is not blank (tests/zoo) are plugged into a box: it takes none of them, nor writes a byte on them. The truly
# blank ones it may take.
# deadline: 3600
. "$(dirname "$0")/../lib/common.sh"
zoo=$(cd "$(dirname "$0")/../../tests/zoo" && pwd)
# A box has room for 14; one of them is the pool's.
ROUND=13

"$LAB" down
must "$LAB" up 1 --disks 1
healthy 60
disks=/cluster/nodes/box1/disks
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# plug SERIAL FILE: the disk that FILE describes. `sums` keeps what both its ends are.
plug() {
    must "$zoo/unpack" "$2" "$work/image"
    must "$LAB" add-disk box1 "$(stat -c %s "$work/image")" --serial "$1" --from "$work/image" >/dev/null
    echo "$1 $(head -c 1M "$work/image" | md5sum | cut -c -32) $(tail -c 1M "$work/image" | md5sum | cut -c -32)" >>"$work/sums"
}

# seen: a line for each disk here: serial, state, reason.
seen() {
    box 1 "cd $disks && for disk in *; do echo \"\$(cat \$disk/serial) \$(cat \$disk/state) \$(cat \$disk/reason)\"; done"
}

# all_looked_at COUNT: as many disks of the zoo are there, and each has answered.
all_looked_at() {
    until_box 1 300 "cd $disks && [ \$(cat */serial | grep -c '^zoo') = $1 ] && ! grep 'has not answered yet' */reason"
}

number=0
animals=("$zoo"/[!b]*.disk "$zoo"/b[!l]*.disk)
[ ${#animals[@]} -ge 40 ] || fail "there are only ${#animals[@]} disks in $zoo"
for ((begin = 0; begin < ${#animals[@]}; begin += ROUND)); do
    round=("${animals[@]:begin:ROUND}")
    : >"$work/sums"
    declare -A name=()
    for file in "${round[@]}"; do
        number=$((number + 1))
        name[zoo$number]=$(basename "$file" .disk)
        plug "zoo$number" "$file"
    done
    all_looked_at ${#round[@]}
    # Time to do what must not be done.
    sleep 10
    seen >"$work/seen"
    while read -r serial state reason; do
        [ -n "${name[$serial]:-}" ] || continue
        say "${name[$serial]}: $state: $reason"
        case $state in
        foreign | in-use | unfit) ;;
        *) fail "${name[$serial]} is $state" ;;
        esac
    done <"$work/seen"
    box 1 'while read -r serial first last; do
        disk=/dev/disk/by-id/virtio-$serial
        [ "$(head -c 1M $disk | md5sum | cut -c -32) $(tail -c 1M $disk | md5sum | cut -c -32)" = "$first $last" ] || echo $serial
    done' <"$work/sums" >"$work/changed"
    [ ! -s "$work/changed" ] || fail "written on: $(cat "$work/changed")"
    expect_eq "physical volumes of the pool" "$(box 1 'vgs --noheadings -o pv_count holdfast-main | tr -d " "')" 1
    for serial in "${!name[@]}"; do must "$LAB" pull-disk box1 "$serial" >/dev/null; done
done
say "$number disks, none of them taken"

# The last ones: a pool that has one of them would miss it.
for file in "$zoo"/blank-*.disk; do
    number=$((number + 1))
    plug "zoo$number" "$file"
    until_box 1 90 "cd $disks && disk=\$(dirname \$(grep -lx zoo$number */serial)) && grep -Ex 'blank|claimed' \$disk/state"
done
say "the truly blank ones are blank, or taken"
"$LAB" down
