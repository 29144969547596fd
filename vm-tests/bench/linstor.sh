#!/bin/bash
# The part of `make bench` that sets holdfast beside LINSTOR. LINSTOR_SERVER=DIR names its server, with bin/ and lib/ as in
# /usr/share/linstor-server. It is asked over REST, so its client's start is not on its clock.
# deadline: 7200
. "$(dirname "$0")/../lib/common.sh"
[ -n "${LINSTOR_SERVER:-}" ] || skip "no LINSTOR to compare with (LINSTOR_SERVER=DIR)"
[ -n "${DRBD_MODULES:-}" ] || skip "LINSTOR needs DRBD 9 (DRBD_MODULES=DIR)"
[ -x "$LINSTOR_SERVER/bin/Controller" ] || fail "LINSTOR_SERVER=$LINSTOR_SERVER: there is no bin/Controller in it"
. "$(dirname "$0")/../lib/compare.sh"
export LAB_PACKAGES=default-jre-headless,curl LAB_MEMORY=1024
holdfast_first

# rest METHOD PATH [JSON]: fails where LINSTOR does. The codes of its errors begin with -4.
rest() {
    local said
    # shellcheck disable=SC2015 # fails if either does
    said=$(box 1 "curl -sS --fail-with-body -X $1 -H 'Content-Type: application/json' ${3:+-d '$3'} http://127.0.0.1:3370/v1/$2") &&
        ! grep -q '"ret_code": *-4' <<<"$said" || fail "$1 $2: $said"
}

# whole N KIB: until box N has two good copies of at least that size, and no other disk. DRBD is cheaper to ask than LINSTOR.
whole() {
    until_box "$1" 600 "drbdsetup status db --verbose --statistics >/tmp/db && [ \$(grep -c disk:UpToDate /tmp/db) = 2 ] &&
        ! grep -q disk:Inconsistent /tmp/db && [ \$(grep -o ' size:[0-9]*' /tmp/db | cut -d : -f 2) -ge $2 ]"
}

make_theirs() {
    rest POST resource-groups/two/spawn '{"resource_definition_name":"db","volume_sizes":[131072]}'
    whole 2 131072
}

grow_theirs() {
    rest PUT resource-definitions/db/volume-definitions/0 '{"size_kib":196608}'
    whole 2 196608
}

move_theirs() {
    rest PUT resource-definitions/db/resources/box1/migrate-disk/box3/main
    until_box 3 600 "[ ! -e /dev/theirs/db_00000 ]"
    whole 1 196608
}

say "a cluster of LINSTOR; these options of Java are the fastest under emulation"
for number in 1 2 3; do
    tar -C "$LINSTOR_SERVER" -c bin lib | must "$LAB" sh box$number 'mkdir /var/linstor && tar -C /var/linstor -x'
done
start="mkdir -p /etc/linstor /var/lib/linstor /var/lib/linstor.d && systemd-run -q -E JAVA_OPTS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC'"
must box 1 "$start -u controller --working-directory /var/lib/linstor /var/linstor/bin/Controller --logs=/var/log/controller --config-directory=/etc/linstor"
together "$start -u satellite /var/linstor/bin/Satellite --logs=/var/log/satellite --config-directory=/etc/linstor" 1 2 3
until_box 1 600 "curl -sf http://127.0.0.1:3370/v1/nodes"
for number in 1 2 3; do
    until_box $number 600 "ss -Hltn sport 3366 | grep ."
    rest POST nodes '{"name":"box'$number'","type":"COMBINED",
        "net_interfaces":[{"name":"default","address":"10.77.0.'$number'","satellite_port":3366,"satellite_encryption_type":"PLAIN"}]}'
done
for number in 1 2 3; do
    until_box 1 600 "curl -sf http://127.0.0.1:3370/v1/nodes/box$number | grep ONLINE"
    rest POST nodes/box$number/storage-pools '{"storage_pool_name":"main","provider_kind":"LVM","props":{"StorDriver/StorPoolName":"theirs"}}'
done
rest POST resource-groups '{"name":"two","select_filter":{"place_count":2,"node_name_list":["box2","box3"]}}'
rest POST resource-groups/two/volume-groups '{}'

for ((round = 1; round <= ROUNDS; round++)); do
    say "LINSTOR, round $round of $ROUNDS"
    timed made-theirs make_theirs
    timed grown-theirs grow_theirs
    timed moved-theirs move_theirs
    memory 1 'pidof java' >>"$figures/leader-theirs"
    memory 2 'pidof java' >>"$figures/other-theirs"
    rest DELETE resource-definitions/db
done
table "LINSTOR $(box 1 curl -s http://127.0.0.1:3370/v1/controller/version | sed 's/.*"version":"\([^"]*\)".*/\1/')"
