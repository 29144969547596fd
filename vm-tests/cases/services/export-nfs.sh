#!/bin/bash
# NFS as in docs/exports.md: existing files, renames and locks over a power cut, the grace period, a clone, `allow` and `squash`.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/services.sh"
need_client

# logged N TEXT
logged() {
    until_box "$1" 30 "journalctl -b -u 'holdfast-serve@*' | grep -F '$2'"
}

lock_is_kept() {
    must box 4 "mktemp -p /mnt && ! dmesg | grep 'lost .* locks'"
    until_serving 'running on box.' home
    must box "$(server home)" "grep 'WRITE .* 93:[0-9a-f]*:$(box 4 stat -c %i /mnt/letter) ' /proc/locks"
}

# serve_copy SETTINGS
serve_copy() {
    must box 1 "echo export=nfs address=10.77.0.54/24 $1 >$V/copy/serve && holdfast wait --timeout 180 copy"
}

say "a volume with files, and with a link where the client records belong"
make_volumes "size=32M filesystem=ext4" home
mount_on 2 home
all_boxes "mkdir -p /run/bystander/empty"
must box 2 "cd /mnt/home && echo earlier >letter && ln -s letter link && mkdir -m 777 public && ln -s /run/bystander .holdfast-nfs"
unmount 2 home
block 1 exports#nfs/1 192.0.2=10.77.0
move_to 2 home
must_fail box 4 "mount -t nfs4 -o vers=4.0,retry=0 10.77.0.51:/ /mnt"
IN=/ block 4 exports#nfs/2 192.0.2=10.77.0
expect_eq "the letter" "$(box 4 cat /mnt/link)" earlier
must box 4 "setsid flock /mnt/letter sleep 3600 >/dev/null 2>&1 &"
until_box 4 60 "! flock -n /mnt/letter true"
until_box 2 30 "ls /run/holdfast/serve/*/nfs/.holdfast-nfs/*/connections | grep 10.77.0.4:"
must box 4 "cd /mnt/.holdfast-nfs/*/v4old && ln -s /run/bystander planted"

say "a rename just before a power cut is kept, and the next box wakes the client"
must box 4 "mv /mnt/link /mnt/renamed"
must "$LAB" power-off box2
until_serving 'running on box3' home
must box 3 "readlink /run/holdfast/serve/*/nfs/renamed"
logged 3 'the NFS client 10.77.0.4:'
must box 4 "touch /mnt/after"
logged 3 'reclaim complete(1) clid count(1)'
must box 3 "[ -d /run/bystander/empty ]"
must box 3 "rm -r /run/holdfast/serve/*/nfs/.holdfast-nfs/*/v4recov/planted"
must "$LAB" power-on box2
until_synced home

say "the lock survives a killed server and two moves, all within the grace period"
must "$LAB" cut box4
must box 3 'kill -KILL $(cat /run/holdfast/serve/*/ganesha.pid)'
until_serving 'running on box2' home
move_to 3 home
move_to 2 home
must "$LAB" mend
lock_is_kept

say "and a loss of quorum that outlasts the lease"
must "$LAB" cut box2
must "$LAB" cut box3
until_box 2 60 "! ip address | grep -F 10.77.0.51/"
# The lease, and one period of Ganesha's reaper.
sleep 55
must "$LAB" mend
until_synced home
lock_is_kept
move_to 2 home

say "a clone beside its origin, for other clients"
must box 1 "mkdir $V/copy && echo box2 box3 >$V/copy/place && echo home@ >$V/copy/from"
until_synced copy
serve_copy allow=10.77.0.1,10.77.0.128/25
move_to 2 copy
must box 4 "mkdir /run/copy"
must_fail box 4 "mount -t nfs4 -o retry=0 10.77.0.54:/ /run/copy"

say "for all clients, with root squashed, and shared with the box"
serve_copy "allow=0.0.0.0/0 squash=root mount=/srv/copy"
must box 4 "mount -t nfs4 -o noac 10.77.0.54:/ /run/copy && touch /run/copy/public/new && cat /run/copy/letter && ls /run/copy"
expect_eq "the owner" "$(box 2 stat -c %u:%g /srv/copy/public/new)" 65534:65534
must_fail box 4 "touch /run/copy/new"
must box 2 "echo changed-locally | tee /srv/copy/{letter,local}"
expect_eq "both letters" "$(box 4 'cat /mnt/letter /run/copy/l{etter,oc*} | xargs')" "earlier changed-locally changed-locally"
expect_eq "whose records the clone has" "$(box 2 ls /srv/copy/.holdfast-nfs)" "$(box 1 cat $V/copy/id)@10.77.0.54"

say "health names a box on which another server has the port"
must box 3 "systemd-run --unit=other-nfs --socket-property=ListenStream=2049 true"
until_box 1 90 "grep 'box3.*port 2049' /cluster/health"
must box 3 "systemctl stop other-nfs.socket"

must "$LAB" power-off box4
remove_served copy home
healthy 90
