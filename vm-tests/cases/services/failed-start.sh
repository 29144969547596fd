#!/bin/bash
# `health` names a box that lacks a unit. A failed start is undone, shown and tried elsewhere, and so is a unit that dies.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/services.sh"
need_cluster 3

# install_unit N: app.service logs each attempt on the volume, and fails to start while /run/broken exists.
install_unit() {
    must box "$1" 'cat >/run/systemd/system/app.service && systemctl daemon-reload' <<'END'
[Service]
ExecStartPre=sh -c 'uname -n >>/srv/app/attempts && [ ! -e /run/broken ]'
ExecStart=sleep infinity
END
}

say "box3 lacks the unit"
make_volumes "size=32M filesystem=ext4" app
install_unit 2
must box 1 "echo mount=/srv/app address=10.77.0.50/24 units=app.service >$V/app/serve"
until_serving 'running on box2' app
until_box 1 30 "grep 'box3.*app.service' /cluster/health"
box 1 cat /cluster/health
install_unit 3
healthy 90

say "the start fails on box3, so the service returns to box2"
must box 3 "touch /run/broken"
must box 1 "echo box3 >$V/app/serve-on"
until_box 2 60 "grep box3 /srv/app/attempts"
until_serving 'running on box2' app
serves_nothing 3

say "the unit dies, and starts nowhere"
must box 2 "touch /run/broken && systemctl kill -s KILL app"
until_serving 'failed on box.: .*app.service.*' app
until_box 1 30 "grep app.service /cluster/health"
box 1 cat $V/app/serving /cluster/health

say "box3 is repaired"
must box 3 "rm /run/broken"
until_serving 'running on box3' app
must box 1 "ping -q -c 1 -w 30 10.77.0.50"
serves_nothing 2

remove_served app
all_boxes "rm -f /run/broken /run/systemd/system/app.service"
healthy 60
