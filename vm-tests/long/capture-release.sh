#!/bin/bash
# Collects what one version stores, for tests/released/$COMMIT: LAB_DAEMON names its binary. The cluster has thick and thin volumes,
# snapshots, a clone, a schedule, a set, a volume in the trash, services, a guest, properties, credentials, pools in shared storage, an LV
# that has grown into its headroom, and the settings of off-site backups. ZFS_MODULES adds a ZFS volume.
# deadline: 2400
. "$(dirname "$0")/../lib/common.sh"
. "$(dirname "$0")/../lib/thin.sh"
. "$(dirname "$0")/../lib/services.sh"
: "${LAB_DAEMON:?name the released binary}"
folder=$(dirname "$0")/../../tests/released/${COMMIT:?name the released commit}
must "$LAB" down
must "$LAB" up 1
GENERATION=$(generation)

must box 1 "cd /cluster && echo 60s >snapshot-pause && echo 1 >groups/default/replicas && echo 1d >trash-keep &&
    echo rack=a >nodes/box1/labels && mkdir groups/nightly && echo 1d >groups/nightly/snapshot-every"
for kind in thin ${ZFS_MODULES:+zfs}; do
    new_pool "$kind" "$kind"
    plug_into "$kind" 1 1G
done

say "pools in another program's group: thick, in its thin pool, and in a thin pool of their own"
must "$LAB" add-disk box1 1G --serial shared
until_box 1 30 "vgcreate -q --addtag theirs vg0 /dev/disk/by-id/virtio-shared"
must box 1 "lvcreate -q --addtag theirs -L 64M -Zy -T vg0/data && lvcreate -q --addtag theirs -V 8M -n guest -T vg0/data"
must box 1 "cd /cluster/pools && mkdir vg-thick vg-data vg-thin && echo thin >vg-thin/kind"
for use in vg-thick=vg0 vg-data=vg0/data vg-thin=vg0; do
    until_box 1 90 "echo $use >/cluster/nodes/box1/use"
    until_box 1 60 "[ -d /cluster/nodes/box1/pools/${use%=*} ]"
done
must box 1 "echo all >/cluster/pools/vg-thick/wipe"
until_box 1 120 "lvs -o lv_tags vg0 >/run/tags && grep holdfast.clean /run/tags && ! grep -E 'holdfast.(wipe|dirty)' /run/tags"

for pool in main thin vg-thick vg-data vg-thin ${ZFS_MODULES:+zfs}; do
    make_volume 1 "in-$pool" "size=8M pool=$pool"
    must box 1 "mkdir $V/in-$pool/snapshots/s && holdfast wait in-$pool@s --timeout 300"
done
must box 1 "mkdir $V/clone && echo in-thin@s >$V/clone/from && holdfast wait clone --timeout 300"

say "a set, a guest that never runs, and growth into the headroom"
make_volume 1 guest "size=8M pool=thin"
must box 1 "set -e; cd $V; echo shop | tee {guest,clone}/set; echo 16M >guest/size; holdfast wait guest --timeout 300
    echo vm=web >guest/serve; echo none >guest/serve-on"

say "services, properties and credentials"
must box 1 "printf '[Service]\nExecStart=sleep infinity\n' >/run/systemd/system/app.service && systemctl daemon-reload"
for volume in app nfs; do make_volume 1 $volume "size=16M filesystem=ext4"; done
for volume in iscsi nvme; do make_volume 1 $volume size=8M; done
must box 1 "set -e; cd $V
    echo mount=/srv/app options=noatime address=10.77.0.50/24 units=app.service >app/serve
    echo export=nfs address=10.77.0.51/24 allow=10.77.0.0/24 squash=root >nfs/serve
    echo export=iscsi address=10.77.0.52/24 allow=iqn.2026-01.com.example:host >iscsi/serve
    echo client example-password >iscsi/serve-chap
    echo export=nvme address=10.77.0.53/24 allow=nqn.2026-01.com.example:host >nvme/serve
    holdfast wait app nfs iscsi nvme --timeout 600
    echo none >nvme/serve-on
    mkdir undeployed; echo 0 >undeployed/deployed; echo 8M >undeployed/size
    for owner in . nodes/box1 groups/nightly volumes/app; do echo owner=sales note=two%20words >/cluster/\$owner/properties; done
    mkdir -p /run/out/{backup,clients,res}
    holdfast api issue platform /run/out/clients/platform
    holdfast api issue monitoring /run/out/clients/monitoring --read-only
    cat /cluster/credentials >/run/out/clients/credentials"
