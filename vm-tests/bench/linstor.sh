#!/bin/bash
# The part of `make bench` that sets holdfast beside LINSTOR. LINSTOR_SERVER=DIR names its server, with bin/ and lib/ as in
# /usr/share/linstor-server. One REST client times both, in the same boxes and on thin pools.
# deadline: 7200
. "$(dirname "$0")/../lib/common.sh"
[ -n "${LINSTOR_SERVER:-}" ] || skip "no LINSTOR to compare with (LINSTOR_SERVER=DIR)"
[ -n "${DRBD_MODULES:-}" ] || skip "LINSTOR needs DRBD 9 (DRBD_MODULES=DIR)"
[ -x "$LINSTOR_SERVER/bin/Controller" ] || fail "LINSTOR_SERVER=$LINSTOR_SERVER: there is no bin/Controller in it"
. "$(dirname "$0")/../lib/api-bench.sh"
. "$(dirname "$0")/../lib/thin.sh"
export LAB_PACKAGES=default-jre-headless,curl LAB_MEMORY=2048

# rest METHOD PATH [JSON]: fails where LINSTOR does. The codes of its errors begin with -4.
rest() {
    local said
    # shellcheck disable=SC2015 # fails if either does
    said=$(box 1 "curl -sS --fail-with-body -X $1 -H 'Content-Type: application/json' ${3:+-d '$3'} http://127.0.0.1:3370/v1/$2") &&
        ! grep -q '"ret_code": *-4' <<<"$said" || fail "$1 $2: $said"
}

say "holdfast"
must "$LAB" down
need_cluster 3
thin_pool 4G
together "systemctl start holdfast-api" 1 2 3
measure_holdfast fast
together "systemctl stop holdfast-api holdfast" 1 2 3
together "drbdadm down all && rm /etc/drbd.d/*.res && vgchange -qq -an holdfast-fast" 1 2 3
for number in 1 2 3; do
    # LVM would read that group's snapshots for LINSTOR as well.
    must "$LAB" pull-disk box$number fast$number
    must "$LAB" add-disk box$number 4G --serial THEIRS$number
done
together "udevadm settle && vgcreate -qq theirs /dev/disk/by-id/virtio-THEIRS? &&
    lvcreate -qq -l 90%FREE --poolmetadatasize 64M -T theirs/thin" 1 2 3

say "a cluster of LINSTOR; these options of Java are the fastest under emulation"
for number in 1 2 3; do
    tar -C "$LINSTOR_SERVER" -c bin lib | must "$LAB" sh box$number 'mkdir /var/linstor && tar -C /var/linstor -x'
done
start="mkdir -p /etc/linstor /var/lib/linstor /var/lib/linstor.d && systemd-run -q -E JAVA_OPTS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC'"
must box 1 "$start -u linstor-controller --working-directory /var/lib/linstor /var/linstor/bin/Controller --logs=/var/log/controller --config-directory=/etc/linstor"
together "$start -u linstor-satellite /var/linstor/bin/Satellite --logs=/var/log/satellite --config-directory=/etc/linstor" 1 2 3
until_box 1 600 "curl -sf http://127.0.0.1:3370/v1/nodes"
for number in 1 2 3; do
    until_box $number 600 "ss -Hltn sport 3366 | grep ."
    rest POST nodes '{"name":"box'$number'","type":"COMBINED",
        "net_interfaces":[{"name":"default","address":"10.77.0.'$number'","satellite_port":3366,"satellite_encryption_type":"PLAIN"}]}'
done
for number in 1 2 3; do
    until_box 1 600 "curl -sf http://127.0.0.1:3370/v1/nodes/box$number | grep ONLINE"
    rest POST nodes/box$number/storage-pools '{"storage_pool_name":"fast","provider_kind":"LVM_THIN","props":{"StorDriver/StorPoolName":"theirs/thin"}}'
done
measure_linstor fast theirs/thin
api_table "LINSTOR $(box 1 curl -s http://127.0.0.1:3370/v1/controller/version | sed 's/.*"version":"\([^"]*\)".*/\1/')"
must "$LAB" down
