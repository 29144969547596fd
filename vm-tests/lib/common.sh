# Helpers that each script sources first.
# A script acts as an operator would, through `lab sh` and /cluster; it says what it shows, and stops at the first thing
# that is not as it must be. Exit code 77 skips it; its last line then says why.
# shellcheck shell=bash

set -eu
LAB=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)/lab
export LAB
# `lab sh` hands its input on, as ssh does; no script here wants that.
exec </dev/null

# A line for whoever reads the output: what comes next, or what was shown.
say() {
    echo "== $*"
}

# Ends the script: something is not as it must be.
fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# Ends the script: it cannot be run here, and why.
skip() {
    echo "skipped: $*"
    exit 77
}

# box N COMMAND: runs a command in a box, with its output and exit code.
box() {
    local number=$1
    shift
    "$LAB" sh "box$number" "$*"
}

# must COMMAND...: the command succeeds.
must() {
    local code=0
    "$@" || code=$?
    [ "$code" = 0 ] || fail "$* (exit code $code)"
}

# must_fail COMMAND...: the command fails by itself; a box that does not answer (255) is no proof. What it said is shown.
must_fail() {
    local code=0 said
    said=$("$@" 2>&1) || code=$?
    [ -z "$said" ] || echo "$said"
    [ "$code" != 0 ] || fail "$* succeeded"
    [ "$code" != 255 ] || fail "$*: no answer"
}

# Bounds are for a machine that does nothing else: on any other, what is waited for comes later.
PATIENCE=${PATIENCE:-3}

# eventually SECONDS COMMAND...: tries until the command succeeds; shows what was last seen if it never does.
eventually() {
    local seconds=$(($1 * PATIENCE)) begin=$SECONDS said code
    shift
    while :; do
        code=0
        said=$("$@" 2>&1) || code=$?
        [ "$code" != 0 ] || break
        if [ $((SECONDS - begin)) -ge "$seconds" ]; then
            fail "not within $seconds s: $* (exit code $code); last seen: $said"
        fi
        sleep 0.2
    done
}

# expect_eq WHAT FOUND WANTED
expect_eq() {
    [ "$2" = "$3" ] || fail "$1 is '$2', it should be '$3'"
}

# wants PART: it is among PARTS.
wants() {
    [[ " $PARTS " = *" $1 "* ]]
}

# The version of DRBD in the boxes: 8 or 9.
drbd_major() {
    box 1 'modprobe drbd; cut -d . -f 1 /sys/module/drbd/version'
}

# need_drbd 8|9 REASON: skips the script on the other generation, before any box boots.
need_drbd() {
    case $1${DRBD_MODULES:+ with modules} in
    9) skip "$2 (DRBD_MODULES=DIR)" ;;
    '8 with modules') skip "$2" ;;
    esac
}

# The rest is for scripts that use a cluster. They share one to save time: each leaves it as it was.

# Where the volumes are, in each box.
V=/cluster/volumes

# need_cluster N: a healthy cluster of N boxes without volumes, with the DRBD that is asked for; a fresh one if what is up is not
# like that. Sets GENERATION to 8 or 9.
need_cluster() {
    if ! cluster_fits "$1"; then
        must "$LAB" down
        # One at a time: the next ones like it start from what the first has kept.
        exec 9>"${LAB_CACHE:-/tmp}/forming"
        flock 9
        must "$LAB" up "$1" 9>&-
        GENERATION=$(generation)
        whole_store "$1"
        must "$LAB" keep 9>&-
        exec 9>&-
    fi
    GENERATION=$(generation)
    whole_store "$1"
    healthy 60
    # A script before may have moved the lead; those that come count on box1.
    [ "$(box 1 cat /cluster/leader)" = box1 ] || hand_to_box 1
}

# whole_store N: waits until a cluster of N boxes has completed its own store: two copies with DRBD 8.4, three with 9.
whole_store() {
    case $GENERATION in
    8) until_box 1 180 "[ \$(grep '^ *999:' /proc/drbd | grep -o UpToDate | wc -l) -ge 2 ]" ;;
    9) until_box 1 180 "[ \$(drbdsetup status holdfast-meta | grep -c 'disk:UpToDate') -ge $(($1 < 3 ? $1 : 3)) ]" ;;
    *) fail "nodes/box1/drbd says '$GENERATION'" ;;
    esac
}

# hand_to_box N: box N leads.
hand_to_box() {
    must box 1 "echo box$1 >/cluster/preferred-leader"
    until_box 1 120 "grep -x box$1 /cluster/leader"
    must box 1 "echo auto >/cluster/preferred-leader"
}

