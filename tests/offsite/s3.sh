# The scene with a real S3 server behind proxy.py; after lib.sh. RCLONE names an rclone of version 1.65 or later.
# shellcheck shell=bash disable=SC2016 # scripts are passed as text

BUCKET=s3:http://127.0.0.1:9000/bucket

# fault [FAULT PERCENT PATTERN]: see proxy.py.
fault() {
    echo "== fault: ${*:-none}" >&2
    echo "$*" >/fault
}

# start_s3 SIZE WORD...: the thin volume db, with backups to /s3. `holdfast offsite setup` is still to be run.
start_s3() {
    mkdir /s3
    fault
    rclone serve s3 --log-level ERROR --config '' --addr 127.0.0.1:9001 --auth-key test-id,test-key --etag-hash '' /s3 2>/rclone.log &
    /tests/proxy.py "${SEED:-1}" &
    eventually '(: </dev/tcp/127.0.0.1/9000 && : </dev/tcp/127.0.0.1/9001) 2>/dev/null'
    printf '%s\n' RESTIC_PASSWORD=test-password AWS_ACCESS_KEY_ID=test-id AWS_SECRET_ACCESS_KEY=test-key >/secrets

    echo thin >pools/main/kind
    volume db "$1"
    echo "to=$BUCKET ${*:2}" >groups/default/backup
}

random_fault() {
    local faults=(403 503 hang cut) percents=(100 100 30)
    local patterns=(. config keys 'PUT.*config' 'GET.*snapshots' 'PUT.*snapshots' 'GET.*data' 'PUT.*data' index 'DELETE.*(data|index)' 'DELETE.*snapshots')
    fault "${faults[RANDOM % 4]}" "${percents[RANDOM % 3]}" "${patterns[RANDOM % ${#patterns[@]}]}"
}

# No repository's master key is ever replaced. An `init` that was interrupted gets the cleanup that its error asks for.
check_configs() {
    local dir
    [ ! -s /configs ] || cksum -c --quiet /configs
    for dir in /s3/bucket/*/keys; do
        if [ ! -d "$dir" ] || [ -e "${dir%/*}/config" ]; then continue; fi
        # Through the server, which caches its directories.
        rclone delete --config '' ":s3:${dir#/s3/}" --s3-provider Rclone --s3-endpoint http://127.0.0.1:9001 \
            --s3-access-key-id test-id --s3-secret-access-key test-key
    done
    find /s3 -name config -exec cksum -a sha256 {} + >/configs
}

# round [OPTION]: new data, and a run that may fail. /truth/SECONDS is the data from that time on, and /recorded has what was reported.
round() {
    scribble volumes/db/device $((RANDOM % 12 * MIB)) $((3 * MIB))
    cp volumes/db/device "/truth/$EPOCHSECONDS"
    holdfast offsite run db "$@" || [ $? = 1 ]
    grep -o '^2[^ ]*' volumes/db/backed-up >>/recorded || :
    check_configs
    sleep 1
}

# Faults during setup, backups, checks and pruning. Every backup that `keep` should have kept restores byte for byte.
s3_faults() {
    local count
    echo "SEED=${SEED:=1}"
    RANDOM=$SEED
    start_s3 16M keep=3 read-all=1d timeout=10s
    mkdir /truth
    fault 403 100 'PUT.*config'
    refused 'has only keys' holdfast offsite setup --secrets /secrets
    check_configs
    for _ in 1 2 3; do
        random_fault
        holdfast offsite setup --secrets /secrets >/dev/null || [ $? = 1 ]
        check_configs
    done
    fault
    holdfast offsite setup --secrets /secrets >/dev/null
    random_fault
    round
    fault
    for _ in 1 2 3; do round; done

    # Version 0.3.0 lost backups to these.
    fault 503 100 "HEAD.*$(cat volumes/db/id)/config"
    round
    fault 403 100 '(GET|HEAD).*/config'
    refused 'nothing was changed' holdfast offsite setup
    fault 403 100 'DELETE.*snapshots'
    round

    for ((count = 0; count < ${ROUNDS:-5}; count++)); do
        random_fault
        if ((RANDOM % 2)); then round --check; else round; fi
    done

    # Also before a good run has replaced one.
    fault
    check_kept
    round --check
    has '^holdfast_backup_failed.* 0$' <metrics
    check_kept
}

# The newest three are there, with each reported one since the oldest of them. Each restores as the data was at its time.
check_kept() {
    local time truth file
    times_of_backups >/listed
    [ "$(wc -l </listed)" -ge 3 ]
    awk -v oldest="$(tail -n 3 /listed | head -n 1)" '$1 >= oldest && system("grep -qx " $1 " /listed") { exit 1 }' /recorded

    while read -r time; do
        for file in /truth/*; do ((${file##*/} > $(date -d "$time" +%s))) || truth=$file; done
        restores_as "$truth" --at "$time"
    done < <(tail -n 3 /listed)
}
