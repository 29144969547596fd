#!/bin/bash
# import-linstor moves a thin volume with a snapshot and a thick one, through a power cut, --undo and --remove-originals.
# LINSTOR is its recorded answers, two units that only sleep, and resources that this script creates as a satellite would.
# deadline: 2400
export LAB_PACKAGES=openssh-server
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "LINSTOR needs DRBD 9"
RECORDING=$(dirname "$0")/../../../tests/fixtures/import-linstor
THIN=pm-837b4245 THICK=pm-b86e8c0b SNAPSHOT=snap_pm-837b4245_s1

# resource NAME VG MINOR: its .res file. box3 is the tie-breaker.
resource() {
    local number disk
    echo "resource $1 { options { quorum majority; on-no-quorum io-error; }"
    for number in 1 2 3; do
        disk=/dev/$2/$1_00000
        [ $number != 3 ] || disk=none
        echo "on box$number { node-id $((number - 1)); address 10.77.0.$number:$(($3 + 6000));
            volume 0 { disk $disk; meta-disk internal; device minor $3; } }"
    done
    echo "connection-mesh { hosts box1 box2 box3; } }"
}

# start_unit N NAME [COMMAND]
start_unit() {
    must box "$1" "mkdir -p /usr/local/lib/systemd/system; cat >/usr/local/lib/systemd/system/$2.service
        systemctl daemon-reload && systemctl start $2" <<<"[Service]
ExecStartPre=${3:-true}
ExecStart=sleep infinity"
}

# The controller answers only for the two volumes.
record_answers() {
    local file
    for file in "$RECORDING"/*.json; do
        case ${file##*/} in
        resource-definitions.json | view-resources.json | view-snapshots.json)
            jq "map(select(.resource_name // .name | IN(\"$THIN\", \"$THICK\")))" "$file"
            ;;
        *) cat "$file" ;;
        esac | must box 1 "mkdir -p /var/answers; cat >/var/answers/${file##*/}"
    done
    must box 1 'cat >/usr/local/bin/curl; chmod +x /usr/local/bin/curl' <<'END'
#!/bin/bash
path=${*: -1}; path=${path#*/v1/}; path=${path%%\?*}; cat "/var/answers/${path//\//-}.json"
END
}

# scribble NAME: new data at the start and in the last MiB that was asked for.
scribble() {
    must box 1 "for mib in 0 31; do dd if=/dev/urandom of=/dev/drbd/by-res/$1/0 bs=1M seek=\$mib count=1 conv=fsync status=none || exit; done"
}

# sum_of N NAME: of the whole device, under the path that stays.
sum_of() {
    box "$1" "cksum </dev/drbd/by-res/$2/0" || echo "box$1 cannot read it"
}

have_original_data() {
    expect_eq "$THIN on box2" "$(sum_of 2 $THIN)" "$thin_sum"
    expect_eq "$THICK on box2" "$(sum_of 2 $THICK)" "$thick_sum"
}

originals() {
    box "$1" "lvs --noheadings -o lv_name | grep -c _00000 || :"
}

must "$LAB" down
must "$LAB" up 3
GENERATION=9
whole_store 3
must box 1 "echo none >/cluster/pools/main/claim && mkdir /cluster/pools/{pve,thick}-storage"
key=$(box 1 "ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 && cat /root/.ssh/id_ed25519.pub")
record_answers

say "LINSTOR's storage and resources ($SECONDS s)"
for number in 1 2; do
    for vg in linstor_vg thick_vg; do must "$LAB" add-disk box$number 512M --serial $vg$number; done
    must box $number "set -e; udevadm settle; for vg in linstor_vg thick_vg; do vgcreate -q \$vg /dev/disk/by-id/virtio-\${vg}$number; done
        lvcreate -qq -L 400M -T linstor_vg/thinpool -V 68M -n ${THIN}_00000; lvcreate -qq -L 36M -n ${THICK}_00000 thick_vg
        systemctl kill --kill-who=main -s USR1 holdfast"
    until_box $number 90 "echo pve-storage=linstor_vg/thinpool thick-storage=thick_vg >/cluster/nodes/box$number/use"
