#!/bin/bash
# The part of `make bench` that sets holdfast beside Debian's Ganeti. Its instance has one DRBD disk and the hypervisor `fake`, so only its
# storage is timed. Ganeti knows DRBD 8 only.
# deadline: 7200
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/compare.sh"
export LAB_PACKAGES=ganeti,ganeti-os-noop LAB_MEMORY=1024 DRBD_MODULES=
holdfast_first

say "a cluster of Ganeti"
together "echo -n /bin/true >/sys/module/drbd/parameters/usermode_helper &&
    printf '%s\n' '127.0.0.1 localhost' '10.77.0.100 cluster' '10.77.0.1 box1' '10.77.0.2 box2' '10.77.0.3 box3' >/etc/hosts" 1 2 3
must box 1 "gnt-cluster init --enabled-hypervisors fake --enabled-disk-templates drbd --vg-name theirs --drbd-usermode-helper /bin/true \
    --master-netdev eth0 --nic-parameters mode=routed,link=main --no-etc-hosts cluster"
for number in 2 3; do
    box 1 "cat /root/.ssh/id_rsa.pub" | must box $number "mkdir -p /root/.ssh && cat >>/root/.ssh/authorized_keys"
    must box 1 "gnt-node add --no-ssh-key-check box$number"
done

for ((round = 1; round <= ROUNDS; round++)); do
    say "Ganeti, round $round of $ROUNDS"
    timed made-theirs must box 1 "gnt-instance add -t drbd -s 128M -n box2:box3 -B memory=16M --ignore-ipolicy \
        -o noop --no-install --no-start --no-nics --no-name-check --no-ip-check db"
    must box 1 "gnt-instance start db"
    timed grown-theirs must box 1 "gnt-instance grow-disk --ignore-ipolicy db 0 64M"
    timed moved-theirs must box 1 "gnt-instance replace-disks --ignore-ipolicy -n box1 db"
    timed failed-over-theirs must box 1 "gnt-instance failover --ignore-ipolicy -f db"
    memory 1 'pgrep ^ganeti-' >>"$figures/leader-theirs"
    memory 2 'pgrep ^ganeti-' >>"$figures/other-theirs"
    must box 1 "gnt-instance remove -f db"
done
table "Ganeti $(box 1 "dpkg-query -W -f '\${Version}' ganeti")"
