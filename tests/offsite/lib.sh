# What the scenes share. They run in /cluster, which is box1 of /near.
# shellcheck shell=bash disable=SC2016 # scripts are passed as text
set -Eeuo pipefail
trap 'echo "FAILED at ${BASH_SOURCE[0]:-}:$LINENO: $BASH_COMMAND" >&2' ERR
export HOME=/root TMPDIR=/tmp
unset "${!RESTIC_@}" "${!AWS_@}"
export MIB=$((1 << 20))

# script FILE TEXT
script() {
    printf '#!/bin/bash\n%s\n' "$2" >"$1"
    chmod +x "$1"
}

for tool in dmsetup drbdadm drbdsetup drbdmeta blkid wipefs mkfs.ext4; do script /usr/sbin/$tool :; done
for tool in lvm thin_delta; do ln -s /tests/pool.py /usr/sbin/$tool; done
# far SCRIPT: in the second cluster, which has its own devices.
script /program/far 'exec unshare -m --propagation unchanged bash -ec "mount --bind /far-devices /nonexistent; mount --bind /far/box1 /cluster; cd /cluster; $1"'
touch /{nonexistent,far-devices}/drbd{1,2}0{00..40}
/tests/pool.py watch /near/box2 &
far '/tests/pool.py watch /cluster' &

# has PATTERN: standard input matches.
has() {
    local text
    text=$(cat)
    grep -qE -- "$1" <<<"$text" || { echo "expected $1, found: $text" >&2; return 1; }
}

# refused PATTERN COMMAND...
refused() {
    local said
    if said=$("${@:2}" 2>&1); then echo "it succeeded: ${*:2}: $said" >&2; return 1; fi
    echo "$said"
    has "$1" <<<"$said"
}

# eventually SCRIPT
eventually() {
    timeout 120 bash -c "until $1; do sleep 0.1; done"
}

# volume NAME SIZE [WORD...]
volume() {
    mkdir "volumes/$1"
    echo "size=$2 place=box1,box2 ${*:3}" >"volumes/$1/spec"
    holdfast wait --synced "$1"
    truncate -s "$2" "volumes/$1/device"
}

# scribble FILE OFFSET BYTES
scribble() {
    head -c "$3" /dev/urandom | dd of="$1" bs=1M seek="$2" oflag=seek_bytes conv=notrunc status=none
}

# start SIZE [WORD...]: the thin volume db, with backups to /backup.
start() {
    echo thin >pools/main/kind
    volume db "$1"
    echo "to=/backup ${*:2}" >groups/default/backup
    holdfast offsite setup >/secrets
}

# in_repository ARGUMENT...: restic in the repository of db.
in_repository() {
    # shellcheck disable=SC2046 # one word for each variable
    env $(xargs </secrets) restic -q -r "/backup/$(cat volumes/db/id)" "$@"
}

# restores_as FILE [OPTION...]: the backup of db has exactly that content.
restores_as() {
    holdfast offsite restore db --as copy replicas=1 "${@:2}"
    truncate -s ">$(cat volumes/copy/size)" volumes/copy/device
    cmp volumes/copy/device "$1"
    remove copy
}

# remove VOLUME: with its data, since the next volume may get its device.
remove() {
    : >"volumes/$1/device"
    eventually "rmdir volumes/$1"
}

# exits_with CODE COMMAND...: prints all that it says.
exits_with() {
    local code=0
    "${@:2}" 2>&1 || code=$?
    [ $code = "$1" ]
}

# before_restic SCRIPT: runs before each call of restic, which is then $real.
before_restic() {
    [ -d /real ] || { mkdir /real; mv /program/restic /real; }
    script /program/restic "real=/real/restic; $1
exec \$real \"\$@\""
}

# times_of_backups [VOLUME]
# shellcheck disable=SC2120 # other files name one
times_of_backups() {
    holdfast offsite list "${1:-db}" | awk 'NR > 1 { print $2 }'
}

snapshots_of() {
    find "volumes/$1/snapshots" -mindepth 1 -maxdepth 1 | wc -l
}
