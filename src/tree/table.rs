//! The one table of all files and directories.
//!
//! A path's segments are names of the daemon or, where the word is one of [`SLOTS`], users' names; a
//! directory has only one of the two kinds in it (rule 14). To add a file, add a row; everything else follows
//! from it.

use holdfast_model::refusal::Errno;

use super::{
    backings, backups, docs, groups, json, metrics, moves, names, properties, read, read_volume, refusals,
    row::{Act, Names, Read, Row, Target, Verb, Write},
    services, sets, snapshots, write,
};

const FIXED: &str = "mkdir works only in volumes, pools, groups and their snapshots directories";
const KEPT: &str = "this directory is built in; rmdir works on volumes, snapshots, pools, groups and boxes";

const fn row(path: &'static str, help: &'static str, act: Act) -> Row {
    let (mkdir, rmdir) = (Verb::Never(Errno::NotPermitted, FIXED), Verb::Never(Errno::NotPermitted, KEPT));
    Row { path, help, act, names: None, mkdir, rmdir }
}
const fn dir(path: &'static str, help: &'static str) -> Row {
    row(path, help, Act::Dir)
}
const fn fact(path: &'static str, help: &'static str, read: Read) -> Row {
    row(path, help, Act::Fact(read))
}
const fn wish(path: &'static str, help: &'static str, read: Read, write: Write) -> Row {
    row(path, help, Act::Wish(read, write))
}
const fn link(path: &'static str, help: &'static str, target: Target) -> Row {
    row(path, help, Act::Link(target))
}
const fn each(mut of: Row, names: Names) -> Row {
    of.names = Some(names);
    of
}
const fn verbs(mut of: Row, mkdir: Verb, rmdir: Verb) -> Row {
    of.mkdir = mkdir;
    of.rmdir = rmdir;
    of
}

