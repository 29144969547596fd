# The stages of the scripts in which holdfast shares its storage, on one box with stock Debian; after lib/stock.sh.
# The script mounts its foreign volumes read-only below /foreign, so that each byte of them can be compared, and defines `foreign`,
# which prints all that holdfast must not change.
# shellcheck shell=bash disable=SC2154 # stock.sh sets stock and work
export TIMEOUT=$((120 * PATIENCE))

# n1 COMMANDS: runs them in the box, up to the first that fails. Separate them by lines or `;`, since `set -e` overlooks `&&`.
n1() {
    must at n1 "set -e -o pipefail; $1"
}

# boot: the box, with blank disks vdb and vdc.
boot() {
    truncate -s 1G "$work/first" "$work/second"
    must "$stock/image.sh" box "$work" n1 10.9.0.1
    on n1 "$work/first" "$work/second"
}

# refused COMMAND TEXT: it fails with this text in its message, and the box has not become a member.
refused() {
    local said
    said=$(must_fail at n1 "$1")
    echo "$said"
    [[ $said == *"$2"* ]] || fail "$1 does not say '$2'"
    n1 "[ ! -e /var/lib/holdfast/identity ]"
}

foreign_is_unchanged() {
    foreign >"$work/foreign.now"
    diff "$work/foreign" "$work/foreign.now" || fail "foreign storage has changed"
}

# create_and_grow STORAGE KIND: starts a cluster there, with a volume db that fstab mounts.
create_and_grow() {
    foreign >"$work/foreign"
    cat "$work/foreign"
    say "init lists $1, and uses it"
    refused "holdfast init" "$1"
    n1 "holdfast init --use $1 --name stock"
    eventually 60 at n1 "grep -x n1 /cluster/leader"
    n1 "grep '^$([ -n "${DRBD_MODULES:-}" ] && echo 9 || echo 8)\.' /cluster/nodes/n1/drbd"
    expect_eq "kind and claim" "$(n1 "cat /cluster/pools/main/{kind,claim}" | xargs)" "$2 none"

    say "create and grow"
    volume n1 "size=16M replicas=1"
    n1 "echo 32M >$V/db/size; holdfast wait db --synced --timeout 300"
    expect_eq "the size" "$(n1 "blockdev --getsize64 $V/db/device")" $((32 << 20))
    foreign_is_unchanged
}

rebuild() {
    local records="grep . $V/*/{id,size} /cluster/pools/*/kind /cluster/nodes/n1/use" before
    say "every store is lost, and rebuilt"
    before=$(n1 "$records")
    n1 "systemctl stop holdfast; drbdadm primary holdfast-meta; mount /dev/drbd999 /mnt
        rm -r /mnt/store /var/lib/holdfast/*; umount /mnt; drbdadm secondary holdfast-meta"
    n1 "holdfast rebuild --name stock --yes; systemctl start holdfast"
    eventually 60 at n1 "grep -x n1 /cluster/leader"
    n1 "holdfast wait --primary db --timeout 300"
    expect_eq "what was rebuilt" "$(n1 "$records")" "$before"
}

snapshot_and_roll_back() {
    say "snapshots, and the changes between them"
    n1 "echo 60s >/cluster/snapshot-pause; head -c 4M /dev/urandom >/srv/db/early
        mkdir $V/db/snapshots/a; holdfast wait db@a --timeout 300
        head -c 1M /dev/urandom >/srv/db/late; echo mistake >/srv/db/letter
        mkdir $V/db/snapshots/b; holdfast wait db@b --timeout 300"
    n1 "holdfast send db@b --since a >/run/stream"
    expect_eq "the MiB in the stream" $(($(n1 "stat -c %s /run/stream") >> 20)) 1

    say "roll back"
    n1 "umount /srv/db"
    [ -n "${DRBD_MODULES:-}" ] || n1 "echo secondary >$V/db/on/n1/role"
    eventually 30 at n1 "grep -x -e - $V/db/used-by"
    n1 "echo a >$V/db/from; holdfast wait --primary db --timeout 300; systemctl start srv-db.mount
        grep -x 'by itself' /srv/db/letter; [ ! -e /srv/db/late ]"
    foreign_is_unchanged
}

reboot_box() {
    say "reboot"
    must "$stock/box.py" reboot "$work" n1
    mounted n1
    eventually 60 at n1 "[ -b $V/db/snapshots/b/device ]"
    n1 "mount -t ext4 -o ro $V/db/snapshots/b/device /mnt; grep -x mistake /mnt/letter; umount /mnt"
    foreign_is_unchanged
}

remove_holdfast() {
    say "purge the package, and run the commands that it prints"
    # Without triggers: a new initramfs takes minutes in here.
    n1 "umount /srv/db; sed -i /holdfast/d /etc/fstab; dpkg --no-triggers --purge holdfast | tee /run/purge"
    n1 "grep '^  ' /run/purge >/run/commands; bash -e /run/commands < <(yes)"
    foreign_is_unchanged
    n1 'for folder in /foreign/*; do mount -o remount,rw $folder; echo more >$folder/more; sync $folder/more; done'
}
