#!/bin/bash
# libiscsi's iscsi-test-cu: whatever passes on a hand-configured DRBD device with the same target settings also passes on a served volume.
# TESTS is a regular expression that selects tests by name.
# deadline: 3600
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/services.sh"
. "$(dirname "$0")/../lib/figures.sh"
need_client
. "$(dirname "$0")/../lib/by-hand.sh"

INITIATOR=iqn.2026-01.com.example:host
BARE=iqn.2026-01.com.example:bare
LIO=/sys/kernel/config/target

# settings DEVICE TARGET: their writable attributes, except limits that LIO takes from the block device.
settings() {
    box 2 "set -e; for dir in $LIO/core/$1/attrib $LIO/iscsi/$2/tpgt_1/{attrib,param}; do
        cd \$dir; find . -type f -perm -200 -exec grep -H . {} + | sort
    done | grep -vE 'max_unmap_|unmap_gran|unmap_zeroes|max_write_same_len|optimal_sectors|is_nonrot'"
}

# run_suite NAME URL: /run/NAME in box4 gets a line for each test. The suite counts a skip as a pass, so the line has the skips too.
run_suite() {
    must box 4 "mkdir /run/$1.logs; for test in \$(iscsi-test-cu --list | grep '^ALL\..*\.' | grep -E '${TESTS:-.}'); do
        log=/run/$1.logs/\$test verdict=failed
        timeout 600 iscsi-test-cu --dataloss -i ${INITIATOR}1 -I ${INITIATOR}2 -t \$test $2 >\$log 2>&1 &&
            [[ \$(<\$log) =~ tests\ +1\ +1\ +1\ +0 ]] && verdict=passed
        echo \$verdict \$test \$(grep -c SKIPPED \$log) skips
    done >/run/$1"
    say "$1: $(box 4 "grep -c ^passed /run/$1") of $(box 4 "wc -l </run/$1") passed or skipped themselves"
    box 4 "sed -n /^failed/p /run/$1"
}

make_volumes size=64M lun
must box 1 "echo export=iscsi address=10.77.0.52/24 allow=${INITIATOR}1,${INITIATOR}2 >$V/lun/serve"
until_serving 'running on box.' lun
move_to 2 lun
served=$(box 1 "grep -om 1 'iqn[^ ]*' $V/lun/serving")

say "the same target by hand, on DRBD's defaults and the same disks"
make_by_hand 1 1
must box 2 "set -e; drbdadm primary hand1
    device=$LIO/core/iblock_0/bare group=$LIO/iscsi/$BARE/tpgt_1
    mkdir -p \$device \$group/lun/lun_0
    cd \$device; echo udev_path=\$(drbdadm sh-dev hand1/0) >control; echo 1 >enable
    echo 0123456789abcdef0000 >wwn/vpd_unit_serial; echo 0 >attrib/emulate_pr
    cd \$group; ln -s \$device lun/lun_0/device
    echo 0 >attrib/authentication; echo 0 >attrib/demo_mode_discovery
    for acl in acls/$INITIATOR{1,2}; do mkdir -p \$acl/lun_0; ln -s \$group/lun/lun_0 \$acl/lun_0/lun; done
    mkdir np/10.77.0.2:3260; echo 1 >enable"
by_hand=$(settings iblock_0/bare $BARE)
must diff <(echo "$by_hand") <(settings '*/holdfast-*' "$served")

run_suite bare iscsi://10.77.0.2/$BARE/0
run_suite served "iscsi://10.77.0.52/$served/0"
must box 4 "[ \$((2 * \$(grep -c ^passed /run/bare))) -gt \$(wc -l </run/bare) ]"
worse=$(box 4 "grep ^passed /run/bare | grep -vxFf /run/served | cut -d ' ' -f 2 | xargs")
[ -z "$worse" ] || fail "passed only by hand: $(box 4 "cd /run/served.logs; tail -vn 25 $worse")"
until_serving 'running on box2' lun

must box 2 "set -e; cd $LIO/iscsi/$BARE/tpgt_1; rm acls/*/lun_0/lun; rmdir acls/*/lun_0 acls/* np/*; rm lun/lun_0/device; rmdir lun/lun_0
    cd $LIO; rmdir iscsi/$BARE{/tpgt_1,} core/iblock_0{/bare,}; udevadm settle"
remove_by_hand 1 1
must "$LAB" power-off box4
remove_served lun
healthy 60
