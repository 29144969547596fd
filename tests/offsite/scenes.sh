# The scenes of tests/cli/sandbox/offsite.rs; after lib.sh.
# shellcheck shell=bash disable=SC2016 # scripts are passed as text

# Random writes, discards, growth, rollbacks and kills. Every backup that is kept must restore byte for byte.
history() {
    local size=$((20 * MIB + 4096)) round offset time box
    echo "SEED=${SEED:=1}"
    RANDOM=$SEED
    start $size keep=7
    scribble volumes/db/device "$MIB" $((14 * MIB))
    mkdir /truth volumes/db/snapshots/early
    eventually '[ -e volumes/db/snapshots/early/device ]'
    cp volumes/db/device /early
    for ((round = 0; round < ${ROUNDS:-6}; round++)); do
        offset=$((RANDOM % (size / 4096 - 256) * 4096))
        case $(((round + SEED) % 3)) in
        0) fallocate -p -o $offset -l $(((RANDOM % 2560 + 1) * 4096)) volumes/db/device ;;
        1) size=$((size + (RANDOM % 1536 + 1) * 4096)) && echo $size >volumes/db/size ;;
        2) echo early undo=no >volumes/db/from && : >/rolled-back ;;
        esac
        # Either box may run the backup, and each goes by the reports that it has got.
        for box in box1 box2; do holdfast --mount /near/$box wait --synced db; done
        if rm /rolled-back 2>/dev/null; then cat /early >volumes/db/device; fi
        truncate -s $size volumes/db/device
        if ((round % 2)); then killed_run $(((round / 2 + SEED) % 4 + 1)) $((RANDOM % 15)); fi
        scribble volumes/db/device $((RANDOM % (size / 4096 - 256) * 4096)) $((RANDOM * 32 + 1))
        holdfast --mount /near/box$((RANDOM % 2 + 1)) offsite run db 2>&1 | tee -a /runs
        eventually '! grep -q running volumes/db/backed-up'
        remember
        [ "$(snapshots_of db)" = 2 ]
    done
    [ "$(times_of_backups | wc -l)" = 7 ]
    [ "$(grep -c 'is read' /runs)" = 0 ] # never in full
    # A new volume may get the device of a rolled-back one.
    find /nonexistent -name 'drbd*' -exec truncate -s 0 {} +
    for time in $(times_of_backups); do restores_as "/truth/holdfast-backup-${time//[-:]/}" --at "$time"; done
    in_repository check --read-data
}

# killed_run N TENTHS: SIGKILL comes that long after the Nth call of restic has begun, or when that call has ended.
killed_run() {
    : >/calls
    before_restic "echo >>/calls; if [ \$(wc -l </calls) = $1 ]; then timeout -s KILL $2.5e-1 \$real \"\$@\"; kill -9 \$PPID; fi"
    (holdfast offsite run db || echo "exit $?") | has 'exit 137'
    before_restic :
    remember
    # Only the box itself can tell that its run is dead.
    holdfast offsite run
    remember
}

remember() {
    local snapshot
    for snapshot in volumes/db/snapshots/holdfast-*; do
        [ -e "/truth/${snapshot##*/}" ] || cp volumes/db/device "/truth/${snapshot##*/}"
    done
}

schedule() {
    start 64M every=366d
    scribble volumes/db/device 0 $((24 * MIB))
    holdfast --mount /near/box3 offsite run
    has ^never <volumes/db/backed-up
    holdfast offsite run | has 'read 28M of 64M'
    has 'Z backup' <volumes/db/backed-up
    [ -z "$(holdfast offsite run 2>&1)" ]

    # box1 dies in a run, and box2 continues from its backup.
    scribble volumes/db/device $((40 * MIB)) 512
    before_restic 'kill -9 $PPID'
    holdfast offsite run db || [ $? = 137 ]
    before_restic :
    cd /near/box2 || return
    eventually 'grep -q running volumes/db/backed-up'
    refused 'box1 is backing it up' holdfast offsite run db
    echo power-off box1 >/near/control
    eventually 'grep -qx "box[23]" leader && grep -q "interrupted on box1" volumes/db/backed-up && grep -q ^degraded volumes/db/state'
    holdfast offsite run | has 'read 4M of 64M'
    [ "$(snapshots_of db)" = 1 ]
    restores_as volumes/db/device

    echo none >groups/default/backup
    holdfast offsite run
    [ "$(snapshots_of db) $(cat volumes/db/backup-state)" = '0 none' ]
}

