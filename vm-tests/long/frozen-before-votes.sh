#!/bin/bash
# DRBD 8.4: the other copy is lost after the kernel of a Primary was told to ask and before boxes vote. A volume goes on by itself, the
# cluster's own store by an operator's order.
# deadline: 700
. "$(dirname "$0")/../lib/common.sh"
need_drbd 8 "DRBD 9 has a quorum: cases/quorum/isolated-primary.sh"
need_cluster 3

# no_adjust N RESOURCE: box N does not get to bring its kernel to a file that asks.
no_adjust() {
    must box "$1" "mkdir -p /run/real; cat >/run/refuse.sh <<'END'
#!/bin/sh
case \"\$*\" in
*adjust*$2* | disk-options*--fencing*) if grep -qs fence-peer /etc/drbd.d/$2.res; then echo 'not now' >&2; exit 1; fi ;;
esac
exec /run/real/\${0##*/} \"\$@\"
END
        chmod +x /run/refuse.sh
        for tool in /usr/sbin/drbd{adm,setup}; do cp \$tool /run/real/; mount --bind /run/refuse.sh \$tool; done"
}

say "a volume: its Primary is frozen, and goes on as soon as the leader has seen that the copies parted"
no_adjust 3 db
# --synced would wait for the votes.
must box 1 "mkdir $V/db && echo size=64M place=box2,box3 >$V/db/spec && holdfast wait --timeout 300 db"
until_box 2 60 "grep -q fence-peer /etc/drbd.d/db.res"
until_box 1 60 "grep 'not now' /cluster/health"
use 2 db
start_writer 2 db
must "$LAB" power-off box3
writer_goes_on 2 db
until_box 2 60 "dmesg | grep 'drbd db: susp( 1 -> 0 )'"
must box 2 "! grep fence-peer /etc/drbd.d/db.res && ! grep '^db' /cluster/debug/votes"
writer_goes_on 2 db
must "$LAB" power-on box3
until_box 1 240 "grep -x up /cluster/nodes/box3/state"
must box 1 "holdfast wait db --synced --timeout 600"
healthy 240
ends_whole 2 3 db

say "the cluster's own store: the leader is frozen, until it is ordered to go on"
until_box 1 30 "rmdir /cluster/nodes/box3"
until_box 1 120 "[ ! -e /cluster/nodes/box3 ]"
until_box 3 90 "grep 'box3 was removed from cluster' /cluster/health"
must box 3 "systemctl stop holdfast && holdfast leave"
whole_store 2
until_box 1 60 "! grep fence-peer /etc/drbd.d/holdfast-meta.res"
no_adjust 2 holdfast-meta
must box 3 "holdfast join '$(box 1 cat /cluster/token)' --address 10.77.0.3 && systemctl enable --now holdfast"
until_box 1 60 "grep -q fence-peer /etc/drbd.d/holdfast-meta.res"
until_box 1 60 "grep 'not now' /cluster/health"
must "$LAB" power-off box2
until_box 1 60 "grep 'if it is permanently lost: holdfast takeover on box1' /cluster/health"
until_box 1 60 "grep -x -- - /cluster/leader"
must box 1 "holdfast takeover --yes=box1"
until_box 1 60 "grep -x box1 /cluster/leader"
must box 1 "mkdir /cluster/groups/after"
must box 3 "rmdir /cluster/groups/after"
until_box 1 60 "! ps -eo stat,pid,comm | grep '^D'"

say "the other box is back, and follows"
must "$LAB" power-on box2
healthy 240 2
healthy 240
until_box 1 120 "grep -q fence-peer /etc/drbd.d/holdfast-meta.res"
# box3 has disks that it was given before: the next script begins with a cluster that is new.
must "$LAB" down
