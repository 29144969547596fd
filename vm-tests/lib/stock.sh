# Helpers for the scripts that install the package on stock Debian; after lib/common.sh.
# DEB names the package, if it was made before. STOCK_CACHE is where Debian's trees are kept.
# shellcheck shell=bash

repo=$(cd "$(dirname "$LAB")/.." && pwd)
stock=$repo/vm-tests/stock
cache=${STOCK_CACHE:-$repo/target/lab/stock}
work=$(mktemp -d)
started=()

end_all() {
    local name
    for name in "${started[@]}"; do "$stock/box.py" off "$work" "$name" 2>/dev/null || :; done
    started=()
}

# show_all: what the running boxes can tell about a failure. Their disks go with the script.
show_all() {
    local name
    for name in "${started[@]}"; do
        TIMEOUT=60 at "$name" "cat /cluster/health; systemctl list-jobs; timeout 20 lvs -a; journalctl -b -n 80 -o short-monotonic" || :
    done
}
trap '[ $? = 0 ] || show_all; end_all; rm -rf "$work"' EXIT

# at NAME COMMAND: runs it in that box.
at() {
    "$stock/box.py" sh "$work" "$1" "$2"
}

# on NAME DISK...: gives the box power, with these disks.
on() {
    started+=("$1")
    must "$stock/box.py" start "$work" "$@"
    eventually 60 at "$1" "ip -4 address show scope global | grep inet"
}

# is_well NAME: health says ok there, or what it says is shown.
is_well() {
    eventually 120 at "$1" "cat /cluster/health; head -n 1 /cluster/health | grep -qx ok"
}

# mounted NAME: its volume is mounted by itself, with what was written, and nothing is wrong.
mounted() {
    eventually 200 at "$1" "grep -x 'by itself' /srv/db/letter"
    is_well "$1"
}

# add_modules DIR: $work/tree gets these kernel modules.
add_modules() {
    local kernel
    for kernel in "$work"/tree/lib/modules/*; do
        must command install -D -m 0644 -t "$kernel/updates" "$1"/*.ko
        must chroot "$work/tree" depmod "$(basename "$kernel")"
    done
}

# install RELEASE: $work/tree and what boots it.
install() {
    local said
    mkdir -p "$cache"
    # Scripts that run side by side share the tree and the package.
    exec 9>"$cache/lock"
    flock 9
    cmp -s "$stock/image.sh" "$cache/$1/complete" || {
        say "an ordinary Debian, $1"
        must "$stock/image.sh" tree "$1" "$cache/$1"
        cp "$stock/image.sh" "$cache/$1/complete"
    }
    rm -rf "${work:?}"/*
    cp -a "$cache/$1/tree" "$work/tree"
    [ -z "${DRBD_MODULES:-}" ] || add_modules "$DRBD_MODULES"
    [ -z "${DRBD_UTILS:-}" ] || must "$repo/vm-tests/image/install-package" "$work/tree" "$DRBD_UTILS"
    [ -n "${DEB:-}" ] || must make -s -C "$repo" deb >/dev/null
    said=$("$stock/image.sh" install "$work" "${DEB:-$(echo "$repo"/holdfast_*.deb)}" 2>&1) || fail "$said"
    exec 9>&-
}

# volume NAME SPEC: db, with a file system, mounted by a line of fstab.
volume() {
    must at "$1" "mkdir /cluster/volumes/db && echo '$2' >/cluster/volumes/db/spec && holdfast wait --timeout 120 db"
    must at "$1" "holdfast wait --timeout 120 --primary db"
    must at "$1" "mkfs.ext4 -q /cluster/volumes/db/device && mkdir -p /srv/db
        echo '/cluster/volumes/db/device /srv/db ext4 _netdev,nofail,x-systemd.requires=holdfast-volume@db.service 0 0' >>/etc/fstab
        systemctl daemon-reload && systemctl start srv-db.mount && echo by itself >/srv/db/letter && sync"
}