# fails_with PATTERN: a run fails, says so everywhere, and leaves only its base snapshot.
fails_with() {
    refused "$1" holdfast offsite run db
    has "failed: .*($1)" <volumes/db/backed-up
    has "its backup failed.*($1)" <health
    has '^holdfast_backup_failed.* 1$' <metrics
    has "^holdfast_backup_error.*($1)" <metrics
    [ "$(snapshots_of db)" -le 1 ]
}

faults() {
    mount -t tmpfs -o size=8M none /backup
    start 32M keep=9
    scribble volumes/db/device 0 "$MIB"
    holdfast offsite run db
    cp volumes/db/device /first

    echo RESTIC_PASSWORD=mistyped >groups/default/backup-secrets
    fails_with 'wrong password'
    refused 'wrong password' holdfast offsite setup
    sed 's/^/export /; s/$/\r\n/' /secrets | holdfast offsite setup --secrets - | cmp - /secrets

    mount -t tmpfs none /backup
    fails_with 'mount the target'
    refused 'mount the target' holdfast offsite setup
    [ -z "$(ls /backup)" ]
    umount /backup

    # Less than restic's pack of 16 MiB, so it uploads only at the end. Version 0.14 can panic if an upload fails while it still reads.
    scribble volumes/db/device 0 $((12 * MIB))
    fails_with 'no space left'
    mount -o remount,size=200M /backup

    # restic saves a backup that lacks the unreadable segments.
    before_restic '[[ $* != *--parent* ]] || truncate -s 5M "$(ls -t /lvs/* | head -n 1)"'
    fails_with 'input/output error|could not be read'
    before_restic :
    [ "$(times_of_backups | wc -l)" = 1 ]
    restores_as /first

    # A pool that omits changes is found out, and the next run reads everything.
    : >/changes
    refused 'differs from the snapshot' holdfast offsite run --check db
    rm /changes
    leave_exclusive_lock
    holdfast offsite run db | has 'passed its check'
    has '^holdfast_backup_failed.* 0$' <metrics
    [ "$(in_repository list snapshots | wc -l)" = 4 ]
    restores_as volumes/db/device

    find /backup -type f -size +2M -delete
    refused 'not restored|restic failed' holdfast offsite restore db --as copy
    [ ! -e volumes/copy ]
    refused 'did not pass' holdfast offsite run --check db
}

# As a power cut during retention does. `key passwd` holds such a lock while it waits for the password.
leave_exclusive_lock() {
    mkfifo /never
    in_repository key passwd --new-password-file /never || : &
    eventually "ls /backup/*/locks | grep -qxE '[0-9a-f]{64}'"
    pkill -9 -x restic
    wait $!
}

unreachable() {
    volume db 8M
    echo to=s3:http://127.0.0.1:9/bucket timeout=10s >groups/default/backup
    has 'outside the cluster' <health
    refused 'needs AWS_ACCESS_KEY_ID' holdfast offsite setup
    printf 'RESTIC_PASSWORD=hush1\nAWS_ACCESS_KEY_ID=hush2\nAWS_SECRET_ACCESS_KEY=hush3\n' >groups/default/backup-secrets
    fails_with 'made no progress for 10s|connection refused'
    before_restic 'exec sleep 600'
    fails_with 'made no progress for 10s'
    before_restic 'echo "$@" >/arguments; echo "Fatal: unknown key $AWS_ACCESS_KEY_ID" >&2; exit 1'
    fails_with 'unknown key \.\.\.'
    [ "$(snapshots_of db)" = 0 ]
    holdfast backup /settings
    holdfast report /report.gz
    gunzip /report.gz
    [ "$(grep -rl hush . /arguments /settings /report /near.log)" = ./groups/default/backup-secrets ]
    [ "$(stat -c %a groups/default/backup-secrets)" = 600 ]
}

