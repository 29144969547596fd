# Scenes in which a target is old, incomplete or damaged, or a restore has a choice; after lib.sh.
# shellcheck shell=bash disable=SC2016 # scripts are passed as text

# Each release's target, whose file `sums` has each backup's volume, time and cksum(1).
released() {
    local dir name time sum device count=0
    for dir in /released/*/offsite; do
        while read -r name time sum; do
            holdfast offsite restore "$name" --at "$time" --as copy --from "$dir/target" --secrets "$dir/secrets" replicas=1
            for device in volumes/copy/devices/*; do truncate -s ">$(cat "$device/size")" "$device/device"; done
            [ "$(cat volumes/copy/devices/*/device | cksum)" = "$sum" ]
            remove copy
            count=$((count + 1))
        done <"$dir/sums"
    done
    ((count >= 7))

    dir=/released/b02d74eb/offsite
    holdfast offsite restore db --set --at "$(awk 'NR == 1 { print $2 }' $dir/sums)" --from $dir/target --secrets $dir/secrets replicas=1 place=box1
    [ "$(head -qn 1 volumes/{db,log}/device | xargs)" = 'first first' ]
}

lost_catalog() {
    local id name from='--from sftp:backup@host:/copy --secrets /secrets'
    script /program/ssh 'exec /usr/lib/openssh/sftp-server'
    start 8M keep=9
    volume log 4M
    scribble volumes/db/device 0 "$MIB"
    holdfast offsite run
    id=$(cat volumes/db/id)

    # A copy at another provider has new ids, and here no catalog.
    for name in db log; do
        RESTIC_FROM_PASSWORD=$(cut -d "'" -f 2 /secrets)
        export RESTIC_FROM_PASSWORD RESTIC_PASSWORD=$RESTIC_FROM_PASSWORD
        restic -q -r "/copy/$(cat volumes/$name/id)" init
        restic -q -r "/copy/$(cat volumes/$name/id)" copy --from-repo "/backup/$(cat volumes/$name/id)"
    done
    refused 'has no catalog.*--id' far "holdfast offsite restore-all $from"
    mv "/copy/$id/keys" /keys
    refused '1 of 2 volumes.*fix the errors' far "holdfast offsite restore-all $from --id $(cat volumes/log/id)"
    rm -rf "/copy/$id/keys"
    mv /keys "/copy/$id/keys"
    far "holdfast offsite restore-all $from --id $(cat volumes/log/id)" | has '2 of 2 volumes'
    cp volumes/db/device /expected
    far 'cmp -n $MIB volumes/db/device /expected'

    # Another group's target is not mounted.
    rm -r /backup/catalog
    mkdir groups/other
    echo to=/unmounted >groups/other/backup
    restores_as /expected 2>&1 | has '/unmounted was not searched'

    # An unreadable entry may be a newer backup.
    head -c 500 /dev/urandom >/entry
    cp /entry "/backup/$id/snapshots/$(sha256sum </entry | cut -c -64)"
    refused 'newest backup is unknown' holdfast offsite restore db --as copy
    restores_as /expected --skip-damaged

    refused 'add --init' holdfast offsite setup
    [ ! -e /backup/catalog ]
    holdfast offsite setup --init | cmp - /secrets
    restic -r /backup/catalog snapshots | has "id=$id"

    rm "/backup/$id/config"
    refused 'has keys but no config' holdfast offsite run --init db
    rm -r "/backup/$id"
    refused 'has vanished' holdfast offsite run db
    [ ! -e "/backup/$id" ]
    holdfast offsite run --init db | has 'passed its check'
}

# Has an older restic fail at an entry that it cannot load, in the words of version 0.20.
fail_at_unreadable_entries() {
    script /strict 'json=$("$@" 2>/warnings) || { cat /warnings >&2; exit 1; }
        id=$(sed -nE "s/^(could not load snapshot |Ignoring .)([0-9a-f]{8}).*/\2/p" /warnings | head -n 1)
        [ -n "$id" ] || exec echo "$json"
        echo "{\"message_type\":\"exit_error\",\"code\":1,\"message\":\"failed to load snapshot $id: invalid data\"}" >&2
        exit 1'
    before_restic '[ "$1" != snapshots ] || exec /strict $real "$@"'
}

unreadable_entries() {
    local dir
    start 8M keep=1
    scribble volumes/db/device 0 "$MIB"
    holdfast offsite run
    cp volumes/db/device /expected
    fail_at_unreadable_entries

    # Another host's entry is no backup, whatever its tags say.
    echo | in_repository backup --stdin --host other --tag "volume=db,time=4000000000,snapshot=x,bytes=1"
    echo | in_repository backup --stdin --host other --tag "time=4000000000,complete=$(
        in_repository snapshots --json --host other | grep -o '"short_id":"[0-9a-f]*' | cut -d '"' -f 4
    )"
    for dir in "$(cat volumes/db/id)"{,} catalog; do
        head -c 500 /dev/urandom >/entry
        cp /entry "/backup/$dir/snapshots/$(sha256sum </entry | cut -c -64)"
    done

    [ "$(times_of_backups | wc -l)" = 1 ]
    refused 'newest backup is unknown' holdfast offsite restore db --as copy
    restores_as /expected --skip-damaged

    # Backups continue, and none expires.
    scribble volumes/db/device 0 "$MIB"
    holdfast offsite run db
    [ "$(times_of_backups | wc -l)" = 2 ]
}