done
for number in 1 2 3; do
    must box $number "mkdir -p /root/.ssh /var/lib/linstor.d; echo '$key' >/root/.ssh/authorized_keys; ssh-keygen -A >/dev/null
        systemctl unmask ssh; systemctl restart ssh; echo 'include \"/var/lib/linstor.d/*.res\";' >/etc/drbd.d/linstor-resources.res"
    # The lab names a box after udev has started, and drbd-utils' rule needs the name.
    must box $number "systemctl restart systemd-udevd"
    resource $THIN linstor_vg 1501 | must box $number "cat >/var/lib/linstor.d/$THIN.res"
    resource $THICK thick_vg 1502 | must box $number "cat >/var/lib/linstor.d/$THICK.res"
    [ $number = 3 ] || must box $number "drbdadm create-md --max-peers=7 --force $THIN $THICK >/dev/null"
    start_unit $number linstor-satellite "drbdadm adjust $THIN $THICK"
done
start_unit 1 linstor-controller
must box 1 "ssh-keyscan -T 60 -t ed25519 10.77.0.2 10.77.0.3 >/root/.ssh/known_hosts 2>/dev/null
    drbdadm wait-connect $THIN $THICK && drbdadm new-current-uuid --clear-bitmap $THIN/0 $THICK/0 && udevadm settle"

scribble $THIN
snapshot_sum=$(sum_of 1 $THIN)
for number in 1 2; do must box $number "lvcreate -qq -s -n ${THIN}_00000_$SNAPSHOT linstor_vg/${THIN}_00000"; done
scribble $THIN
scribble $THICK
thin_sum=$(sum_of 1 $THIN) thick_sum=$(sum_of 1 $THICK)
until_box 1 120 "holdfast import-linstor"
all_boxes sync

say "box1 loses power while it copies the thick volume, whose part is not at the original's path ($SECONDS s)"
must box 1 "systemd-run -E PATH holdfast import-linstor --yes"
until_box 1 300 "pkill -STOP -f '^[^ ]*holdfast import-device'"
until_box 1 120 "grep -x ready $V/*.importing/state"
all_boxes "udevadm settle; [ ! -e /dev/drbd/by-res/$THICK/0 ]"
must "$LAB" power-off box1
must "$LAB" power-on box1
until_box 1 180 "grep box /cluster/leader && ! grep away /cluster/health && holdfast import-linstor"
must box 1 "holdfast import-linstor --yes && holdfast wait --synced $THIN $THICK --timeout 600"
have_original_data
expect_eq "the snapshot" "$(box 2 "cd $V/$THIN/snapshots/$SNAPSHOT && head -c \$(cat length) device | cksum")" "$snapshot_sum"

say "the way back ends with the data as of the import ($SECONDS s)"
scribble $THIN
until_box 1 60 "holdfast import-linstor --undo"
must box 1 "holdfast import-linstor --undo --yes"
until_box 2 120 "[ \$(drbdadm status $THIN $THICK | grep -c disk:UpToDate) = 4 ] && systemctl is-active linstor-satellite"
have_original_data

say "after a second import, an original stays while it is the last copy ($SECONDS s)"
must box 1 "rmdir /cluster/trash/*"
until_box 1 120 "! grep dying /cluster/status && ! holdfast import-linstor | grep -E 'not now|cannot move'"
must box 1 "holdfast import-linstor --yes && holdfast wait --synced $THIN $THICK --timeout 600"
have_original_data
until_box 1 60 "echo 0 >$V/$THICK/deployed"
must box 1 "holdfast import-linstor --remove-originals --yes 2>&1 | grep '$THICK: keep, because its volume has no copies'"
expect_eq "the originals on box1 and box2" "$(originals 1) $(originals 2)" "1 1"
must box 1 "holdfast import-linstor --undo --yes 2>&1 | grep 'there is no way back'"

must box 1 "holdfast import-linstor --remove-originals --yes $THICK"
expect_eq "the originals on box1 and box2" "$(originals 1) $(originals 2)" "0 0"
expect_eq "$THIN on box2" "$(sum_of 2 $THIN)" "$thin_sum"
must "$LAB" down
