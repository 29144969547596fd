#!/bin/bash
# The site outages of docs/guarantees.md and a rolling reboot, under busy and nearly idle writers, a service and an NFS export.
# In the end, each backing LV has every acknowledged block.
# deadline: 3600
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/services.sh"
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
declare -A PAUSE=([busy]=0.5 [idle]=17 [there]=2 [client]=17 [nfs]=1) pid=()

# Writes synced, numbered blocks, and prints each number. So the host knows what was acknowledged before a power cut.
BLOCKS='use Fcntl;
    my ($path, $n, $pause, $stop) = @ARGV;
    $| = 1;
    sysopen my $to, $path, O_WRONLY | O_SYNC or die "open: $!\n";
    sysseek $to, $n * 4096, 0;
    until (-e $stop) {
        syswrite($to, sprintf "%4095d\n", $n) == 4096 or die "write: $!\n";
        print $n++, "\n";
        -e $stop or select undef, undef, undef, 0.5 for 1 .. 2 * $pause;
    }'

count() {
    wc -l <"$work/$1"
}

# write N VOLUME...: box N continues after the last acknowledged block.
write() {
    local volume path
    for volume in "${@:2}"; do
        path=/mnt/blocks
        if [ "$volume" != nfs ]; then
            path=$V/$volume/device
            until_box "$1" 120 "grep box /cluster/leader"
            must box "$1" "holdfast wait --primary $volume --timeout 300"
        fi
        touch "$work/$volume"
        # Emptied here, or `unharmed` could read the previous writer's error before the background job starts.
        : >"$work/$volume.error"
        "$LAB" sh "box$1" "rm -f /run/$volume.stop; perl -e '$BLOCKS' $path $(count "$volume") ${PAUSE[$volume]} /run/$volume.stop" \
            >>"$work/$volume" 2>"$work/$volume.error" &
        pid[$volume]=$!
    done
    unharmed "${@:2}"
}

has_more() {
    [ -s "$work/$1.error" ] || [ "$(count "$1")" -gt "$2" ]
}

# unharmed VOLUME...: their writers continue, and have had no error.
unharmed() {
    local volume
    for volume; do
        eventually 100 has_more "$volume" "$(count "$volume")"
        expect_eq "the error of $volume" "$(cat "$work/$volume.error")" ""
    done
}

# stop N VOLUME...
stop() {
    local volume
    for volume in "${@:2}"; do
        must box "$1" "touch /run/$volume.stop"
        must wait "${pid[$volume]}"
    done
}

reboot_box() {
    must box "$1" "systemctl --no-block --job-mode=replace-irreversibly start poweroff.target"
    eventually 60 sh -c "'$LAB' status | grep '^box$1 *off'"
    must "$LAB" power-on "box$1"
    healthy 120 "$1"
    until_box "$1" 30 "systemctl is-active holdfast-guests"
}

# has_blocks N VOLUME: in the LV on box N. Prints the checksum of the whole copy.
has_blocks() {
    local read="cat /run/copy" blocks
    blocks=$(count "$2")
    [ "$2" != nfs ] || read="debugfs -R 'cat blocks' /run/copy 2>/dev/null"
    must box "$1" "dd if=/dev/holdfast-main/$2.0 of=/run/copy bs=1M count=32 iflag=direct status=none &&
        $read | cmp -n $((blocks * 4096)) - <(seq -f %4095.0f 0 $blocks) >&2 && cksum </run/copy"
}

need_client
volumes=(busy idle there)
if [ "$GENERATION" = 9 ]; then
    volumes+=(client)
    must box 1 "echo on-no-quorum=suspend-io >/cluster/groups/default/options"
fi
make_volumes size=32M "${volumes[@]}"
make_volumes "size=32M filesystem=ext4" web nfs
must box 1 "echo mount=/srv/web >$V/web/serve && echo export=nfs address=10.77.0.51/24 allow=10.77.0.0/24 >$V/nfs/serve"
until_serving 'running on box.' web nfs
must box 4 "set -e; $(box 1 "tail -n +2 $V/nfs/serving"); touch /mnt/blocks"
write 2 busy idle
write 3 there
write 4 nfs
[ "$GENERATION" = 8 ] || write 1 client

say "the network is gone for two minutes, and its ports return one by one"
for number in 1 2 3; do must "$LAB" cut box$number; done
sleep 120
must "$LAB" mend box1 box2
sleep 15
must "$LAB" mend
unharmed busy idle there nfs
if [ -s "$work/client.error" ]; then
    say "this DRBD cannot let a client wait safely: $(cat "$work/client.error")"
    must box 1 "grep 'on-no-data-accessible io-error' /etc/drbd.d/client.res"
elif [ "$GENERATION" = 9 ]; then
    unharmed client
    stop 1 client
fi
healthy 120

say "a rolling reboot"
reboot_box 1
stop 2 busy idle
reboot_box 2
write 2 busy idle
stop 3 there
reboot_box 3
write 3 there
move_to 2 web nfs
unharmed busy idle nfs

say "all boxes lose power, and box3 stays off"
for number in 1 2 3; do must "$LAB" power-off box$number; done
for number in 1 2; do must "$LAB" power-on box$number; done
write 2 busy idle
[ "$GENERATION" = 8 ] || write 1 client
until_serving 'running on box2' web nfs
unharmed nfs
[ "$GENERATION" = 8 ] || { stop 1 client && until_state 1 there stopped 10; }
must box 1 "holdfast continue-without box3 --yes | tee /run/said"
expect_eq "the volumes that needed a decision" "$(box 1 "grep -o '^[a-z]*:' /run/said")" there:
write 2 there

say "requests work while box3 is dead"
make_volume 1 new size=8M
must box 1 "echo 12M >$V/new/size && holdfast wait --synced new --timeout 300 && holdfast top --once"
until_box 1 30 "rmdir $V/new"

say "the survivor loses power, too"
must "$LAB" power-off box2
must "$LAB" power-on box2
write 2 busy idle there
until_serving 'running on box2' web nfs
unharmed nfs

say "box3 returns"
must "$LAB" power-on box3
until_synced "${volumes[@]}" web nfs
healthy 120
[ "$GENERATION" = 8 ] || must box 3 "ls -d /cluster/trash/there.dropped@* /dev/holdfast-main/there.dropped*"
stop 2 busy idle there
stop 4 nfs
must box 1 "echo none >$V/nfs/serve"
until_serving none nfs
for volume in "${volumes[@]}" nfs; do
    sum=$(has_blocks 2 "$volume")
    expect_eq "the copy of $volume on box3" "$(has_blocks 3 "$volume")" "$sum"
    say "$volume: both LVs have all $(count "$volume") acknowledged blocks"
done
must "$LAB" down
