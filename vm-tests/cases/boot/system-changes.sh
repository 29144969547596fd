#!/bin/bash
# What changes around holdfast and no model shows: ports, a guest's LVM, serials, the MTU, names, addresses, the module.
# health names each cause, and one volume keeps its data through all of it.
# deadline: 1500
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

says() { until_box "$1" "$2" "grep '$3' /cluster/health"; }

say "a program has port 7000, and a firewall drops 7001"
must box 3 "systemd-run -q systemd-socket-activate -l 7000 /bin/cat && ip rule add dport 7001 blackhole"
must box 2 "ip rule add dport 7001 blackhole"
until_box 3 20 "ss -ltn | grep :7000"
must box 3 "mkdir -p /etc/libvirt/qemu && systemctl restart holdfast"
says 1 90 "advice: box3: its LVM can activate"
healthy 60
must box 1 "mkdir $V/db && echo size=32M place=box2,box3 >$V/db/spec"
says 1 90 "TCP port 7001 is open between box2 and box3"
for number in 2 3; do must box $number "ip rule del dport 7001 blackhole"; done
must box 1 "holdfast wait --synced --timeout 5m db"

say "the host's LVM holds a guest's volume group open, until it has the filter"
must box 3 "holdfast wait --primary --timeout 2m db && vgcreate -q guest /dev/drbd1001 && lvcreate -qy -n root -L 8M guest"
until_box 2 20 "grep -x box3 $V/db/used-by"
must box 2 "holdfast wait --primary --timeout 10 db 2>&1 | grep box3"
must box 3 "vgchange -q -an guest && echo 'devices { global_filter = [ \"r|^/dev/drbd|\" ] }' >>/etc/lvm/lvmlocal.conf"
must_fail box 3 "vgs guest"
must box 3 "wipefs -qa $V/db/device"
demote 3 db

say "a second disk tells the serial of one in the pool"
must box 1 "echo 'ENV{ID_SERIAL}==\"twin?\", ENV{ID_SERIAL}=\"twin\"' >/etc/udev/rules.d/61-twin.rules && udevadm control --reload"
must "$LAB" add-disk box1 256M --serial twin1
two_claimed="[ \$(cat /cluster/nodes/box1/disks/*/state | grep -cx claimed) = 2 ]"
until_box 1 60 "$two_claimed"
must "$LAB" add-disk box1 256M --serial twin2
until_box 1 30 "grep 'reports the same identity' /cluster/nodes/box1/disks/*/reason"

say "two boxes send jumbo frames, which the switch drops"
for number in 1 3; do must box $number "ip link set eth0 mtu 9000"; done
says 1 90 "box1: small packets reach box3"
for number in 1 3; do must box $number "ip link set eth0 mtu 1500"; done
must box 1 "$two_claimed"
must "$LAB" pull-disk box1 twin2
until_box 1 90 "! grep 'box3: its LVM can activate' /cluster/health"

say "the pool and a box get other names, and all boxes IPv6, while the volume is written"
use 2 db
PACE=0.5 start_writer 2 db
must box 1 "cd /cluster && mv pools/main pools/hdd && mv nodes/box2 nodes/oak && grep -x oak $V/db/used-by"
until_box 2 30 "! grep -L '\"oak\"' /etc/drbd.d/*.res | grep ."
must box 2 "echo oak | tee /etc/hostname >/proc/sys/kernel/hostname"
names=(- box1 oak box3)
for number in 1 2 3; do must box $number "ip address add fd00::$number/64 dev eth0 nodad"; done
healthy 120
for number in 1 2 3; do until_box 1 20 "echo fd00::$number >/cluster/nodes/${names[number]}/address"; done
for number in 1 2 3; do until_box $number 90 "! drbdsetup show all | grep 10.77.0."; done
healthy 120
for number in 1 2 3; do must box $number "ip address del 10.77.0.$number/24 dev eth0"; done
until_box 3 60 "echo 48M >$V/db/size"
must box 3 "holdfast wait --synced --timeout 5m db"
writer_goes_on 2 db
stop_writer 2 db
count=$(acked 2 db)
must box 2 "umount /mnt/db && { [ $GENERATION = 9 ] || echo secondary >$V/db/on/oak/role; }"
until_box 2 30 "grep -x -- - $V/db/used-by"

say "all boxes come up in another network, one under another host name"
must box 3 "echo elm >/etc/hostname"
for number in 1 2 3; do must box $number "echo 10.78.0.$number/24 >/etc/lab/address && sync"; done
for number in 1 2 3; do must "$LAB" power-off box$number; done
for number in 1 2 3; do must "$LAB" power-on box$number; done
says 3 60 "holdfast readdress"
must box 3 "holdfast readdress box1=10.78.0.1 oak=10.78.0.2 box3=10.78.0.33 2>&1 | grep 'is not configured on box3'"
must box 3 "holdfast readdress box1=10.78.0.1 oak=10.78.0.2 box3=10.78.0.3"
must box 3 "holdfast wait --synced --timeout 5m db"
says 1 30 "mv nodes/box3 nodes/elm"
must box 3 "mv /cluster/nodes/box3 /cluster/nodes/elm && holdfast wait --primary --timeout 2m db"
must box 3 "mkdir -p /mnt/db && mount $V/db/device /mnt/db"
has_numbers 3 db "$count"
healthy 120

say "a box has no DRBD module any more"
must box 2 "mkdir -p /boot && touch /boot/vmlinuz-\$(uname -r) && rm \$(modinfo -n drbd) && systemctl restart holdfast"
says 1 90 "oak: its newest kernel .* has no DRBD module"
must box 2 "systemctl stop holdfast && drbdadm down all && rmmod \$(ls /sys/module/drbd/holders) drbd"
must_fail box 2 "systemctl start holdfast"
until_box 2 20 "journalctl -u holdfast | grep 'module drbd is not loaded'"
says 1 60 "oak: away"
says 1 10 "oak: its newest kernel .* has no DRBD module"
must "$LAB" down
