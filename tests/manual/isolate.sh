#!/bin/bash
# `isolate.sh DIR HOLDFAST SCENE`, in new namespaces: runs a scene with DIR as its root, so that the manual's commands can use
# /cluster, /tmp/lab and /etc without changing the host.
set -eu
[ $$ = 1 ] || { echo "isolate.sh is started by tests/manual/run" >&2; exit 1; }
repo=$(realpath ../..)
mount -t tmpfs none "$1"
cd "$1"
mkdir -p dev/pts etc opt proc repo root run tmp
for folder in /usr /bin /sbin /lib* /etc/alternatives; do
    mkdir ".$folder"
    mount --bind -o ro "$folder" ".$folder"
done
for device in /dev/{fuse,null,urandom}; do
    touch ".$device"
    mount --bind "$device" ".$device"
done
mount -t devpts none dev/pts
mount -t proc none proc
mount --bind -o ro "$repo" repo
touch opt/holdfast
mount --bind -o ro "$2" opt/holdfast
ln -s pts/ptmx /proc/self/fd dev
echo root:x:0:0::/root:/bin/bash >etc/passwd
echo root:x:0: >etc/group
exec chroot . env -i PATH=/opt:/usr/sbin:/usr/bin:/sbin:/bin SHELL=/bin/bash \
    bash -euc ". /repo/tests/manual/sandbox.sh; . /repo/tests/manual/scenes.sh; scene_$3"