# Through SFTP, from a thick pool.
total_loss() {
    local from='--from sftp:backup@host:/backup --secrets /secrets'
    script /program/ssh 'exec /usr/lib/openssh/sftp-server'
    echo to=sftp:backup@host:/backup >groups/default/backup
    mkdir groups/shop
    holdfast offsite setup 2>&1 >/secrets | has OUTSIDE
    volume old 4M
    holdfast offsite run | has '^old: read'
    rmdir volumes/old
    volume db 9M devices=1:4M group=shop
    echo Aux/url=http://shop/spec:1 >volumes/db/properties
    scribble volumes/db/devices/0/device "$MIB" $((8 * MIB))
    scribble volumes/db/devices/1/device 0 $((4 * MIB))
    cat volumes/db/devices/*/device >/data
    holdfast offsite run
    [ "$(snapshots_of db)" = 0 ]
    refused 'exists, and is never overwritten' holdfast offsite restore db
    refused 'no backup of "db" up to 2001-02-03T23:59:59Z' holdfast offsite restore db --at 2001-02-03
    refused 'is not a time' holdfast offsite restore db --at 2001-31-01
    refused 'is not new' sh -c "holdfast offsite restore-all $from"

    refused '0 of 1 volumes' far "holdfast offsite restore-all $from pool=missing"
    mount --bind -o ro /backup /backup
    far "holdfast offsite restore-all $from; holdfast offsite restore-all $from; cat volumes/db/devices/*/device | cmp - /data"
    [ "$(ls /far/box1/volumes)" = db ]
    far 'holdfast backup' | grep -v holdfast/restored- >/restored
    holdfast backup | grep -v /backup: | diff - /restored

    umount /backup
    volume new 4M
    holdfast offsite run db
    refused 'db was restored from the backup' far "holdfast offsite restore-all $from"
    far 'mv volumes/db volumes/older'
    refused '1 of 2 volumes are restored; there is no backup of new' far "holdfast offsite restore-all $from"
}

standby_is_current() {
    cp volumes/db/device /expected
    far 'truncate -r /expected volumes/db/device; cmp /expected volumes/db/device; [ "$(ls volumes/db/snapshots | wc -l)" = 1 ]'
    eventually "far '[ -e volumes/db/snapshots/*/device ]'"
    [ "$(snapshots_of db)" = 1 ]
}

# fail_far_snapshot NAME: of db, in both its attempts.
fail_far_snapshot() {
    local dir=/far/box1/volumes/db/snapshots/$1
    echo fail-step box1 before >/far/control
    mkdir "$dir"
    eventually "echo fail-step box1 before >/far/control; grep -q ^failed $dir/state"
    echo mend >/far/control
}

standby() {
    local accept='far "holdfast offsite accept"' device
    echo thin >pools/main/kind
    volume db 16M
    scribble volumes/db/device 0 $((8 * MIB))
    echo standby=far >groups/default/backup
    script /program/ssh "$accept"
    refused 'standby-pool=' holdfast offsite run db
    far 'echo thin >pools/main/kind'
    # As a crash before the first transfer's rename leaves it.
    far 'mkdir volumes/db.receiving; echo size=4M >volumes/db.receiving/spec; holdfast wait --synced db.receiving
        mkdir volumes/db.receiving/snapshots/holdfast-backup-20270101T000000Z.0; holdfast wait volumes/db.receiving/snapshots/*'
    holdfast offsite run db
    standby_is_current

    [ "$(ls /far/box1/volumes)" = db ]

    # The confirmation is lost. The next run sends only what has changed since then.
    scribble volumes/db/device 0 $((4 * MIB))
    script /program/ssh "$accept; exit 255"
    refused 'ssh failed' holdfast offsite run db
    scribble volumes/db/device $((9 * MIB)) 4096
    script /program/ssh "tee /sent | $accept"
    holdfast offsite run db
    [ "$(wc -c </sent)" -lt 100000 ]
    standby_is_current

    device=$(readlink /far/box1/volumes/db/device)
    scribble volumes/db/device 0 $((4 * MIB))
    script /program/ssh "stdbuf -o0 head -c 1M | $accept"
    refused 'db was rolled back' holdfast offsite run db
    far "[ \$(readlink volumes/db/device) != $device ]; cat /expected >volumes/db/device"
    script /program/ssh "$accept"
    holdfast offsite run db
    standby_is_current

    # A transfer was complete, and its snapshot has failed. The rollback will use one of the next devices.
    device=$(readlink /far/box1/volumes/db/device)
    far "for next in 1 2 3; do cp /expected /nonexistent/drbd\$((${device##*drbd} + next)); done; echo newer 1<>volumes/db/device"
    fail_far_snapshot holdfast-backup-29990101T000000Z.0
    holdfast offsite run db
    far 'rmdir volumes/db/snapshots/undo-*'
    standby_is_current

    far 'echo promoted 1<>volumes/db/device'
    refused 'db was written since' holdfast offsite run db
    far 'head -n 1 volumes/db/device' | has ^promoted
    far 'mv volumes/db volumes/live; mkdir volumes/db'
    refused 'shares no snapshot' holdfast offsite run db
    has 'its standby failed' <health
}