until_serving 'running on box1' app nfs iscsi
until_serving 'stopped.*' nvme

say "off-site backups, which never run"
# The timer would also reset the record of a volume whose group has no backups.
must box 1 "set -e; systemctl stop holdfast-offsite.timer; cd /cluster/groups; mkdir offsite
    echo to=s3:https://localhost/bucket every=6h at=01:30 keep=7d,4w check=14d limit=10M timeout=20m \
        standby=root@localhost standby-pool=thin >offsite/backup
    echo RESTIC_PASSWORD=example-password AWS_ACCESS_KEY_ID=example-id AWS_SECRET_ACCESS_KEY=example-key >offsite/backup-secrets"
must box 1 "cat >$V/in-thin/backup-state" <<<'{"serial":1,"by":"box1","tried_s":1798761660,"checked_s":1798761660,'\
'"stored":{"of":1,"at_s":1798761600,"base":"holdfast-backup-20270101T000000Z"},"standby":{"of":2,"error":"no route to host"}}'

say "a backup"
make_volume 1 old "size=4M pool=thin"
promote 1 old
must box 1 "set -e; cd /run/out/backup
    echo first | dd of=$V/old/device conv=fsync status=none
    echo last | dd of=$V/old/device bs=4K seek=1023 conv=fsync status=none
    cksum <$V/old/device >old.cksum"
demote 1 old
must box 1 "set -e; cd /run/out/backup; mkdir $V/old/snapshots/s; holdfast wait old@s --timeout 300
    holdfast send old@s >old.stream; holdfast backup settings; rmdir $V/old/snapshots/s"
until_box 1 60 "[ ! -e $V/old/snapshots/s ]"
must box 1 "rmdir $V/old"
until_box 1 60 "[ ! -e /etc/drbd.d/old.res ] && [ -z \"\$(cat /cluster/debug/plan)\" ]"

say "an open problem for the event log"
must box 1 "echo 1% >/cluster/pools/main/warn"
until_box 1 60 "grep pool-nearly-full /var/lib/holdfast/problems.json"

# The exports follow the stores by five seconds.
must box 1 "set -e; sleep 12; cd /run/out; systemctl stop holdfast
    cp -r /var/lib/holdfast box; cp /etc/drbd.d/*.res res; cp -rx /run/holdfast/serve serve
    drbdadm primary holdfast-meta; mount /dev/drbd999 /mnt; cp -r /mnt/store cluster
    cut -sf 2 cluster/export.txt >records.json; sed -n 's/^identity\t//p' box/identity/export.txt >identity.json
    lvs --noheadings --separator ' ' -o lv_name,lv_tags >lvm-tags.txt
    lvs --noheadings --separator ' ' --units b --nosuffix -o lv_name,lv_size >lvm-sizes.txt
    vgs --noheadings --separator ' ' -o vg_name,vg_uuid,vg_tags >vg-tags.txt"
[ -z "${ZFS_MODULES:-}" ] || must box 1 "cd /run/out &&
    zfs list -Hp -r -t filesystem,volume,snapshot -s createtxg -o name,used,available,volsize,defer_destroy,holdfast:tags >zfs-list.txt"
mkdir -p "$folder"
box 1 "tar -C /run/out --exclude reserve --exclude 'export.[0-9]*' -cz ." | must tar -C "$folder" -xz
must "$LAB" down