/// Every file and directory, each after its parent, in the order in which people read about them.
pub static TABLE: &[Row] = &[
    dir("", "the cluster, identical on every box"),
    fact("README", "this text", docs::readme),
    fact("version", "holdfast's version on this box; newer versions only add files", read::version),
    wish("name", "the cluster's name", read::name, write::name),
    fact("id", "the cluster's permanent id", read::id),
    fact(
        "leader",
        "the box that accepts requests; - if there is none, and then writes fail with EROFS",
        read::leader,
    ),
    wish(
        "preferred-leader",
        "auto, or the box that should be leader whenever it can; the handover is immediate",
        read::preferred_leader,
        write::preferred_leader,
    ),
    wish(
        "heal-after",
        "how long a box may be unreachable before its copies are recreated on others, like 1h or 90m; or \
         never",
        read::heal_after,
        write::heal_after,
    ),
    wish(
        "trash-keep",
        "how long a removed volume can be restored, like 1d or 12h; 0s disables the trash",
        read::trash_keep,
        write::trash_keep,
    ),
    wish(
        "snapshot-pause",
        "how long a snapshot may suspend I/O, like 8s; after that the snapshot fails and I/O resumes",
        snapshots::pause,
        snapshots::set_pause,
    ),
    wish(
        "snapshots-follow",
        "new, or all: also copy the snapshots that lacked a copy before the upgrade from 0.4.0",
        snapshots::follow,
        snapshots::set_follow,
    ),
    wish(
        "snapshot-together",
        "a write of SNAP VOL VOL... takes a snapshot of that name of these volumes at the same instant; it reads none",
        read::none,
        sets::snapshot_together,
    ),
    wish(
        "operators",
        "the Unix group that may manage volumes and groups besides root; or none",
        read::operators,
        write::operators,
    ),
    wish(
        "addresses",
        "the addresses of all boxes, like box1=10.0.0.1 box2=10.0.0.2; a write changes the named ones \
         together, even without a leader (`holdfast readdress` waits for the result)",
        read::addresses,
        write::addresses,
    ),
    wish(
        "takeover",
        "the last leader; if no majority is left, log in to a surviving box and write its name here to \
         make it leader; `holdfast takeover` shows the risks first",
        read::takeover,
        write::takeover,
    ),
    wish(
        "fencing",
        "with two boxes: internal keeps a copy that may be stale closed; external leaves that to software that powers a lost box \
         off; or none",
        read::fencing,
        write::fencing,
    ),
    wish(
        "continue-without",
        "with two boxes: once the other box is off, write its name to open the copies on this one; it reads none; `holdfast \
         continue-without` shows the risks first",
        read::none,
        write::continue_without,
    ),
    fact(
        "health",
        "ok, or one problem per line with its remedy; lines that begin with `advice: ` are not problems",
        read::health,
    ),
    fact("status", "a table of boxes and volumes", read::status),
    fact(
        "status.json",
        "boxes, disks, pools, volumes, copies, snapshots and problems, as JSON",
        json::status,
    ),
    fact(
        "metrics",
        "metrics in Prometheus's text format; this file and status.json report size 0, so tar stores them \
         empty",
        metrics::text,
    ),
    fact(
        "events",
        "changes and accepted requests as this box saw them: number, time, box, user, kind, path, text",
        read::events,
    ),
    row(
        "token",
        "the token for holdfast join; it admits one box and is then replaced; write new to revoke it",
        Act::Secret(read::token, write::token),
    ),
    wish(
        "properties",
        "KEY=VALUE properties, in the same format as a volume's",
        properties::read,
        properties::write,
    ),
    row(
        "credentials",
        "secret KEY=VALUE properties; holdfast api stores its keys and clients here",
        Act::Secret(properties::credentials, properties::set_credentials),
    ),
    fact("errors", "the latest refused requests: time, box, path and reason", refusals::errors),
    dir("volumes", "replicated block devices: mkdir creates one, mv renames it, rmdir moves it to the trash"),
    verbs(
        each(dir("volumes/VOL", "one volume; no space is allocated until its size is set"), names::VOLUMES),
        Verb::Asks(write::make_volume),
        Verb::Asks(write::remove_volume),
    ),
    wish(
        "volumes/VOL/size",
        "the size, like 20G or 512M; a larger value grows it online; none until it is set",
        read_volume::size,
        write::size,
    ),
    wish(
        "volumes/VOL/replicas",
        "the number of copies; default uses the group's value, or one copy on each box listed in `place`",
        read_volume::replicas,
        write::replicas,
    ),
    wish(
        "volumes/VOL/place",
        "where copies may be placed: auto; a list of boxes; a label, like zone:a; or labels with copy \
         counts, like zone:a:2 zone:b:1",
        read_volume::place,
        write::place,
    ),
    wish(
        "volumes/VOL/pool",
        "the volume's pool; default uses the group's value; add in-place=yes to let copies change pools within their boxes",
        read_volume::pool,
        write::pool,
    ),
    wish(
        "volumes/VOL/group",
        "the volume's group, which provides its defaults",
        read_volume::group,
        write::group,
    ),
    wish(
        "volumes/VOL/spread",
        "the failure domain that copies must not share: box, or a label like rack; default uses the \
         group's value",
        read_volume::spread,
        write::spread,
    ),
    wish(
        "volumes/VOL/peers",
        "the maximum number of copies on DRBD 9: 7 (default) to 31; set it before size; each possible copy \
         costs 32M of DRBD bitmap per 1T, on disk and in memory",
        read_volume::peers,
        write::peers,
    ),
    wish(
        "volumes/VOL/spec",
        "all of the above in one line, plus extra devices like devices=1:4G; a write changes the named \
         keys atomically",
        read_volume::spec,
        write::spec,
    ),
    wish(
        "volumes/VOL/sector-size",
        "512 or 4096, for life: copies go only to such disks; set it before size, or auto (default) takes it from \
         the first disks; mixed also allows disks with smaller sectors, which is safe only for a plain file system; \
         4096-forced works on any disks",
        read_volume::sector_size,
        write::sector_size,
    ),
    wish(
        "volumes/VOL/options",
        "DRBD options, like 'protocol=B max-buffers=8000', or none; they override the group's",
        read_volume::options,
        write::options,
    ),
    wish(
        "volumes/VOL/from",
        "OTHER@SNAP clones snapshot SNAP of volume OTHER into this new volume. OTHER@ clones OTHER's \
         current data. SNAP rolls this volume back, after saving it in a snapshot named undo-TIME. SNAP \
         undo=no rolls back without saving. The file shows none when done",
        snapshots::from,
        snapshots::set_from,
    ),
    wish(
        "volumes/VOL/filesystem",
        "ext4 or xfs with mkfs options, or none; set it before size, or with it in spec; mkfs runs once, \
         and never on a clone",
        read_volume::filesystem,
        write::filesystem,
    ),
    wish(
        "volumes/VOL/deployed",
        "1 creates the copies, and '1 on=BOX' puts one on that box; 0 moves all copies to the trash, and \
         keeps the volume's settings and thin snapshots",
        read_volume::deployed,
        write::deployed,
    ),
    wish(
        "volumes/VOL/properties",
        "pairs like owner=sales note=two%20words, for scripts and platforms; a write changes the named \
         keys, and KEY= removes one",
        properties::read,
        properties::write,
    ),
    wish("volumes/VOL/hold", "1 protects the volume from rmdir; 0 does not", read_volume::hold, write::hold),
    wish(
        "volumes/VOL/two-primaries",
        "how long two boxes may have the volume open at once for live migration: a duration like \
         10m, always, or none",
        read_volume::two_primaries,
        write::two_primaries,
    ),
    fact(
        "volumes/VOL/state",
        "unsized, undeployed, creating, ready, syncing, moving, degraded, growing, stopped, wedged (hung \
         in the kernel) or failed. Details follow that word; poll(2) wakes on change",
        read_volume::state,
    ),
    fact(
        "volumes/VOL/pending",
        "pending changes: size (a device is still growing), move, vote (no third quorum vote yet), from \
         (clone or rollback), link (connections or device links), filesystem, serve (the service is \
         starting or stopping); - if there are none",
        read_volume::pending,
    ),
    wish(
        "volumes/VOL/serve",
        "the service that fails over with the volume: mount=DIR address=IP/BITS units=UNIT,...; or \
         export=nfs, iscsi or nvme with address= and allow=; or vm=DOMAIN; or none. Only root can write it",
        services::line,
        services::set_line,
    ),
    wish(
        "volumes/VOL/serve-on",
        "a box name moves the service there, with failover still enabled; none stops it; auto starts or \
         retries it",
        services::on,
        services::set_on,
    ),
    row(
        "volumes/VOL/serve-chap",
        "USER PASSWORD, with which iSCSI initiators log in; or none",
        Act::Secret(services::chap, services::set_chap),
    ),
    fact(
        "volumes/VOL/serving",
        "none, stopped, waiting, starting, running, migrating, stopping or failed, with the box and the reason; further lines are the commands for a client, or why a migration failed",
        services::serving,
    ),
    wish(
        "volumes/VOL/set",
        "volumes with the same name here get scheduled snapshots and backups from one instant; none; or auto, which is vm-ID for a Proxmox guest's disks",
        sets::read,
        sets::write,
    ),
    fact(
        "volumes/VOL/backed-up",
        "the time of the newest off-site backup, or never, with its age and the last error; a standby has its own line; none without a schedule",
        backups::backed_up,
    ),
    row(
        "volumes/VOL/backup-state",
        "the internal record of `holdfast offsite`; none resets it",
        Act::Secret(backups::state, backups::set_state),
    ),
    wish(
        "volumes/VOL/check",
        "verify compares all copies; a box name repairs the other copies from that box's copy; `only BOX` \
         recovers a stopped or split-brain volume from that copy, and discards the others' changes; `force \
         BOX` does so with an Inconsistent, possibly corrupt copy; none cancels",
        read_volume::check,
        write::check,
    ),
    fact(
        "volumes/VOL/checked",
        "the verification's progress or what it waits for, or its result (ok, or the amount that differs) and start time; - if \
         none was requested, or it was cancelled",
        read_volume::checked,
    ),
    fact("volumes/VOL/health", "ok, or one problem per line", read_volume::health),
    fact(
        "volumes/VOL/error",
        "the reason for the last refused request, and any failing steps; otherwise empty",
        read_volume::error,
    ),
    fact("volumes/VOL/status", "a table of the volume's copies", read_volume::status),
    link(
        "volumes/VOL/device",
        "the block device; its name is the same on each of the volume's boxes",
        read_volume::device,
    ),
    fact("volumes/VOL/id", "the volume's permanent id", read_volume::id),
    fact(
        "volumes/VOL/used-by",
        "the boxes where the volume is Primary, because it is open or was promoted; - if none",
        read_volume::used_by,
    ),
    dir(
        "volumes/VOL/devices",
        "the volume's block devices, which share placement, connections and write order; 0 is \
         volumes/VOL/device",
    ),
    verbs(
        each(
            dir(
                "volumes/VOL/devices/N",
                "one device; mkdir adds device 1 to 9, before the volume's size is set",
            ),
            names::DEVICES,
        ),
        Verb::Asks(write::make_device),
        Verb::Asks(write::remove_device),
    ),
    wish(
        "volumes/VOL/devices/N/size",
        "the size, like 20G or 512M; a larger value grows it online; none until it is set",
        read_volume::size,
        write::device_size,
    ),
    link("volumes/VOL/devices/N/device", "the block device", read_volume::device),
    verbs(
        dir("volumes/VOL/on", "the boxes with a copy, client or tie-breaker of the volume"),
        Verb::Never(Errno::NotPermitted, FIXED),
        Verb::Never(Errno::NotPermitted, "to remove the volume with its data, rmdir the volume itself"),
    ),
    verbs(
        each(
            dir(
                "volumes/VOL/on/BOX",
                "the volume on one box; mkdir adds the box as a diskless client, rmdir removes the client",
            ),
            names::LEGS,
        ),
        Verb::Asks(write::make_client),
        Verb::Asks(write::remove_client),
    ),
    wish(
        "volumes/VOL/on/BOX/kind",
        "replica; client (uses the volume over the network, DRBD 9); or tie-breaker (only votes, and is \
         managed automatically)",
        read_volume::leg_kind,
        write::kind,
    ),
    wish(
        "volumes/VOL/on/BOX/move-to",
        "a write of a box moves this copy there, like mv; 'BOX one-copy=yes' also where the volume has one copy \
         meanwhile (DRBD 8.4); it reads none",
        read::none,
        moves::move_to,
    ),
    wish(
        "volumes/VOL/on/BOX/role",
        "primary or secondary; on DRBD 8.4, write the role to promote or demote the volume; DRBD 9 \
         promotes when the device is opened",
        read_volume::leg_role,
        write::role,
    ),
    fact("volumes/VOL/on/BOX/disk", "DRBD's disk state, like UpToDate; - if unknown", read_volume::leg_disk),
    fact(
        "volumes/VOL/on/BOX/sync",
        "the progress of the resync to this copy, like 43.10%; - if none is running",
        read_volume::leg_sync,
    ),
    fact(
        "volumes/VOL/on/BOX/links",
        "this box's connection states, like box2:Connected; - if unknown",
        read_volume::leg_links,
    ),
    link("volumes/VOL/on/BOX/device", "the block device on that box", read_volume::leg_device),
    dir("volumes/VOL/snapshots", "the volume's snapshots: mkdir takes one online, rmdir removes one"),
    verbs(
        each(
            dir("volumes/VOL/snapshots/SNAP", "one snapshot; `holdfast wait VOL@SNAP` waits for it"),
            snapshots::SNAPSHOTS,
        ),
        Verb::Asks(snapshots::make),
        Verb::Asks(snapshots::remove),
    ),
    fact(
        "volumes/VOL/snapshots/SNAP/state",
        "taking, ready, away (currently unreadable) or failed, with the reason",
        snapshots::state,
    ),
    fact("volumes/VOL/snapshots/SNAP/created", "when it was requested, UTC", snapshots::created),
    fact(
        "volumes/VOL/snapshots/SNAP/id",
        "the snapshot's id, which names its LVs; followed by @BOX if its copies differ",
        snapshots::id,
    ),
    fact(
        "volumes/VOL/snapshots/SNAP/identical",
        "1, or 0 if its copies differ in the writes that arrived while it was taken (DRBD 8.4)",
        snapshots::identical,
    ),
    fact("volumes/VOL/snapshots/SNAP/on", "the boxes that have the snapshot", snapshots::on),
    fact(
        "volumes/VOL/snapshots/SNAP/size",
        "the space that rmdir would free on one box; - if not known yet",
        snapshots::cost,
    ),
    link(
        "volumes/VOL/snapshots/SNAP/device",
        "the block device of the snapshot, read-only; exists on the boxes that have the snapshot",
        snapshots::device,
    ),
    fact(
        "volumes/VOL/snapshots/SNAP/length",
        "the length of the volume's data in `device`, in bytes; DRBD's metadata follows it",
        snapshots::length,
    ),
    dir("volumes/VOL/snapshots/SNAP/devices", "the snapshot of each of the volume's devices"),
    each(dir("volumes/VOL/snapshots/SNAP/devices/N", "one device"), snapshots::DEVICES),
    link("volumes/VOL/snapshots/SNAP/devices/N/device", "the block device", snapshots::device),
    fact(
        "volumes/VOL/snapshots/SNAP/devices/N/length",
        "the length of the device's data, in bytes",
        snapshots::length,
    ),
    dir(
        "trash",
        "removed volumes, kept until trash-keep expires or their space is needed; to restore one, mv it \
         into volumes",
    ),
    verbs(
        each(dir("trash/VOL@TIME", "one removed volume; rmdir deletes it permanently"), names::TRASH),
        Verb::Never(Errno::NotPermitted, "to move a volume to the trash, rmdir it"),
        Verb::Asks(write::purge),
    ),
    fact("trash/VOL@TIME/spec", "the volume's settings when it was removed", read_volume::removed_spec),
    fact(
        "trash/VOL@TIME/kept",
        "how long the volume has been in the trash, updated periodically",
        read_volume::removed_kept,
    ),
    dir("pools", "pools of disks: mkdir creates one, mv renames it, rmdir removes an empty one"),
    verbs(
        each(
            dir(
                "pools/POOL",
                "one pool; on each box it is the volume group or zpool holdfast-POOL, which keeps its name \
                 if the pool is renamed, or the existing storage that `use` names",
            ),
            names::POOLS,
        ),
        Verb::Asks(write::make_pool),
        Verb::Asks(write::remove_pool),
    ),
    wish(
        "pools/POOL/kind",
        "the storage type: lvm (linear logical volumes), thin (a thin pool) or zfs (a zpool); set it \
         before creating volumes, and zfs before adding disks",
        read::pool_kind,
        snapshots::set_kind,
    ),
    wish(
        "pools/POOL/overcommit",
        "the maximum ratio of provisioned to physical space in a thin pool, like 1.5",
        snapshots::overcommit,
        snapshots::set_overcommit,
    ),
    wish(
        "pools/POOL/claim",
        "which blank disks the pool claims automatically: none, or blank with optional conditions, like \
         'blank rotational=0 size>=100G'; if several pools match a disk, the first by name gets it",
        read::pool_claim,
        write::pool_claim,
    ),
    wish(
        "pools/POOL/warn",
        "the usage on a box at which health reports a problem, like 80%, or never; default gives only \
         advice, at 90% (thin pools: 80%)",
        read::pool_warn,
        write::pool_warn,
    ),
    wish(
        "pools/POOL/wipe",
        "which space a thick pool zeroes before reuse. freed (default): space left by removed copies and \
         snapshots, and in a shared or adopted group what a volume gets; all: the current free space once, and then only \
         what is freed; none: no zeroing",
        read::pool_wipe,
        write::pool_wipe,
    ),
    fact("pools/POOL/size", "the total size on all boxes, as last reported", read::pool_size),
    fact("pools/POOL/free", "unallocated space (thin pools: unwritten space) on all boxes", read::pool_free),
    fact("pools/POOL/allocated", "used space: size minus free", read::pool_allocated),
    fact("pools/POOL/promised", "space provisioned for volumes, counting each copy", read::pool_promised),
    dir(
        "groups",
        "defaults that volumes share: mkdir creates one, mv renames it, rmdir removes an unused one",
    ),
    verbs(
        each(
            dir("groups/GROUP", "one group's defaults; changes also apply to its existing volumes"),
            names::GROUPS,
        ),
        Verb::Asks(write::make_group),
        Verb::Asks(write::remove_group),
    ),
    wish("groups/GROUP/replicas", "the number of copies", groups::replicas, groups::set_replicas),
    wish("groups/GROUP/pool", "the pool for the group's volumes", groups::pool, groups::set_pool),
    wish(
        "groups/GROUP/options",
        "DRBD options, in the same format as a volume's",
        groups::options,
        groups::set_options,
    ),
    wish(
        "groups/GROUP/spread",
        "the failure domain that a volume's copies must not share: box, or a label like rack",
        groups::spread,
        groups::set_spread,
    ),
    wish(
        "groups/GROUP/check-every",
        "how often each volume is verified, one at a time: an interval like 30d, or never",
        groups::check_every,
        groups::set_check_every,
    ),
    wish(
        "groups/GROUP/local-after",
        "DRBD 9: a copy moves to a box that has used the volume without one for this long, like 10m; or never",
        groups::local_after,
        groups::set_local_after,
    ),
    wish(
        "groups/GROUP/snapshot-every",
        "how often each volume in a thin pool gets a snapshot auto-TIME: an interval like 1h, or never",
        snapshots::every,
        snapshots::set_every,
    ),
    wish(
        "groups/GROUP/snapshot-keep",
        "which scheduled snapshots to keep: 24h 7d 4w keeps 24 hourly, 7 daily and 4 weekly ones; a plain \
         number keeps that many of the newest",
        snapshots::keep,
        snapshots::set_keep,
    ),
    wish(
        "groups/GROUP/snapshot-yield",
        "1 removes the oldest scheduled snapshots while their pool's usage exceeds `warn`; 0 does not",
        snapshots::yields,
        snapshots::set_yields,
    ),
    fact(
        "groups/GROUP/id",
        "what off-site backups know the group by, also after a rename",
        backups::group_id,
    ),
    wish(
        "groups/GROUP/backup",
        "off-site backups, like to=s3:https://HOST/BUCKET every=1d keep=7d,4w, or none; then run `holdfast offsite setup`; only for root",
        backups::plan,
        backups::set_plan,
    ),
    row(
        "groups/GROUP/backup-secrets",
        "RESTIC_PASSWORD and the keys for S3 as NAME='VALUE', or none; keep a copy outside the cluster",
        Act::Secret(backups::secrets, backups::set_secrets),
    ),
    dir(
        "groups/GROUP/snapshots",
        "its volumes' snapshots, by name; mkdir snapshots all volumes of the group at the same instant",
    ),
    verbs(
        each(
            dir("groups/GROUP/snapshots/SNAP", "the snapshots with this name; rmdir removes them all"),
            snapshots::SNAPSHOTS,
        ),
        Verb::Asks(snapshots::make),
        Verb::Asks(snapshots::remove),
    ),
    fact(
        "groups/GROUP/snapshots/SNAP/state",
        "the state of the least ready snapshot; partial if a volume lacks its snapshot, or the snapshots \
         were not taken at the same instant",
        snapshots::state,
    ),
    fact("groups/GROUP/snapshots/SNAP/volumes", "the volumes that have this snapshot", snapshots::of_volumes),
    wish(
        "groups/GROUP/operators",
        "the Unix group that may change this group's volumes, in place of the cluster's operators; or none",
        read::operators,
        write::operators,
    ),
    wish(
        "groups/GROUP/properties",
        "KEY=VALUE properties, in the same format as a volume's",
        properties::read,
        properties::write,
    ),
    dir("nodes", "the boxes"),
    verbs(
        each(dir("nodes/BOX", "one box; mv renames it, rmdir removes it from the cluster"), names::BOXES),
        Verb::Never(Errno::NotPermitted, "to add a box, run `holdfast join TOKEN` on the new box"),
        Verb::Asks(write::remove_box),
    ),
    wish(
        "nodes/BOX/address",
        "the box's IP address (ports: 6999 for holdfast; 7000-7999 and 20000-29999 for DRBD); configure a \
         new address on the box before writing it here; a switch between IPv4 and IPv6 takes effect once \
         every box has a new address",
        read::box_address,
        write::address,
    ),
    wish(
        "nodes/BOX/second-address",
        "a fallback address on another network (DRBD 9); or none",
        read::box_second_address,
        write::second_address,
    ),
    wish(
        "nodes/BOX/key",
        "the box's public key; write new to rotate it; reads new until that is done; write lost to let a reinstalled box join again",
        read::box_key,
        write::key,
    ),
    wish(
        "nodes/BOX/duty",
        "active; drain moves the box's copies and snapshots to other boxes, 'drain one-copy=yes' also where a volume \
         has one copy meanwhile (DRBD 8.4); away marks planned downtime, during which its copies are not replaced",
        read::box_duty,
        moves::duty,
    ),
    wish(
        "nodes/BOX/labels",
        "placement labels for `spread` and `place`, like 'rack=r1 room=a'; or none",
        read::box_labels,
        write::labels,
    ),
    wish(
        "nodes/BOX/use",
        "existing storage that pools live in on this box, like 'main=pve/data'; a write changes only the pools that it \
         names, and POOL=none ends one",
        backings::read,
        backings::write,
    ),
    fact(
        "nodes/BOX/storage",
        "its volume groups, thin pools and ZFS datasets for `use`, one a line",
        backings::storage,
    ),
    wish(
        "nodes/BOX/properties",
        "KEY=VALUE properties, in the same format as a volume's",
        properties::read,
        properties::write,
    ),
    fact(
        "nodes/BOX/state",
        "up, draining, drained (no copies left), away (unreachable), leaving (being removed) or leaving \
         (away); an unreachable box's other files show its last report",
        read::box_state,
    ),
    fact(
        "nodes/BOX/health",
        "ok if the box can be stopped safely now; otherwise what would be interrupted, one item per line",
        read::box_health,
    ),
    fact(
        "nodes/BOX/drbd",
        "the version of the box's DRBD module; none if it is not loaded, - if unknown",
        read::box_drbd,
    ),
    fact("nodes/BOX/kernel", "its kernel's release", read::box_kernel),
    fact("nodes/BOX/version", "holdfast's version there", read::box_version),
    fact("nodes/BOX/since", "when holdfast started on the box, UTC", read::box_since),
    dir("nodes/BOX/pools", "the pools on this box"),
    each(
        dir(
            "nodes/BOX/pools/POOL",
            "its part of a pool: the volume group holdfast-POOL, or what `use` names",
        ),
        names::VGS,
    ),
    fact("nodes/BOX/pools/POOL/size", "the total size", read::vg_size),
    fact("nodes/BOX/pools/POOL/free", "unallocated space (thin pools: unwritten space)", read::vg_free),
    fact(
        "nodes/BOX/pools/POOL/room",
        "the space that can still be provisioned on this box; - if unknown",
        read::vg_room,
    ),
    dir("nodes/BOX/disks", "its disks"),
    each(dir("nodes/BOX/disks/DISK", "one disk, by its kernel name"), names::DISKS),
    fact("nodes/BOX/disks/DISK/size", "the total size", read::disk_size),
    fact("nodes/BOX/disks/DISK/model", "as reported by the disk; - if unknown", read::disk_model),
    fact("nodes/BOX/disks/DISK/serial", "as reported by the disk; - if unknown", read::disk_serial),
    fact("nodes/BOX/disks/DISK/path", "where it is plugged in; - if unknown", read::disk_path),
    fact("nodes/BOX/disks/DISK/rotational", "1 for a rotating disk, else 0", read::disk_rotational),
    fact(
        "nodes/BOX/disks/DISK/state",
        "claimed (in a pool), emptying, failing (in a pool, about to fail), failed (in a pool, unusable), \
         missing, blank, foreign (has other data), in-use (mounted or open) or unfit (cannot be claimed; \
         see reason)",
        read::disk_state,
    ),
    fact(
        "nodes/BOX/disks/DISK/reason",
        "the reason for the disk's state, the data left on it, or why no pool claims it; - otherwise",
        read::disk_reason,
    ),
    wish(
        "nodes/BOX/disks/DISK/pool",
        "the disk's pool; none empties the disk and stops automatic claiming; for a lost disk, \
         'none lose=NAME,...' also gives up these last copies; for a disk that is not \
         blank, 'POOL wipe=SERIAL' erases it, and 'POOL adopt=VG' adopts its volume group",
        read::disk_pool,
        write::disk_pool,
    ),
    dir("nodes/BOX/volumes", "the volumes with a copy, client or tie-breaker on this box"),
    each(link("nodes/BOX/volumes/VOL", "a link to the volume", read::box_volume), names::BOX_VOLUMES),
    dir("debug", "internal state for debugging; the format may change"),
    fact("debug/box", "the name of this box", read::me),
    fact("debug/revision", "the latest revision of the cluster store that this box knows", read::revision),
    fact("debug/epoch", "the leader's epoch (election term) at debug/revision", read::epoch),
    fact(
        "debug/down",
        "this box's replicas that are not up yet, one per line with the reason",
        read::down_here,
    ),
    fact("debug/usable", "the volumes that can be opened on this box now; - if none", read::open_here),
    fact(
        "debug/awaited",
        "the volumes that guests on this box would wait for at boot; - if none",
        read::awaited_here,
    ),
    fact(
        "debug/checking",
        "the volumes whose copy on this box waits for the check of its thin pool; - if none",
        read::checking_here,
    ),
    fact(
        "debug/copied",
        "the volumes that are resyncing from this box, which has their only UpToDate copy; - if none",
        read::copied_from_here,
    ),
    fact(
        "debug/closed",
        "with two boxes: the volumes that are closed here, because the other box is unreachable; - if none",
        read::closed,
    ),
    fact(
        "debug/served",
        "the volumes whose services move to another box before this one shuts down; - if none",
        services::handed_over,
    ),
    fact(
        "debug/takeover",
        "the consequences of forcing this box to become leader; or no, with the reason why it cannot",
        read::takeover_risks,
    ),
    fact(
        "debug/plan",
        "this box's planned and running steps, then what it waits for, one per line",
        read::plan,
    ),
    fact(
        "debug/votes",
        "DRBD 8.4: this box's votes on which copy is current, one per line: resource, chosen box and \
         voting round, if known",
        read::votes,
    ),
    fact(
        "debug/problems",
        "the problems that `events` has reported and not yet cleared, for hook scripts: code, path, text; \
         - during startup",
        read::open_problems,
    ),
    fact("debug/counters", "name and value of each internal counter, one per line", read::counters),
    fact("debug/errors.json", "errors, typed for holdfast's commands", json::errors),
    dir("debug/volumes", "the state of volumes, typed for holdfast's commands"),
    each(dir("debug/volumes/VOL", "one volume"), names::VOLUMES),
    fact("debug/volumes/VOL/state.json", "what `holdfast wait` needs to know", json::progress),
    dir("debug/volumes/VOL/snapshots", "its snapshots"),
    each(dir("debug/volumes/VOL/snapshots/SNAP", "one snapshot"), snapshots::SNAPSHOTS),
    fact("debug/volumes/VOL/snapshots/SNAP/state.json", "its state", json::readiness),
    dir("debug/groups", "the same for groups"),
    each(dir("debug/groups/GROUP", "one group"), names::GROUPS),
    fact(
        "debug/groups/GROUP/backup.json",
        "whether its `backup` was never written",
        json::lacks_backup_choice,
    ),
    dir("debug/groups/GROUP/snapshots", "its snapshots"),
    each(dir("debug/groups/GROUP/snapshots/SNAP", "one snapshot"), snapshots::SNAPSHOTS),
    fact("debug/groups/GROUP/snapshots/SNAP/state.json", "its state", json::readiness),
];
