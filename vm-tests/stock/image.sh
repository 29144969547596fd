#!/bin/bash
# An ordinary Debian for box.py: stock packages, units and initramfs-tools, nothing masked. As root; from the host's own apt sources.
#
#   image.sh tree RELEASE DIR        DIR/tree: the system, without holdfast
#   image.sh install DIR DEB         installs the package, and leaves it in /root; DIR/vmlinuz, DIR/initrd.img
#   image.sh box DIR NAME ADDRESS    DIR/NAME.img: the root disk of one box
#
# The only addition is a root shell on the second serial port, by which box.py speaks.
set -eu
packages=systemd-sysv,udev,dbus,initramfs-tools,lvm2,thin-provisioning-tools,mdadm,drbd-utils,e2fsprogs,iproute2,ifupdown,fuse3,zstd,apparmor,linux-image-cloud-amd64

# sources OWN RELEASE: where the host's apt has Debian's packages from, for another release.
sources() {
    # shellcheck disable=SC2016 # apt fills these in
    apt-get indextargets --format 'deb $(REPO_URI) $(RELEASE) $(COMPONENT)' 'Created-By: Packages' 'Origin: Debian' |
        sort -u | sed "s/$1/$2/"
}

tree() {
    local release=$1 dir=$2 own keyring
    mkdir -p "$dir"
    own=$(. /etc/os-release && echo "$VERSION_CODENAME")
    sources "$own" "$release" >"$dir/sources.list"
    # A fresh machine may have no lists yet.
    [ -s "$dir/sources.list" ] || { apt-get update -qq && sources "$own" "$release" >"$dir/sources.list"; }
    [ -s "$dir/sources.list" ] || { echo "apt has no sources for Debian's packages" >&2; exit 1; }
    apt-config dump | grep -E '^Acquire::(Check-|.*Proxy|Retries)' >"$dir/apt.conf" || :
    # A release that is newer than the host's may be signed with keys that the host has only in one of these places.
    keyring=$dir/keys.gpg
    cat /etc/apt/trusted.gpg.d/debian-archive-*.gpg /usr/share/keyrings/debian-archive-*.gpg >"$keyring" 2>/dev/null || :
    rm -rf "$dir/tree"
    mmdebstrap --quiet --mode=root --variant=important --include="$packages" --keyring="$keyring" --aptopt="$dir/apt.conf" \
        --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
        --dpkgopt='path-exclude=/usr/share/locale/*' --format=directory "$release" "$dir/tree" "$dir/sources.list"
}

install() {
    local dir=$1 deb=$2
    cp "$deb" "$dir/tree/root/holdfast.deb"
    chroot "$dir/tree" apt-get install -y /root/holdfast.deb
    cp "$dir"/tree/boot/vmlinuz-* "$dir/vmlinuz"
    cp "$dir"/tree/boot/initrd.img-* "$dir/initrd.img"
}

box() {
    local dir=$1 name=$2 address=$3 etc=$1/tree/etc
    echo "$name" >"$etc/hostname"
    printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$name" >"$etc/hosts"
    tr -d - </proc/sys/kernel/random/uuid >"$etc/machine-id" # not a first boot: that would enable every unit
    echo '/dev/vda / ext4 errors=remount-ro 0 1' >"$etc/fstab"
    mkdir -p "$etc/network" "$dir/tree/var/log/journal"
    printf 'auto lo\niface lo inet loopback\nauto enp0s16\niface enp0s16 inet static\n  address %s/24\n' "$address" \
        >"$etc/network/interfaces"
    sed -i 's/usage-count yes/usage-count no/' "$etc/drbd.d/global_common.conf"
    cat >"$etc/systemd/system/test-shell.service" <<'UNIT'
[Unit]
Description=Root shell for the test, on the second serial port
DefaultDependencies=no
[Service]
ExecStart=/bin/bash -c 'stty -echo -onlcr; exec /bin/bash --norc'
StandardInput=tty-force
StandardOutput=tty
StandardError=null
TTYPath=/dev/ttyS1
Environment=HOME=/root LC_ALL=C.UTF-8 PATH=/usr/sbin:/usr/bin:/sbin:/bin
Restart=always
UNIT
    mkdir -p "$etc/systemd/system/sysinit.target.wants"
    ln -sf ../test-shell.service "$etc/systemd/system/sysinit.target.wants/"
    rm -f "$dir/$name.img"
    mke2fs -q -t ext4 -d "$dir/tree" "$dir/$name.img" 3G
}

verb=${1:-}
case $verb in
tree | install | box) shift && "$verb" "$@" ;;
*) sed -n '2,/^set/s/^# \{0,1\}//p' "$0" >&2 && exit 2 ;;
esac
