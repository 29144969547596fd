# Helpers for the scripts about thin pools and snapshots; after lib/common.sh.
# shellcheck shell=bash

# thin_pool SIZE: pool fast is thin, or of kind KIND, and has a disk of that size in each of three boxes.
thin_pool() {
    # An emulated box takes seconds for each program.
    must box 1 "echo 60s >/cluster/snapshot-pause && echo none >/cluster/pools/main/claim"
    must box 1 "mkdir /cluster/pools/fast && cd /cluster/pools/fast && echo ${KIND:-thin} >kind && echo blank >claim"
    for number in 1 2 3; do must "$LAB" add-disk box$number "$1" --serial fast$number; done
    until_box 1 90 "[ \$(ls -d /cluster/nodes/*/pools/fast | wc -l) = 3 ]"
}

# start_writers N VOLUME: four processes write with fsync into the file system, until stop_writers.
start_writers() {
    local writer
    start_writer "$1" "$2"
    for writer in 1 2 3; do
        # shellcheck disable=SC2153 # common.sh sets WRITER
        must box "$1" "setsid perl -e '$WRITER' /mnt/$2/numbers$writer /run/$2.$writer 0.05 >/dev/null 2>&1 &"
    done
}

# stop_writers N VOLUME: none has had an error.
stop_writers() {
    writer_goes_on "$1" "$2"
    must box "$1" "touch /run/$2.{1,2,3}.stop"
    stop_writer "$1" "$2"
    must box "$1" "! cat /run/$2.*.error 2>/dev/null"
}

# snapshot_sum N VOLUME SNAPSHOT: of the volume's part of it, as box N reads it.
snapshot_sum() {
    box "$1" "set -o pipefail; cd $V/$2/snapshots/$3 && head -c \$(cat length) device | cksum" || echo "box$1 cannot read it"
}

# after_step N DIRECTORY STEP COMMAND: requests the snapshot with that directory, and runs the command on box N when that has logged the step.
after_step() {
    must box "$1" "exec 3< <(journalctl -fu holdfast -n 1 -o cat & echo \$! >/run/follower; wait)
        read -r -u 3
        mkdir $2 && timeout 300 grep -m 1 '$3.*done' <&3 && $4; code=\$?
        kill \$(cat /run/follower); exit \$code"
}

# mapped N VOLUME: the space that its thin copy on box N occupies, in percent of the volume's size. The LV is larger, by its headroom.
mapped() {
    case ${KIND:-thin} in
    thin)
        box "$1" "lvs --noheadings --units b --nosuffix -o data_percent,lv_size holdfast-fast/$2.0 |
            awk -v size=\$(numfmt --from=iec <$V/$2/size) '{ print int(\$1 * \$2 / size) }'"
        ;;
    zfs) box "$1" "zpool sync; echo \$((100 * \$(zfs list -Hpo refer,volsize \$(readlink /dev/holdfast-fast/$2.0 | cut -d / -f 4-) | tr '\t' /)))" ;;
    esac
}

# nothing_is_left N: in pool fast on that box, except the empty thin pool or zpool.
nothing_is_left() {
    case ${KIND:-thin} in
    thin) until_box "$1" 120 "[ \"\$(lvs --noheadings -o lv_name holdfast-fast | xargs)\" = holdfast-thin ]" ;;
    zfs) until_box "$1" 120 "[ \"\$(zfs list -Ht all -o name)\" = holdfast-fast ]" ;;
    esac
}

# new_pool NAME KIND: a pool that gets its disks from plug_into alone.
new_pool() {
    must box 1 "cd /cluster && echo none >pools/main/claim && mkdir pools/$1 && echo $2 >pools/$1/kind"
}

# plug_into POOL N SIZE [OPTION...]: box N gets a disk for the pool, with the serial POOLN. The options are those of `lab add-disk`.
plug_into() {
    must "$LAB" add-disk "box$2" "${@:3}" --serial "$1$2"
    until_box "$2" 30 "echo $1 >/cluster/nodes/box$2/disks/\$(basename \$(readlink /dev/disk/by-id/virtio-$1$2))/pool"
    until_box "$2" 60 "[ -d /cluster/nodes/box$2/pools/$1 ]"
}
