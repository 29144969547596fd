#!/bin/bash
# When the first 999 ports are taken, a volume gets the numbers of the thousandth, and works.
# deadline: 500
. "$(dirname "$0")/../../lib/common.sh"
need_cluster 3

say "somebody else's file names all ports from 7000 to 7998"
must box 1 "{ echo 'skip {'; seq -f 'port %g;' 7000 7998; echo '}'; } >/etc/drbd.d/others.res && systemctl restart holdfast"
healthy 60
make_volume 1 far "size=16M place=box2,box3"
expect_eq "its device" "$(box 2 readlink $V/far/device)" /dev/drbd20000
must box 2 "drbdsetup show far | grep -q 10.77.0.3:20000"
use 2 far
must box 2 "echo there >/mnt/far/file"
unmount 2 far
mount_on 3 far
expect_eq "what box3 reads" "$(box 3 cat /mnt/far/file)" there
unmount 3 far
remove_volume 1 far
must box 1 "rm /etc/drbd.d/others.res && systemctl restart holdfast"
healthy 60