# spoil PACK: changes one byte in its first blob.
spoil() {
    dd if="$1" bs=1 skip=1000 count=1 status=none | tr '\000-\377' '\001-\377\000' | dd of="$1" bs=1 seek=1000 conv=notrunc status=none
}

# Prints the first and last byte of each range that a restore of db has skipped, after checking all else against /expected.
skipped_ranges() {
    local first last
    exits_with 3 holdfast offsite restore db --as copy --skip-damaged replicas=1 "$@" | tee /said >&2
    cp /expected /with-gaps
    while read -r _ _ _ first _ last _; do
        fallocate -p -o "$first" -l $((last + 1 - first)) /with-gaps
        echo "$first $last"
    done < <(grep 'skipped bytes' /said)
    cmp volumes/copy/device /with-gaps >&2
}

damage() {
    local pack first
    start 16M keep=1 read-all=never
    truncate -s 16M /nonexistent/drbd*
    scribble volumes/db/device 0 $((4 * MIB))
    holdfast offsite run db
    pack=$(find /backup -type f -size +2M)
    cp "$pack" /good-pack
    scribble volumes/db/device $((4 * MIB)) $((12 * MIB))
    cp volumes/db/device /expected
    spoil "$pack"
    refused 'did not pass' holdfast offsite run --check db
    first=$(times_of_backups | tail -n 1)

    # The newest backup is good again, and the damaged one is still reported.
    scribble volumes/db/device 0 $((4 * MIB))
    refused 'did not pass' holdfast offsite run db
    echo none >groups/default/backup
    holdfast offsite run
    echo to=/backup keep=1 read-all=never >groups/default/backup
    has 'its backup failed.*did not pass' <health
    [ "$(times_of_backups | wc -l)" = 3 ]
    refused 'was not restored.*--skip-damaged' holdfast offsite restore db --as copy --at "$first" replicas=1
    [ ! -e volumes/copy ]

    # Of three complete segments, one has been overwritten since.
    scribble volumes/copy.receiving/device $((9 * MIB)) 512
    [ "$(skipped_ranges --at "$first")" = "0 $((4 * MIB - 1))" ]
    has 'resuming, with 8M' </said
    remove copy

    cp /good-pack "$pack"
    holdfast offsite run db | has 'passed its check'
    has '^holdfast_backup_failed.* 0$' <metrics
    eventually 'grep -q "expired volumes/db deleted 3 backups" events'
}

# Damage outside any sample, and restic's repair of it.
repair() {
    local pack
    start 16M keep=all read-all=1d
    truncate -s 16M /nonexistent/drbd*
    scribble volumes/db/device $((4 * MIB)) $((4 * MIB))
    holdfast offsite run db
    pack=$(find /backup -type f -size +2M)
    scribble volumes/db/device $((8 * MIB)) $((8 * MIB))
    cp volumes/db/device /expected
    holdfast offsite run db
    local damaged
    damaged=$(times_of_backups | tail -n 1)
    scribble volumes/db/device $((4 * MIB)) $((4 * MIB))
    spoil "$pack"
    refused 'did not pass' holdfast offsite run --check db
    refused 'did not pass' holdfast offsite run db

    rm "$pack"
    in_repository rebuild-index
    # Version 0.14 cannot repair entries.
    if in_repository repair snapshots --forget; then holdfast offsite run --check db; fi
    [ "$(skipped_ranges --at "$damaged")" = "$((4 * MIB)) $((8 * MIB - 1))" ]
}

groups() {
    local id
    start 4M keep=1
    mkdir groups/hr
    echo to=/backup keep=all >groups/hr/backup
    echo hr >volumes/db/group
    scribble volumes/db/device 0 "$MIB"
    holdfast offsite run db
    mv groups/hr groups/people
    mkdir groups/hr
    holdfast offsite restore db --as copy replicas=1
    [ "$(cat volumes/copy/group)" = people ]
    remove copy

    echo default >volumes/db/group
    holdfast offsite run db 2>&1 | has '1 backups stay'
    before_restic 'case $1 in prune) echo >>/prunes; [ ! -e /no-prune ] || exit 1 ;; esac'
    touch /no-prune
    refused 'deleted 2 backups' holdfast offsite run --expire db
    rm /no-prune
    echo to=/backup keep=9 >groups/default/backup
    holdfast offsite run db
    [ "$(wc -l </prunes)" = 2 ]

    id=$(cat volumes/db/id)
    remove db
    volume db 4M
    holdfast offsite run db
    restores_as volumes/db/device 2>&1 | tee /said | has "also names the volume of ID $id"
    has "restoring db as of .* of ID $(cat volumes/db/id)" </said

    echo to=/backup keep=1y >groups/default/backup
    eventually 'grep -q "keeps only one backup for each 365d" health'
    holdfast offsite setup 2>&1 | has 'download 84[.0-9]*G a month for each 1T'
}

