# What the scenes are written with. Loading it starts a sandbox in /tmp/lab.
# shellcheck shell=bash

fail() {
    echo "$*" >&2
    exit 1
}

# block NAME [OLD=NEW...]: runs that block as printed. `blocks` explains the arguments, ONLY and BETWEEN.
block() {
    local script
    script=$(/repo/tests/manual/blocks "$@")
    bash -c "$script" || fail "block $1 failed"
}

# model COMMAND...: gives these commands to the sandbox, and waits until it has run them.
model() {
    local mark=end-$SRANDOM
    printf '%s\n' "$@" "$mark" >/tmp/lab/control
    until grep -q "$mark" /tmp/log; do sleep 0.02; done
    ! grep -v '^"end-' /tmp/log | grep -E 'is not a command|^invariant' || exit 1
}
export -f model

# on BOX: /cluster, the working directory, is the tree of that box from here on.
on() {
    ln -sfn "/tmp/lab/$1" /cluster
    cd /cluster || exit
}

# cluster BOXES [DRBD [DISK]]: starts over with such a cluster, on box1.
cluster() {
    cd /
    model "cluster $1 ${2:-9} ${3:-100G}"
    on box1
}

# volume NAME [SPEC...]: creates a small volume with all its copies.
volume() {
    mkdir "volumes/$1"
    echo size=64M "${@:2}" >"volumes/$1/spec"
    model quiet
}

# pool NAME BOX...: creates the pool if needed, and gives it a disk sdc in these boxes.
pool() {
    local box
    echo none >pools/main/claim
    mkdir -p "pools/$1"
    echo blank >"pools/$1/claim"
    for box in "${@:2}"; do model "plug $box sdc 100G"; done
    model 'run 10s' quiet
}

# ends_with PATH PATTERN: once all work is done, the file, or the listing of the directory, matches the pattern as one line.
ends_with() {
    local found
    model quiet
    found=$(if [ -d "$1" ]; then ls "$1"; else cat "$1"; fi | paste -sd ' ')
    # shellcheck disable=SC2053
    [[ $found == $2 ]] || fail "$1 is '$found', not '$2'"
}

: >/tmp/log
ip link set lo up
holdfast sandbox /tmp/lab --api 127.0.0.1:0 >>/tmp/log 2>&1 &
until grep -q '^commands' /tmp/log; do
    kill -0 $! || fail "$(cat /tmp/log)"
    sleep 0.02
done
trap '[ $? = 0 ] || tail -n 4 /cluster/{errors,health}' EXIT
on box1
