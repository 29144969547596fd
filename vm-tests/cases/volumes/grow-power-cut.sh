#!/bin/bash
# The Primary loses power at each step of a growth. The other box has all data, and the growth finishes later with equal copies.
# One power cut serves all steps: volume gN is held before the Nth command of its growth, and g7 is through.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/growth.sh"
need_cluster 3

# 1 marks the LV's end, 2 extends it, 3 notes a zeroed page, 4 resizes by that page, 5 notes the zeroed rest, 6 resizes.
volumes=(g2 g3 g4 g5 g6 g7)
each="for v in ${volumes[*]}; do"

# In turn: 8.4's drbdadm gives each command 5 s, which an emulated box exceeds with six at once.
for volume in "${volumes[@]}"; do make_volume 1 "$volume" "size=8M place=box2,box3"; done
say "the free space has other bytes on each box"
for number in 2 3; do
    must box $number "lvcreate -qq -y -L 48M -n old holdfast-main &&
        yes box$number | dd of=/dev/holdfast-main/old bs=1M count=48 iflag=fullblock oflag=direct status=none &&
        udevadm settle && lvremove -qq -y holdfast-main/old"
done
for volume in "${volumes[@]}"; do promote 2 "$volume"; done
must box 2 "$each setsid sleep 3600 3<>$V/\$v/device >/dev/null 2>&1 & done"

box 2 "cat >/var/tmp/gate" <<'GATE'
#!/bin/bash
case $1 in
lvchange | lvextend) [[ $* =~ /(g[0-9])\.0 ]] && volume=${BASH_REMATCH[1]} ;;
resize) IFS== read -r _ volume <"/run/holdfast/devices/drbd$2" ;;
esac
if [ -n "$volume" ]; then
    echo "$1" >>"/run/gate.$volume"
    mapfile seen <"/run/gate.$volume"
    [ ${#seen[@]} -lt "${volume#g}" ] || { : >"/run/held.$volume"; exit 1; }
fi
exec -a "$0" "/var/tmp/${0##*/}" "$@"
GATE
must box 2 "chmod +x /var/tmp/gate && for tool in lvm drbdsetup; do cp /usr/sbin/\$tool /var/tmp/ && mount --bind /var/tmp/gate /usr/sbin/\$tool; done"

say "each volume grows up to its step"
watch_copies
must box 1 "$each echo 16M >$V/\$v/size || exit 1; done"
until_box 2 80 "ls /run/held.g{2..6} && grep -x - $V/g7/pending"
expect_eq "the commands of a growth" "$(box 2 "xargs </run/gate.g7")" "lvchange lvextend lvchange resize lvchange resize"
say "options change between pin and resize, and adjust resizes nothing"
must box 1 "echo al-extents=1301 max-buffers=4001 >$V/g6/options"
until_box 3 30 "[ \$(drbdsetup show g6 | grep -cE 'al-extents.*1301|max-buffers.*4001') -ge 2 ] && grep -x size $V/g6/pending"
must box 2 "$each dd if=/dev/urandom of=$V/\$v/device bs=256K count=1 oflag=direct,sync status=none || exit 1; done"
sums="$each dd if=$V/\$v/device bs=1M count=8 iflag=direct status=none | cksum; done"
written=$(box 2 "$sums")

say "the Primary loses power"
must "$LAB" power-off box2
until_box 3 60 "grep ^box2:.away /cluster/health"
[ "$GENERATION" = 9 ] || until_box 3 30 "$each echo secondary >$V/\$v/on/box2/role || exit 1; done"
for volume in "${volumes[@]}"; do promote 3 "$volume"; done
until_box 3 60 "$each true <>$V/\$v/device || exit 1; done"
expect_eq "what box3 reads" "$(box 3 "$sums")" "$written"
stayed_up_to_date
must box 3 "$each dd if=/dev/urandom of=$V/\$v/device bs=256K seek=20 count=1 oflag=direct,sync status=none || exit 1; done"
written=$(box 3 "$sums")

say "it is back, and the growth finishes"
must "$LAB" power-on box2
until_box 1 150 "! grep -vx ready $V/*/state"
has_grown main 16 "${volumes[@]}"
expect_eq "what box3 reads in the end" "$(box 3 "$sums")" "$written"
healthy 60
must "$LAB" down
