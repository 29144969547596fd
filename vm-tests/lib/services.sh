# Helpers for served volumes. Their copies are on box2 and box3, box1 leads, and box4 is a client outside the cluster.
# shellcheck shell=bash

# need_client: a cluster of three, and a freshly booted box4.
need_client() {
    need_cluster 3
    must "$LAB" power-on box4
}

# make_volumes SPEC VOLUME...: all at once, until a failover is possible.
make_volumes() {
    must box 1 "cd $V; for volume in ${*:2}; do mkdir \$volume && echo place=box2,box3 $1 >\$volume/spec || exit 1; done"
    until_synced "${@:2}"
}

# until_synced VOLUME...
until_synced() {
    must box 1 "for volume in $*; do holdfast wait --synced --timeout 300 \$volume || exit 1; done"
}

# until_serving PATTERN VOLUME...: the first line of each `serving` matches the regular expression.
until_serving() {
    until_box 1 60 "pattern='^$1\$'; for volume in ${*:2}; do
        read -r line <$V/\$volume/serving; echo \"\$volume: \$line\"; [[ \$line =~ \$pattern ]] || exit 1
    done"
}

# server VOLUME: the number of the box that runs it.
server() {
    box 1 "sed -n '1s/^running on box//p' $V/$1/serving" | grep . || fail "$1 does not run"
}

# move_to N VOLUME...: a planned move.
move_to() {
    must box 1 "for volume in ${*:2}; do echo box$1 >$V/\$volume/serve-on || exit 1; done"
    until_serving "running on box$1" "${@:2}"
}

# serves_nothing N: box N has no service unit, address, target, mounted volume or Primary volume.
serves_nothing() {
    until_box "$1" 30 "! {
        pgrep -a -f '[h]oldfast serve|[g]anesha.nfsd'
        ip -o address show dev eth0 scope global | grep -v '[.:]$1/'
        compgen -G '/sys/kernel/config/nvmet/subsystems/*'
        compgen -G '/sys/kernel/config/target/iscsi/iqn*'
        grep ^/dev/drbd /proc/mounts | grep -v '^/dev/drbd999 '
        drbdsetup status | grep '^[^ ]* role:Primary' | grep -v ^holdfast-meta
    } | grep ."
}

# remove_served VOLUME...: stops and removes them, which leaves nothing behind.
remove_served() {
    local volume
    must box 1 "for volume in $*; do echo none >$V/\$volume/serve || exit 1; done"
    until_serving none "$@"
    serves_nothing 2
    serves_nothing 3
    for volume; do remove_volume 1 "$volume"; done
}
