# Helpers for the scripts that convert a cluster from DRBD 8.4 to 9; after lib/common.sh.
# shellcheck shell=bash

# The boxes boot with DRBD 8.4, and the modules of DRBD_MODULES are kept for load_9.
need_both_generations() {
    [ -n "${DRBD_MODULES:-}" ] || skip "it needs both generations (DRBD_MODULES=DIR for 9)"
    nine=$DRBD_MODULES
    unset DRBD_MODULES
}

# load_9 N: replaces the running module of box N.
load_9() {
    tar -C "$nine" -c . | must box "$1" "mkdir /run/nine && cd /run/nine && tar -xm && rmmod drbd && insmod drbd.ko &&
        { [ ! -e handshake.ko ] || insmod handshake.ko; } && insmod drbd_transport_tcp.ko && rm -r /run/nine"
}
