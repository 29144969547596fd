#!/bin/bash
# Debian's PostgreSQL, set up as docs/services.md says, keeps every committed row over a power cut. A planned move shuts it down cleanly.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/services.sh"
need_client
PSQL="psql -qAt -h 10.77.0.50 -U postgres"

has_all_rows() {
    until_box 4 60 "$PSQL -c 'select n from numbers order by n limit $count' >/run/found"
    must box 4 "seq $count | cmp - /run/found"
    say "box$(server db) has all $count committed rows"
}

make_volumes "size=192M filesystem=ext4" db
for number in 2 3; do
    block $number services#postgresql/1
    must box $number "echo host all postgres 10.77.0.4/32 trust >>/etc/postgresql/*/main/pg_hba.conf && sync"
done
block 2 services#postgresql/2 192.0.2.=10.77.0.
expect_eq "the box that serves" "$(server db)" 2
must box 4 "$PSQL -c 'create table numbers (n int)'"
must box 4 "setsid sh -c \"seq -f 'insert into numbers values (%g) returning n;' 99999 | $PSQL\" >/run/db.acked 2>/dev/null &"
until_box 4 60 "[ \$(wc -l </run/db.acked) -ge 200 ]"

say "box2 loses power during the inserts"
must "$LAB" power-off box2
until_serving 'running on box3' db
count=$(acked 4 db)
has_all_rows

say "box2 returns, and starts PostgreSQL only when told to"
must "$LAB" power-on box2 --cold
until_synced db
serves_nothing 2
must_fail box 2 "pgrep -a postgres"
move_to 2 db
has_all_rows
must box 3 "tail -n 1 /var/log/postgresql/*.log | grep 'database system is shut down'"

must "$LAB" power-off box4
remove_served db
healthy 60
