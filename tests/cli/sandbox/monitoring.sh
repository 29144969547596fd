#!/bin/bash
# `monitoring.sh HOLDFAST FUNCTION`, in the directory of a sandbox. Any output on standard error fails the test.
set -eEu
umask 022
PATH=$(dirname "$1"):$PATH
repo=$(realpath "$(dirname "$0")/../../..")
lab=$PWD
work=$(mktemp -d)
trap 'echo "line $LINENO: $BASH_COMMAND" >&2; tail -n 30 "$work"/*.log >&2' ERR
trap 'jobs -p | xargs -r kill; terminal kill-server 2>/dev/null || true; rm -r "$work"' EXIT

model() { printf '%s\n' "$@" >"$lab/control"; }
terminal() { tmux -u -f /dev/null -S "$work/tmux" "$@"; }
shows() { terminal capture-pane -p | tee "$work/screen.log" | grep "$1"; }
exits() { [ "$("${@:2}" >"$work/out.log" 2>&1 && echo 0 || echo $?)" = "$1" ]; }

eventually() {
    local end=$((SECONDS + 60))
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || { echo "never: $*" >&2; return 1; }
        sleep 0.1
    done
}

health() {
    eventually exits 0 holdfast health
    holdfast status --json | jq -e '.box == "box2" and .volumes[0].usable_copies == 2'
    echo 1% >../pools/main/warn
    exits 1 holdfast health
    model 'power-off box3' 'run 10s'
    eventually exits 2 holdfast health
    grep '^CRITICAL: box-away nodes/box3' "$work/out.log"
    exits 3 holdfast --mount "$lab/box3" health
    cd "$lab/box3"
    exits 3 holdfast health
    grep 'box3/status.json cannot be read' "$work/out.log"
}

events() {
    holdfast events --follow >"$work/events.log" 2>"$work/errors.log" &
    echo 128M >"$lab/box3/volumes/db/size"
    exits 1 rmdir ../pools/main
    eventually grep "box3 $(id -un) request volumes/db echo 128M > volumes/db/size$" "$work/events.log"
    holdfast events --follow | grep -m 1 128M
    cd "$lab"
    model 'crash box2'
    eventually grep 'has stopped' "$work/errors.log"
    model 'start box2' 'run 10s'
    eventually mv box2/volumes/db box2/volumes/new
    eventually grep 'mv volumes/db volumes/new$' "$work/events.log"
    awk '$1 != NR || /rmdir/ { exit 1 }' "$work/events.log"
}

hooks() {
    mkdir "$work/hooks"
    printf '#!/bin/sh\nsleep 600\n' >"$work/hooks/1-hangs"
    { echo '#!/bin/sh'; echo "mail() { { echo \"\$2\"; cat; } >>$work/mail.log; }"; cat "$repo/packaging/monitoring/mail-hook"; } >"$work/hooks/2-mail"
    chmod 755 "$work"/hooks/*
    holdfast hooks --mount "$lab/box1" --timeout 2 "$work/hooks" >"$work/hooks.log" 2>&1 &
    eventually grep '^following' "$work/hooks.log"
    echo 1% >../pools/main/warn
    model 'run 20s'
    eventually grep -x 'holdfast on box1: problem: pool-nearly-full (3)' "$work/mail.log"
    grep '1-hangs: not done after 2 s, killed' "$work/hooks.log"
    echo never >../pools/main/warn
    model 'weaken box3 sdb' 'run 90s'
    eventually grep 'cleared: pool-nearly-full' "$work/mail.log"
    eventually grep -x 'Next, in /cluster: echo none > nodes/box3/disks/sdb/pool' "$work/mail.log"
}

# Creates DIR/hook in each of these directories.
make_hooks() {
    for dir; do
        mkdir -p "$dir"
        # shellcheck disable=SC2016 # the hook expands $0
        printf '#!/bin/sh\necho "$0" >>%s/ran.log\n' "$work" >"$dir/hook"
        chmod 755 "$dir/hook"
    done
}

# Of DIR/hook in these directories, each is skipped. Only a safe chain of symlinks to good/hook runs.
none_runs() {
    mkdir safe
    ln -s "$work/good" alias
    ln -s ../alias/hook safe/hook
    ln -s loop safe/loop
    for dir in "$@" safe; do
        holdfast hooks --mount "$lab/box1" "$work/$dir" >"${dir//\//-}.log" 2>&1 &
    done
    echo 1% >"$lab/box2/pools/main/warn"
    model 'run 20s'
    # The first message is from the start, and the second from the problem.
    for dir; do
        eventually awk '/is skipped, since others can change it/ { n++ } END { exit n < 2 }' "${dir//\//-}.log"
    done
    eventually test -s ran.log
    [ "$(sort -u ran.log)" = "$work/safe/hook" ]
}

writable_hooks() {
    cd "$work"
    make_hooks good file open open/below group sticky
    mkdir target detour
    chmod 777 open file/hook
    chmod 775 group
    chmod 1777 sticky
    ln -s ../open/below/hook target/hook
    ln -s ../good open/link
    ln -s ../open/link/hook detour/hook
    none_runs file open open/below group sticky target detour
    grep -F "through \"$work/open\"" open-below.log
}

foreign_hooks() {
    cd "$work"
    make_hooks good file theirs theirs/below
    mkdir link chain
    ln -s ../good/hook link/hook
    ln -s ../link/hook chain/hook
    ln -s good linked-dir
    chown -h 65534 file/hook theirs link/hook linked-dir
    none_runs file theirs theirs/below link chain linked-dir
}

screen() {
    holdfast top | grep '^>db .* ready'
    cd "$lab"
    terminal new-session -d -x 80 -y 24 "LC_ALL=C.UTF-8 NO_COLOR=1 holdfast top --mount box2; echo exit \$?; sleep 300"
    eventually shows '>db .* ✓box1 ✓box2'
    terminal send-keys Enter
    eventually shows 'VOLUME db'
    model 'crash box2'
    eventually shows ^STALE
    model 'start box2' 'run 10s'
    eventually shows ^OK
    shows 'VOLUME db'
    terminal send-keys / q x Enter
    eventually shows 'no match'
    terminal send-keys q
    eventually shows '^exit 0'
}

report() {
    local token
    token=$(cat ../token)
    echo "$token" >../token
    # Secrets that were written to the wrong file are quoted in `errors`.
    exits 1 tee db/size <<<"$token"
    exits 1 tee db/options <<<"shared-secret=Swordfish"
    eventually grep -F 'echo ... > token' ../events
    exits 0 holdfast report "$work/report.tar.gz"
    exits 1 holdfast report "$work/report.tar.gz"
    [ "$(stat -c %a "$work/report.tar.gz")" = 600 ]
    tar -C "$work" -xf "$work/report.tar.gz"
    jq -e '.volumes[0].name == "db"' "$work"/holdfast-report-*/cluster/status.json
    grep REDACTED "$work"/holdfast-report-*/cluster/errors
    exits 1 grep -rF -e "${token:4:40}" -e "${token: -40}" -e Swordfish "$work"/holdfast-report-*
}

cd box2/volumes
mkdir db
echo size=64M place=box1,box2 >db/spec
holdfast wait --synced db
model 'run 10s'
"$2"
