#!/bin/bash
# DRBD 9: a service still hears of its own volume after events of another. It ends when its box is cut off, and the copy
# reconnects after the failover.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
need_drbd 9 "on 8.4 the daemons' votes end a service"
need_cluster 3
for name in web other; do make_volume 1 $name "size=16M filesystem=ext4 place=box2,box3"; done
must box 1 "echo mount=/srv/web >$V/web/serve && echo box2 >$V/web/serve-on && holdfast wait --timeout 300 web"
until_box 1 60 "grep '^running on box2' $V/web/serving"

say "both volumes have events, and then box2 is cut off"
must box 2 "drbdsetup pause-sync web 1 0; drbdsetup resume-sync web 1 0; drbdsetup primary other && drbdsetup secondary other"
must "$LAB" cut box2
until_box 2 30 "drbdsetup role web | grep -x Secondary && ! mountpoint /srv/web"
until_box 1 60 "grep '^running on box3' $V/web/serving"
must "$LAB" mend
healthy 120

must box 1 "echo none >$V/web/serve && holdfast wait --timeout 300 web"
for name in web other; do remove_volume 1 $name; done
