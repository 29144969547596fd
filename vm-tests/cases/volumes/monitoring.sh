#!/bin/bash
# docs/monitoring.md on real boxes. Another box shows the I/O that fio reports, and tells of the leader's power cut, also by mail.
# Events survive that cut, and a bug report has none of the cluster's secrets.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

# copy BOX FILTER: a jq filter on db's copy on that box, as box3 sees it.
copy() {
    box 3 cat /cluster/status.json | jq -e ".volumes[0].copies[] | select(.box == \"$1\") | $2"
}

say "hooks and the timer"
for number in 2 3; do
    must box $number "mkdir -p /usr/share/holdfast /var/lib/prometheus/node-exporter && cat >/usr/share/holdfast/mail-hook &&
        printf '#!/bin/sh\necho \$2 >>/run/mail; cat >>/run/mail\n' >/usr/local/bin/mail && chmod +x /usr/local/bin/mail" \
        <"$(dirname "$0")/../../../packaging/monitoring/mail-hook"
    block $number monitoring#mail-and-other-hooks/1
    until_box $number 30 "journalctl -u holdfast-hooks | grep following"
done
ONLY=2 block 3 monitoring#prometheus-and-grafana/1
make_volume 1 db "size=64M place=box1,box2"
until_box 3 30 "grep -Fx 'holdfast_volume_usable_copies{volume=\"db\"} 2' /var/lib/prometheus/node-exporter/holdfast.prom"
must box 3 "systemctl stop holdfast-metrics.timer; grep 'box1 root request volumes/db mkdir volumes/db$' /cluster/events"
must box 2 "grep '^holdfast_step_duration_seconds_count{step=\"CreateLv\"}' /cluster/metrics"

say "I/O beside fio's"
install_fio 2
promote 2 db
must box 2 "setsid $FIO --filename=$V/db/device --bs=32k --direct=1 --time_based --runtime=45 --output-format=json --group_reporting \
    --name=r --rw=randread --rate=1m --name=w --rw=randwrite --rate=256k >/run/fio.json 2>/dev/null &"
eventually 30 copy box2 '.io.written_bytes > 1e6'
rates=$(for _ in {1..15}; do copy box2 .io; sleep 1; done)
must box 3 "holdfast top"
until_box 2 60 "! pgrep -x fio"
fio=$(box 2 cat /run/fio.json | jq '.jobs[0]')
for pair in read:read write:written; do
    shown=$(jq -s "map(.${pair#*:}_bytes_per_second) | sort | .[7]" <<<"$rates")
    say "${pair%:*}: holdfast / fio = $(jq "$shown / .${pair%:*}.bw_bytes" <<<"$fio")"
done
eventually 10 copy box2 ".io | .written_bytes == $(jq .write.io_bytes <<<"$fio") and .written_bytes_per_second == 0"
# udev reads a little, too.
must copy box2 ".io.read_bytes - $(jq .read.io_bytes <<<"$fio") | . >= 0 and . < 4e6"

say "the leader loses power"
must "$LAB" power-off box1
until_box 3 60 "grep 'problem nodes/box1 box-away' /cluster/events && grep -x 'box[23]' /cluster/leader"
mailed() { box 2 "grep '$1' /run/mail" || box 3 "grep '$1' /run/mail"; }
eventually 20 mailed "problem: box-away"
must box 2 "dd if=/dev/zero of=$V/db/device bs=1M count=32 oflag=direct status=none && echo c-max-rate=1M >$V/db/options"
eventually 30 copy box1 ".out_of_sync_bytes == $((32 << 20))"
must "$LAB" power-on box1
eventually 100 copy box1 '.resync | .percent > 0 and .seconds_left > 0'
must box 3 "LANG=C.UTF-8 holdfast top"
until_box 3 100 "grep ' redundancy ' /cluster/events | tail -n 1 | grep 'full$'"
eventually 20 mailed "cleared: box-away"
must box 1 "grep 'request volumes/db mkdir' /cluster/events"
must box 3 "cut -c 1-160 /cluster/events"

say "a dead daemon, and a bug report"
must box 3 "systemctl stop holdfast"
must box 2 "set -e; cd /run; holdfast report report.tar.gz; tar -xf report.tar.gz
    { cat /cluster/token; grep -ohE '[0-9a-f]{32,}' /etc/drbd.d/*.res /var/lib/holdfast/*/export.txt; } >secrets
    [ \$(wc -l <secrets) -gt 10 ]; grep -m 1 shared-secret holdfast-report-*/drbd-config; grep db.0 holdfast-report-*/lvs
    grep -m 1 'runs as box2' holdfast-report-*/journal; ! grep -rFf secrets holdfast-report-*"
until_box 3 60 "grep 'problem: daemon-down' /run/mail"
must "$LAB" down
