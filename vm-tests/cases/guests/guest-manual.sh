#!/bin/bash
# docs/guests.md from an image to a guest that migrates, stops and starts. The image is that of guest.s, which needs less memory and disk.
# deadline: 1200
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/guests.sh"
guest_cluster
connect_libvirts
for number in 1 2; do must box $number "ip link add br0 type bridge && truncate -s 1M /var/lib/libvirt/images/web-seed.iso"; done
assemble_guest 1 /var/tmp/guest
must box 1 "cd /var/tmp && truncate -s 16M guest && qemu-img convert -O qcow2 guest debian-13-generic-amd64.qcow2"

IN=/var/tmp block 1 guests#from-a-cloud-image-to-a-guest/2 20G=64M 2048=64 \
    "--import=--import --machine pc --features smm.state=off --serial udp,host=10.77.0.1:4000"
IN=/var/tmp block 1 guests#from-a-cloud-image-to-a-guest/3
guest_writes 1

ONLY=1 block 1 guests#move-or-stop-it/1
guest_writes 2
ONLY=2,3 block 1 guests#move-or-stop-it/1
guest_writes .
guest_had_no_error
must "$LAB" down