# Whether the lab that is up can be used as it is.
cluster_fits() {
    local boxes=$1 wanted=8 status number
    [ -z "${DRBD_MODULES:-}" ] || wanted=9
    status=$("$LAB" status 2>/dev/null) || return 1
    [ "$(grep -c '^box[0-9]' <<<"$status")" = "$boxes" ] || return 1
    [ "$(grep -c '^box[0-9]* *on ' <<<"$status")" = "$boxes" ] || return 1
    grep -q '^nothing is cut' <<<"$status" || return 1
    [ "$(generation)" = "$wanted" ] || return 1
    [ -z "${ZFS_MODULES:-}" ] || box 1 "[ -e /dev/zfs ]" || return 1
    # Each box begins with one disk; a script before may have plugged in more.
    [ "$(box 1 'grep -lx claimed /cluster/nodes/*/disks/*/state | wc -l')" = "$boxes" ] || return 1
    for ((number = 1; number <= boxes; number++)); do
        # What the script before it removed may still be on its way out.
        box "$number" "[ -z \"\$(ls $V /cluster/trash | grep -v :)\" ] || exit 1
            for try in \$(seq 60); do
                [ \"\$(head -n 1 /cluster/health)\" = ok ] && ! grep -q dying /cluster/status && exit 0
                sleep 0.5
            done
            exit 1" || return 1
    done
}

# The generation of DRBD as the cluster says: 8 or 9.
generation() {
    box 1 'cut -d . -f 1 /cluster/nodes/box1/drbd'
}

# until_box N SECONDS CONDITION: waits in a box until a shell condition holds; shows what `about` prints there if it does not.
# The condition is looked at in the box, which is cheaper than `eventually` from outside; less often when it takes long, since looking
# takes a good part of an emulated processor.
until_box() {
    local number=$1 seconds=$(($2 * PATIENCE)) condition=$3 code=0
    box "$number" "end=\$((SECONDS + $seconds)) often=\$((SECONDS + 3))
        while :; do
            ($condition) >/tmp/condition 2>&1 && exit 0
            [ \$SECONDS -lt \$end ] || break
            [ \$SECONDS -lt \$often ] && sleep 0.3 || sleep 1
        done
        cat /tmp/condition /cluster/status /cluster/health /cluster/errors
        exit 1" || code=$?
    [ "$code" = 0 ] || fail "box$number: not within $seconds s: $condition (exit code $code)"
}

# until_state N VOLUME WORD SECONDS: as box N sees it.
until_state() {
    until_box "$1" "$4" "read -r word rest <$V/$2/state; echo \"state: \$word \$rest\"; [ \"\$word\" = $3 ]"
}

# make_volume N VOLUME SPEC: mkdir and echo on box N, until all copies are there.
make_volume() {
    must box "$1" "mkdir $V/$2 && echo '$3' >$V/$2/spec"
    must box "$1" "holdfast wait $2 --synced --timeout 600"
}

# promote N VOLUME: lets box N open the device. DRBD 9 does that by itself.
promote() {
    [ "$GENERATION" = 8 ] || return 0
    must box "$1" "echo primary >$V/$2/on/box$1/role"
    until_box "$1" 30 "grep -qw box$1 $V/$2/used-by"
}

# demote N VOLUME: the reverse, after which another box may open it.
demote() {
    [ "$GENERATION" = 9 ] || must box "$1" "echo secondary >$V/$2/on/box$1/role"
    until_box "$1" 30 "[ \"\$(cat $V/$2/used-by)\" = - ]"
}

# use N VOLUME: box N makes a file system on it and mounts it on /mnt/VOLUME.
use() {
    promote "$1" "$2"
    must box "$1" "mkfs.ext4 -q $V/$2/device && mkdir -p /mnt/$2 && mount $V/$2/device /mnt/$2"
}

# mount_on N VOLUME: box N mounts the file system that is on it already.
mount_on() {
    promote "$1" "$2"
    must box "$1" "mkdir -p /mnt/$2 && mount $V/$2/device /mnt/$2"
}

# unmount N VOLUME: box N uses it no longer.
unmount() {
    must box "$1" "umount /mnt/$2"
    demote "$1" "$2"
}

# remove_volume N VOLUME: on box N, with all its data; it is not in use any more.
remove_volume() {
    # What DRBD closed a moment ago may still be seen as open.
    until_box "$1" 30 "[ ! -e $V/$2 ] || rmdir $V/$2"
    must box "$1" "rmdir /cluster/trash/$2@*"
    until_box "$1" 120 "! grep -q dying /cluster/status"
}

# fail_lv N LV: on box N it gives an error for whatever is read or written, until LVM maps it anew.
fail_lv() {
    must box "$1" "map=\$(dmsetup info -c --noheadings -o name /dev/holdfast-main/$2)
        size=\$(blockdev --getsz /dev/mapper/\$map)
        dmsetup suspend --noflush \$map && echo \"0 \$size error\" | dmsetup load \$map && dmsetup resume \$map"
}

# Appends 1, 2, 3, ... to a file, each with fsync, and then to NAME.acked, until there is NAME.stop. It ends at the first error, which it
# keeps in NAME.error. One process: starting a program for each number would be all that an emulated box does.
WRITER='use IO::Handle;
    my ($file, $name, $pace) = @ARGV;
    my $n = 1;
    sub ends { my $why = $!; open my $error, ">", "$name.error"; print $error "$n: $why\n"; exit 1 }
    open my $numbers, ">>", $file or ends;
    open my $acked, ">>", "$name.acked" or ends;
    $acked->autoflush;
    for (; !-e "$name.stop"; $n++) {
        print $numbers "$n\n" and $numbers->flush and $numbers->sync or ends;
        print $acked "$n\n";
        select undef, undef, undef, $pace;
    }'

# start_writer N VOLUME: a process in box N that writes numbers to /mnt/VOLUME/numbers, one every PACE seconds (0.05); it says what it did in
# /run/VOLUME.*.
start_writer() {
    must box "$1" "rm -f /run/$2.*
        setsid perl -e '$WRITER' /mnt/$2/numbers /run/$2 ${PACE:-0.05} >/dev/null 2>&1 &
        echo \$! >/run/$2.pid"
    writer_goes_on "$1" "$2"
}

# writer_goes_on N VOLUME: it has had no error, and within a bound more is acknowledged.
writer_goes_on() {
    local before
    before=$(acked "$1" "$2")
    until_box "$1" 60 "[ -e /run/$2.error ] || [ \$(cat /run/$2.acked | wc -l) -gt $((before + 2)) ]"
    no_write_error "$1" "$2"
}

# stop_writer N VOLUME: without an error so far.
stop_writer() {
    must box "$1" "touch /run/$2.stop"
    until_box "$1" 60 "[ ! -e /proc/\$(cat /run/$2.pid) ]"
    no_write_error "$1" "$2"
}

no_write_error() {
    local error
    error=$(box "$1" "cat /run/$2.error 2>/dev/null; true")
    [ -z "$error" ] || fail "the writer on box$1 got an error: $error"
}

# How many numbers are acknowledged so far.
acked() {
    box "$1" "cat /run/$2.acked 2>/dev/null | wc -l"
}

# has_numbers N VOLUME COUNT: what is mounted on box N has the first COUNT numbers, in order and whole.
has_numbers() {
    [ "$3" -gt 0 ] || fail "nothing was acknowledged"
    must box "$1" "head -n $3 /mnt/$2/numbers >/run/found && seq $3 | cmp - /run/found"
    say "box$1 has all $3 acknowledged numbers"
}

# ends_whole FROM TO VOLUME: the writer on box FROM had no error, and box TO reads all that it was acknowledged. The volume goes.
ends_whole() {
    local count
    stop_writer "$1" "$3"
    count=$(acked "$1" "$3")
    unmount "$1" "$3"
    mount_on "$2" "$3"
    has_numbers "$2" "$3" "$count"
    unmount "$2" "$3"
    remove_volume "$2" "$3"
}

# ends_with_newest N VOLUME: when the copies are in step, box N reads "newest" in the file "letter". The volume goes.
ends_with_newest() {
    must box "$1" "holdfast wait $2 --synced --timeout 600"
    mount_on "$1" "$2"
    expect_eq "what box$1 reads" "$(box "$1" cat "/mnt/$2/letter")" newest
    unmount "$1" "$2"
    remove_volume "$1" "$2"
    healthy 240
}

# checksum N VOLUME: of all of the device as box N reads it; it must be able to open it.
checksum() {
    box "$1" "md5sum <$V/$2/device | cut -d ' ' -f 1"
}

# all_boxes COMMAND: the same in box 1, 2 and 3; any failure counts.
all_boxes() {
    local number
    for number in 1 2 3; do must box "$number" "$1"; done
}

# healthy SECONDS [N]: /cluster/health is ok within the bound, on box N (1).
healthy() {
    until_box "${2:-1}" "$1" 'grep -qx ok /cluster/health'
}

# block N NAME [OLD=NEW...]: box N runs that block of the manual as printed, in /cluster. See tests/manual/blocks.
block() {
    local script
    script=$("$(dirname "$LAB")/../tests/manual/blocks" "${@:2}") || fail "block $2 cannot be read"
    box "$1" "cd ${IN:-/cluster}; $script" || fail "block $2 on box$1"
}

# copy_program N NAME: copies a program of the host, with its libraries, into /var/tmp/NAME of box N.
copy_program() {
    local libraries
    mapfile -t libraries < <(ldd "$(command -v "$2")" | awk '/=> \// && !/libc\.so/ { print $3 }')
    tar -chP --transform "s|.*/|$2/|" "$(command -v "$2")" "${libraries[@]}" | must box "$1" 'tar -C /var/tmp -x'
}

# install_fio N: copies the host's fio into box N, where $FIO runs it.
install_fio() {
    export FIO="env LD_LIBRARY_PATH=/var/tmp/fio /var/tmp/fio/fio"
    copy_program "$1" fio
}

# install_qemu_img N: the host's qemu-img becomes that of box N.
install_qemu_img() {
    copy_program "$1" qemu-img
    must box "$1" 'cat >/usr/bin/qemu-img && chmod +x /usr/bin/qemu-img' <<<'#!/bin/sh
LD_LIBRARY_PATH=/var/tmp/qemu-img exec /var/tmp/qemu-img/qemu-img "$@"'
}
