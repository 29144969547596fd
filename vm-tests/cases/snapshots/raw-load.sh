#!/bin/bash
# Snapshots of volumes under raw I/O: all succeed, have what was acknowledged, and leave no request outstanding. ROUNDS in a row are
# taken under each load. Clones and rollbacks end with identical copies, and a group keeps the order of writes. PARTS chooses.
# deadline: 5400
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/thin.sh"
. "$(dirname "$0")/../../lib/raw.sh"
PARTS=${PARTS:-writer reader mixed clone group file}
ROUNDS=${ROUNDS:-30}

thin_cluster
make_volume 1 db "size=64M place=box2,box3"
prepare_raw 2 db

# Between two snapshots fio is stopped. That shows a request which later ones would release, and saves most of the time.
FIO_PID='$(</run/db.fio.pid)'
DRAIN="kill -STOP $FIO_PID && timeout 60 bash -c \"while grep -q '[1-9]' $(sysfs db)/inflight; do sleep 0.2; done\""

for load in writer reader mixed; do
    wants $load || continue
    start_load 2 db $load
    identical=0
    for ((round = 1; round <= ROUNDS; round++)); do
        must box 2 "kill -CONT $FIO_PID"
        THEN=$DRAIN marked_snapshot 2 db $load$round
        identical=$((identical + IDENTICAL))
        must box 1 "rmdir $V/db/snapshots/$load$round"
    done
    must box 2 "kill -CONT $FIO_PID"
    stop_load 2 db
    say "$load: $ROUNDS snapshots, $identical with identical copies"
    [ $load != reader ] || expect_eq "the identical snapshots under a reader" $identical "$ROUNDS"
done

# On DRBD 8.4 its copies are to differ, so box3 takes its LV late.
take_base() {
    must box 3 "cat >/var/tmp/late && chmod +x /var/tmp/late && cp /usr/sbin/lvm /var/tmp && mount --bind /var/tmp/late /usr/sbin/lvm" <<'END'
#!/bin/sh
[ "$1" != lvcreate ] || sleep 20
exec /var/tmp/lvm "$@"
END
    marked_snapshot 2 db base
    must box 3 "umount -l /usr/sbin/lvm"
    [[ $GENERATION = 9 || $(snapshot_sum 2 db base) != "$(snapshot_sum 3 db base)" ]] || fail "no write fell between the copies"
}

if wants clone; then
    say "a clone and a rollback of a snapshot that was taken under writes"
    start_load 2 db mixed
    take_base
    marked_snapshot 2 db next
    stop_load 2 db
    must box 1 "mkdir $V/copy && echo db@base >$V/copy/from && holdfast wait copy --synced --timeout 600"
    copies_are_identical copy 2 3

    if [ "$GENERATION" = 8 ]; then
        expect_eq "whether it is identical" "$(box 1 cat $V/db/snapshots/base/identical)" 0
        must box 3 "dmesg | grep -E ' ([89][0-9]|100) % had equal checksums.*transferred [1-9]'"
        for number in 2 3; do until_box $number 60 "! drbdsetup show copy | grep csums-alg"; done

        say "an incremental stream applies only to a base from the same box"
        must box 2 "holdfast send db@base | holdfast receive received place=box2,box3"
        must box 3 "holdfast send db@next --since base | holdfast receive received 2>&1 | grep 'there is no received@base'"
        must box 2 "holdfast send db@next --since base | holdfast receive received"
        expect_eq "the received data" "$(snapshot_sum 2 received 'next.*')" "$(snapshot_sum 2 db next)"
        must box 1 "rmdir $V/received/snapshots/*"
        remove_volume 1 received
    fi
    remove_volume 1 copy

    demote 2 db
    must box 2 "echo base >$V/db/from && holdfast wait db --synced --timeout 600"
    copies_are_identical db 2 3
    promote 2 db
    expect_eq "the mark after the rollback" "$(mark_in 2 /dev/holdfast/db)" base
    must box 1 "rmdir $V/db/snapshots/*"
fi

# Writes 1, 2, 3, ... to the mark's block of each device in turn, and waits for each write.
IN_TURN='use Fcntl;
    my $offset = 4096 * shift;
    my @devices = map { sysopen my $device, $_, O_WRONLY | O_SYNC or die "$_: $!"; $device } @ARGV;
    for (my $n = 1; !-e "/run/in-turn.stop"; $n++) {
        for (@devices) { sysseek $_, $offset, 0; syswrite $_, pack("a4096", "$n\n") or die $! }
    }
    unlink "/run/in-turn.stop"'

if wants group; then
    say "a group's snapshots keep the order of writes, whichever copies are used"
    make_volume 1 log "size=64M place=box1,box2"
    promote 2 log
    start_load 2 db mixed
    must box 2 "setsid perl -e '$IN_TURN' $MARK_BLOCK /dev/holdfast/{db,log} >/run/in-turn.out 2>&1 &"
    load_continues 2 log
    for ((round = 1; round <= (ROUNDS + 5) / 6; round++)); do
        must box 1 "mkdir /cluster/groups/default/snapshots/all && holdfast wait /cluster/groups/default/snapshots/all --timeout 600"
        for pair in "2 2" "2 1" "3 2" "3 1"; do
            first=$(mark_in "${pair% *}" $V/db/snapshots/all/device)
            second=$(mark_in "${pair#* }" $V/log/snapshots/all/device)
            ((second > 0 && (first == second || first == second + 1))) || fail "on the boxes $pair, db has write $first and log has $second"
        done
        say "db has write $first, and log has $second"
        must box 1 "rmdir /cluster/groups/default/snapshots/all"
    done
    must box 2 "touch /run/in-turn.stop"
    until_box 2 30 "cat /run/in-turn.out; [ ! -e /run/in-turn.stop ]"
    stop_load 2 db
    demote 2 log
    remove_volume 1 log
fi

if wants file; then
    say "direct I/O to a file: the freeze stops no reads"
    use 2 db
    TARGET=/mnt/db/file prepare_raw 2 db
    TARGET=/mnt/db/file start_load 2 db both
    for ((round = 1; round <= (ROUNDS + 2) / 3; round++)); do
        must box 1 "mkdir $V/db/snapshots/file && holdfast wait db@file --timeout 600"
        expect_eq "whether it is identical" "$(box 1 cat $V/db/snapshots/file/identical)" 1
        expect_eq "the snapshot on box3" "$(snapshot_sum 3 db file)" "$(snapshot_sum 2 db file)"
        must box 1 "rmdir $V/db/snapshots/file"
    done
    TARGET=/mnt/db/file stop_load 2 db
    unmount 2 db
fi

copies_are_identical db 2 3
healthy 120
must "$LAB" down
