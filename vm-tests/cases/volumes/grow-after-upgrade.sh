#!/bin/bash
# A volume that was made beside version 0.1.0 has no exact size. After the upgrade its first growth resyncs one page, and
# the next one nothing. RELEASED names a binary of that version, such as `vm-tests/build-release 14cf50a` prints.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/growth.sh"
[ -n "${RELEASED:-}" ] || skip "there is no binary of version 0.1.0 (RELEASED=FILE)"
need_cluster 3

# restart_box3 COMMAND: runs it while the daemon there is stopped.
restart_box3() {
    must box 3 "systemctl stop holdfast && $1 && systemctl start holdfast"
    healthy 60 3
    healthy 60
}

must box 3 "cat >/var/tmp/released && chmod +x /var/tmp/released" <"$RELEASED"
restart_box3 "mount --bind /var/tmp/released /usr/local/sbin/holdfast"
make_volume 1 db "size=8M place=box2,box3"
sectors="cat /sys/block/\$(basename \$(readlink $V/db/device))/size"
before=$(box 3 "$sectors")
[ "$before" -gt $((8 << 11)) ] || fail "the released version made a device of $before sectors"
restart_box3 "umount -l /usr/local/sbin/holdfast"
expect_eq "its size after the upgrade" "$(box 3 "$sectors")" "$before"

say "the first growth, unused"
must box 3 "dmesg -C && echo 24M >$V/db/size"
has_grown main 24 db
expect_eq "what was resynced" "$(box 3 "dmesg | grep -o 'will sync [0-9]* KB'")" "will sync 4 KB"

say "the second, under a writer"
use 2 db
start_writer 2 db
watch_copies
must box 2 "echo 40M >$V/db/size && holdfast wait db --timeout 300 && resize2fs \$(readlink $V/db/device)"
stop_writer 2 db
unmount 2 db
stayed_up_to_date
has_grown main 40 db
remove_volume 2 db
healthy 60
