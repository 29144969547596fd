# Boxes with the release of commit $COMMIT ("old") or this version ("new"); after lib/common.sh.
# RELEASED names the release's binary; without it, one is built.
# shellcheck shell=bash disable=SC2034 # GENERATION is for lib/common.sh

repo=$(cd "$(dirname "$0")/../../.." && pwd -P)
git -C "$repo" cat-file -e "$COMMIT^{commit}" 2>/dev/null ||
    skip "the released version, commit $COMMIT, is not in the history of this clone"
source=$repo/target/released-$COMMIT
mkdir -p "$source/target/release"
git -C "$repo" archive "$COMMIT" | tar -x -C "$source"

# stage VERSION TREE [OPTION...]: what `make install` puts into a box.
stage() {
    local version=$1 tree=$2
    shift 2
    rm -rf "$repo/target/stage-$version"
    must make -s -C "$tree" "$@" install "DESTDIR=$repo/target/stage-$version" >/dev/null
}
RELEASED=${RELEASED:-$("$repo/vm-tests/build-release" "$COMMIT")}
must cp "$RELEASED" "$source/target/release/holdfast"
stage old "$source" -o release
if [ -n "${LAB_DAEMON:-}" ]; then
    stage new "$repo" -o release "PROGRAM=$LAB_DAEMON"
else
    stage new "$repo"
fi

# install_on N VERSION: `make install` there.
install_on() {
    tar -C "$repo/target/stage-$2" -c usr/sbin usr/lib | must box "$1" "tar -x -C / --no-same-owner
        systemctl daemon-reload && udevadm control --reload"
}

# join N: with the token that there is now.
join() {
    must box "$1" "holdfast join '$(box 1 cat /cluster/token)' --address 10.77.0.$1 && systemctl enable --now holdfast"
    until_box 1 90 "grep -x up /cluster/nodes/box$1/state"
}

# released_cluster: the released version makes a cluster of three boxes.
released_cluster() {
    local number
    say "the released version makes a cluster"
    must "$LAB" down
    must "$LAB" up --bare 3
    for number in 1 2 3; do
        # The lab has put the new version elsewhere.
        must box $number "rm -rf /usr/local/sbin/holdfast /etc/systemd/system/holdfast* /etc/udev/rules.d/*holdfast*"
        install_on $number old
    done
    must box 1 "holdfast init --name lab --address 10.77.0.1 --disk \$(readlink -f /dev/disk/by-id/virtio-box1-d1) && systemctl enable --now holdfast"
    until_box 1 90 "grep -x box1 /cluster/leader"
    join 2
    join 3
    until_box 1 120 "[ \$(grep -lx claimed /cluster/nodes/*/disks/*/state | wc -l) = 3 ]"
    GENERATION=$(generation)
    whole_store 3
    healthy 240
}
