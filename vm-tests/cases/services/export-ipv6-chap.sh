#!/bin/bash
# All three exports move at IPv6 addresses. iSCSI admits only a client that has the CHAP password, also on the next box.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/exports.sh"
need_client

for number in 1 2 3 4; do must box $number "ip address replace fd77::$number/64 dev eth0 nodad"; done
serve_exports fd77:: 64
CHAP_PASSWORD=correct-horse-1
must box 1 "echo client $CHAP_PASSWORD >$V/iscsi/serve-chap && holdfast wait --timeout 180 iscsi"

say "a wrong password is refused"
CHAP_PASSWORD=another-horse-2 must_fail connect iscsi | grep 'authorization failure' || fail "the login was not refused"
must box 4 "iscsiadm -m node -o delete"
start_clients

say "a planned move"
move_to 3 "${EXPORTS[@]}"
clients_unharmed
say "box3 loses power"
power_cut 3
must box 2 "! { journalctl; cat $V/iscsi/serving /cluster/status.json; } | grep $CHAP_PASSWORD"
remove_exports
for number in 1 2; do must box $number "ip address del fd77::$number/64 dev eth0"; done