# Two volumes of one set, on different boxes.
sets() {
    local first from='--from /backup --secrets /secrets'
    start 4M keep=9 every=366d
    volume log 4M
    echo box2,box3 >volumes/log/place
    holdfast wait --synced log
    echo shop | tee volumes/{db,log}/set
    for name in db log; do echo first 1<>volumes/$name/device; done

    # What box3 stores is from the instant at which box1 began.
    holdfast offsite run db
    eventually '[ -e volumes/log/snapshots/*/device ]'
    echo later 1<>volumes/log/device
    holdfast --mount /near/box3 offsite run | has '^log: read'
    first=$(times_of_backups)
    [ "$(times_of_backups log)" = "$first" ]

    echo later 1<>volumes/db/device
    holdfast offsite run db
    mkdir volumes/log-old
    refused 'log-old" exists' holdfast offsite restore db --set --as %-old replicas=1 place=box1
    rmdir volumes/log-old
    holdfast offsite restore db --set --as %-old replicas=1 place=box1 | has 'db-old: was restored earlier'
    [ "$(head -qn 1 volumes/{db,log}-old/device | xargs)" = 'first first' ]
    refused 'db-old" exists' holdfast offsite restore db --set --as %-old
    for name in db-old log-old; do remove $name; done

    # The new cluster's schedule is on, and a repeated command still knows what it has restored.
    holdfast --mount /near/box3 offsite run
    far "echo to=/backup >groups/default/backup; holdfast offsite setup --secrets /secrets
        holdfast offsite restore-all $from place=auto; rmdir volumes/log
        holdfast wait --synced db; truncate -s 4M volumes/db/device; holdfast offsite run db"
    far "holdfast offsite restore-all $from place=auto" | has '2 of 2 volumes'
    far 'head -qn 1 volumes/{db,log}/device | xargs' | has '^later later$'
    refused "db was restored from the backup .*, not from .*@$first" far "holdfast offsite restore-all $from --at $first"

    # A repository that has vanished may come back, and its backups need those of the same instant.
    mv "/backup/$(cat volumes/log/id)" /aside
    echo to=/backup keep=1 every=366d >groups/default/backup
    holdfast offsite run db 2>&1 | has 'old backups stay'
    times_of_backups | has "$first"

    echo before-upgrade db log >snapshot-together
    eventually '[ -e volumes/db/snapshots/before-upgrade ] && [ -e volumes/log/snapshots/before-upgrade ]'
}

# The README's setup, in a cluster that already has a platform's group and guest.
defaults() {
    local night
    mkdir groups/{guests,scratch,standby,ended}
    echo RESTIC_PASSWORD=former >groups/ended/backup-secrets
    echo none >groups/scratch/backup
    volume pm-1 4M group=guests
    volume vm-100-fleece-0 4M group=guests
    echo Aux/pm/vmid=100 >volumes/pm-1/properties
    echo always >volumes/pm-1/two-primaries
    echo to=/backup every=366d >groups/default/backup
    has 'groups/guests: its volumes are not backed up' <health
    holdfast offsite setup 2>&1 >/secrets | has 'guests: its volumes are backed up too'
    [ "$(cat groups/{scratch,standby,ended}/backup | xargs)" = 'none none none' ]
    has former <groups/ended/backup-secrets
    [ "$(grep -c 'not backed up' health)" = 0 ]

    echo good 1<>volumes/pm-1/device
    holdfast offsite run | has '^pm-1: read'
    [ "$(cat volumes/vm-100-fleece-0/backed-up)" = none ]
    night=$(times_of_backups pm-1)
    echo damaged 1<>volumes/pm-1/device
    for _ in 1 2; do holdfast offsite run pm-1; done
    [ "$(times_of_backups pm-1 | wc -l)" = 3 ]

    holdfast offsite restore pm-1 --as copy replicas=1 2>&1 | has 'left out.*Aux/pm/vmid, two-primaries'
    [ "$(cat volumes/copy/{properties,two-primaries} | xargs)" = 'none none' ]
    mv volumes/pm-1 volumes/broken
    holdfast offsite restore pm-1 replicas=1 2>&1 | has 'left out, since they belong to broken'
    for name in copy broken pm-1; do remove $name; done
    holdfast offsite restore pm-1 --at "$night"
    [ "$(head -qn 1 volumes/pm-1/{device,properties,two-primaries} | xargs)" = 'good Aux/pm/vmid=100 always' ]
}

# The newest backup of a volume was made outside its set.
left_set() {
    start 4M
    volume log 4M
    echo shop | tee volumes/{db,log}/set
    holdfast offsite run db
    echo none >volumes/db/set
    holdfast offsite run db
    holdfast offsite restore db --set --as %-old replicas=1 2>&1 | has 'but its set does not'
    ls -d volumes/{db,log}-old
}
