//! The one table of all files and directories.
//!
//! A path's segments are names of the daemon or, where the word is one of [`SLOTS`], users' names; a
//! directory has only one of the two kinds in it (rule 14). To add a file, add a row; everything else follows
//! from it.

use super::{
    docs, document, metrics, names, properties, read, read_volume,
    row::{Act, Names, Read, Row, Target, Verb, Write},
    services, snapshots, write,
};
use crate::core::model::refusal::Errno;

const FIXED: &str = "directories are made by mkdir in volumes, pools and groups only, and in their snapshots";
const KEPT: &str =
    "this directory belongs to the tree; rmdir works on volumes, snapshots, pools, groups and boxes";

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
    dir("", "the cluster, the same on every box; what is read may be written back"),
    fact("README", "this text", docs::readme),
    fact("version", "holdfast's version on this box; a newer one only adds files", read::version),
    wish("name", "what the cluster is called", read::name, write::name),
    fact("id", "the cluster's identity for life", read::id),
    fact("leader", "the box that takes writes now, - if none: then writes answer EROFS", read::leader),
    wish(
        "preferred-leader",
        "auto, or the box that is to lead while it can: it takes over at once",
        read::preferred_leader,
        write::preferred_leader,
    ),
    wish(
        "heal-after",
        "how long a box may be away before its copies are recreated on others, like 1h or 90m; or never",
        read::heal_after,
        write::heal_after,
    ),
    wish(
        "trash-keep",
        "how long a removed volume can be restored, like 1d or 12h; 0s: not at all",
        read::trash_keep,
        write::trash_keep,
    ),
    wish(
        "snapshot-pause",
        "for how long a snapshot may hold I/O, like 8s; one that needs longer fails, and I/O goes on",
        snapshots::pause,
        snapshots::set_pause,
    ),
    wish(
        "operators",
        "the Unix group that may manage volumes and groups besides root; or none",
        read::operators,
        write::operators,
    ),
    wish(
        "addresses",
        "where all boxes are reached now, like box1=10.0.0.1 box2=10.0.0.2; changes those that it names at once, also without a leader (`holdfast readdress` waits for that)",
        read::addresses,
        write::addresses,
    ),
    wish(
        "takeover",
        "the box that led last; where no majority can elect one: on a box that is left, write its own name to let it lead \
         (`holdfast takeover` says what that risks, and asks)",
        read::takeover,
        write::takeover,
    ),
    fact(
        "health",
        "ok, or one problem per line, each with what to do; a last line `advice: ` is no problem",
        read::health,
    ),
    fact("status", "boxes and volumes, a table for people", read::status),
    fact(
        "status.json",
        "boxes, disks, pools, volumes, copies, snapshots and problems, for programs",
        document::build::json,
    ),
    fact(
        "metrics",
        "the same as numbers, in Prometheus's text format; as in /proc, both have size 0, so tar stores them empty",
        metrics::text,
    ),
    fact(
        "events",
        "changes and accepted requests as this box saw them: number, time, box, user, kind, path, text",
        read::events,
    ),
    row(
        "token",
        "what holdfast join takes on a new box; it lets one box in, then there is a new one; write new to make it worthless",
        Act::Secret(read::token, write::token),
    ),
    wish("properties", "keys and values, like those of a volume", properties::read, properties::write),
    row(
        "credentials",
        "the same for secrets; holdfast api keeps its keys and its clients here",
        Act::Secret(properties::credentials, properties::set_credentials),
    ),
    fact("errors", "the newest refused writes: when, on which box, about what, why", read::errors),
    dir("volumes", "replicated block devices: mkdir makes one, mv renames it, rmdir puts it into trash"),
    verbs(
        each(dir("volumes/VOL", "one volume; nothing is built before size is set"), names::VOLUMES),
        Verb::Asks(write::make_volume),
        Verb::Asks(write::remove_volume),
    ),
    wish(
        "volumes/VOL/size",
        "like 20G or 512M; a larger one grows it in use; none before the first write",
        read_volume::size,
        write::size,
    ),
    wish(
        "volumes/VOL/replicas",
        "how many copies, or default: as the group says, or one on each box in place",
        read_volume::replicas,
        write::replicas,
    ),
    wish(
        "volumes/VOL/place",
        "auto; the boxes that may have a copy: with more than replicas, some of them; or a label of boxes, like zone:a, or with \
         numbers of copies zone:a:2 zone:b:1",
        read_volume::place,
        write::place,
    ),
    wish("volumes/VOL/pool", "which pool, or default: as the group says", read_volume::pool, write::pool),
    wish("volumes/VOL/group", "whose defaults hold", read_volume::group, write::group),
    wish(
        "volumes/VOL/spread",
        "what no two copies have in common: box, or a label of boxes like rack; or default: as the group says",
        read_volume::spread,
        write::spread,
    ),
    wish(
        "volumes/VOL/peers",
        "how many copies it can ever have on DRBD 9: 7 (default) to 31; written before size; each takes 32M per 1T, on disk and in memory",
        read_volume::peers,
        write::peers,
    ),
    wish(
        "volumes/VOL/spec",
        "all of the above in one line, and further devices like devices=1:4G; a write changes the keys it names, all or none",
        read_volume::spec,
        write::spec,
    ),
    wish(
        "volumes/VOL/options",
        "DRBD's options by its names, like 'protocol=B max-buffers=8000', or none; they go over the group's",
        read_volume::options,
        write::options,
    ),
    wish(
        "volumes/VOL/from",
        "OTHER@SNAP makes a new volume a clone of that snapshot, and OTHER@ of that volume as it is now; SNAP has this one go back to its own, after a snapshot undo-TIME (SNAP undo=no: without); \
         none once that is done",
        snapshots::from,
        snapshots::set_from,
    ),
    wish(
        "volumes/VOL/filesystem",
        "ext4 or xfs, and options for mkfs; written before size, or with it in spec; made once, never on a clone; or none",
        read_volume::filesystem,
        write::filesystem,
    ),
    wish(
        "volumes/VOL/deployed",
        "1, or '1 on=BOX' for one of the first copies there; 0: it has no copies, those that it had go to trash, and its settings and thin snapshots stay",
        read_volume::deployed,
        write::deployed,
    ),
    wish(
        "volumes/VOL/properties",
        "words like owner=sales note=two%20words for scripts and platforms; a write changes the keys it names, and KEY= removes one",
        properties::read,
        properties::write,
    ),
    wish("volumes/VOL/hold", "1: rmdir is refused; or 0", read_volume::hold, write::hold),
    wish(
        "volumes/VOL/two-primaries",
        "for how long two boxes may have it open at once, like 10m, as live migration needs it (DRBD 9); always; or none",
        read_volume::two_primaries,
        write::two_primaries,
    ),
    fact(
        "volumes/VOL/state",
        "unsized undeployed creating ready syncing moving degraded growing stopped wedged failed, then detail; poll(2) wakes on change",
        read_volume::state,
    ),
    fact(
        "volumes/VOL/pending",
        "what is not so yet: size (a device is still smaller), move, vote (no third box decides between its copies yet), from (it is not made of its snapshot yet), link (its boxes are still connecting, or naming its devices), filesystem, serve (its service is not yet running, or stopped); - if nothing",
        read_volume::pending,
    ),
    wish(
        "volumes/VOL/serve",
        "what follows it from box to box: mount=DIR address=IP/BITS units=UNIT,...; or export=nfs, iscsi or nvme with address= and allow=; or none. Only root writes it",
        services::line,
        services::set_line,
    ),
    wish(
        "volumes/VOL/serve-on",
        "a box: the service moves there now, and still fails over; none: it stops; auto: it starts, or is retried now",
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
        "none, stopped, waiting, starting, running, stopping or failed, with the box and the reason; further lines are the commands for a client",
        services::serving,
    ),
    wish(
        "volumes/VOL/check",
        "verify: all copies are read and compared; or the box from which the others are to get what differs; `only BOX`: a \
         volume that is stopped or in split brain goes on with what BOX has, and what only others have is lost; \
         `force BOX`: the same with an Inconsistent copy, whose data may be corrupt; none: nothing is asked",
        read_volume::check,
        write::check,
    ),
    fact(
        "volumes/VOL/checked",
        "what came of it: ok, or how much differs, and when it was asked; how far it is; - if none was asked, or it was taken back",
        read_volume::checked,
    ),
    fact("volumes/VOL/health", "ok, or one problem per line", read_volume::health),
    fact(
        "volumes/VOL/error",
        "why the newest write was refused and what boxes failed at; empty if neither",
        read_volume::error,
    ),
    fact("volumes/VOL/status", "its copies, a table for people", read_volume::status),
    link("volumes/VOL/device", "the block device; the same name on each of its boxes", read_volume::device),
    fact("volumes/VOL/id", "the volume's identity for life", read_volume::id),
    fact(
        "volumes/VOL/used-by",
        "the boxes where it is Primary: open or promoted there; - if none",
        read_volume::used_by,
    ),
    dir(
        "volumes/VOL/devices",
        "its block devices, which share copies, links and the order of writes: 0 is volumes/VOL/device",
    ),
    verbs(
        each(
            dir(
                "volumes/VOL/devices/N",
                "one of them; mkdir makes a further one, 1 to 9, before the volume's size is set",
            ),
            names::DEVICES,
        ),
        Verb::Asks(write::make_device),
        Verb::Asks(write::remove_device),
    ),
    wish(
        "volumes/VOL/devices/N/size",
        "like 20G or 512M; a larger one grows it in use; none before the first write",
        read_volume::size,
        write::device_size,
    ),
    link("volumes/VOL/devices/N/device", "the block device", read_volume::device),
    verbs(
        dir("volumes/VOL/on", "the boxes that have a part in it"),
        Verb::Never(Errno::NotPermitted, FIXED),
        Verb::Never(Errno::NotPermitted, "to remove the volume with its data, rmdir the volume itself"),
    ),
    verbs(
        each(
            dir(
                "volumes/VOL/on/BOX",
                "its part on one box; mkdir makes a client of it, rmdir takes that back",
            ),
            names::LEGS,
        ),
        Verb::Asks(write::make_client),
        Verb::Asks(write::remove_client),
    ),
    wish(
        "volumes/VOL/on/BOX/kind",
        "replica; client: it uses the volume over the network (DRBD 9); or tie-breaker: it only votes, and comes and goes by itself",
        read_volume::leg_kind,
        write::kind,
    ),
    wish(
        "volumes/VOL/on/BOX/role",
        "primary or secondary; with DRBD 8.4 write it to promote and demote, 9 does it by opening the device",
        read_volume::leg_role,
        write::role,
    ),
    fact(
        "volumes/VOL/on/BOX/disk",
        "DRBD's word for this copy, like UpToDate; - if not known",
        read_volume::leg_disk,
    ),
    fact(
        "volumes/VOL/on/BOX/sync",
        "how far the sync into this copy is, like 43.10%; - without one",
        read_volume::leg_sync,
    ),
    fact(
        "volumes/VOL/on/BOX/links",
        "its links as it sees them, like box2:Connected; - if not known",
        read_volume::leg_links,
    ),
    link("volumes/VOL/on/BOX/device", "the block device there", read_volume::leg_device),
    dir("volumes/VOL/snapshots", "the volume as it was: mkdir takes a snapshot, in use; rmdir removes one"),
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
        "taking, ready, away (it cannot be read now) or failed, and why",
        snapshots::state,
    ),
    fact("volumes/VOL/snapshots/SNAP/created", "when it was asked for, UTC", snapshots::created),
    fact("volumes/VOL/snapshots/SNAP/id", "its identity; its LVs are called so", snapshots::id),
    fact("volumes/VOL/snapshots/SNAP/on", "the boxes that have it", snapshots::on),
    fact(
        "volumes/VOL/snapshots/SNAP/size",
        "what it costs on a box: the room that rmdir would free; - if not known yet",
        snapshots::cost,
    ),
    link("volumes/VOL/snapshots/SNAP/device", "the block device, read-only, on its boxes", snapshots::device),
    fact(
        "volumes/VOL/snapshots/SNAP/length",
        "so many bytes of device are the volume's; DRBD's metadata follow",
        snapshots::length,
    ),
    dir("volumes/VOL/snapshots/SNAP/devices", "the same for each device of the volume"),
    each(dir("volumes/VOL/snapshots/SNAP/devices/N", "one of them"), snapshots::DEVICES),
    link("volumes/VOL/snapshots/SNAP/devices/N/device", "the block device", snapshots::device),
    fact(
        "volumes/VOL/snapshots/SNAP/devices/N/length",
        "so many bytes of it are the volume's",
        snapshots::length,
    ),
    dir(
        "trash",
        "removed volumes with their data, until trash-keep is over or their room is needed; mv one back into volumes",
    ),
    verbs(
        each(dir("trash/VOL@TIME", "one of them; rmdir destroys it now"), names::TRASH),
        Verb::Never(Errno::NotPermitted, "rmdir of a volume puts it there"),
        Verb::Asks(write::purge),
    ),
    fact("trash/VOL@TIME/spec", "what was asked of it", read_volume::removed_spec),
    fact(
        "trash/VOL@TIME/kept",
        "for how long it has been kept, counted once in a while",
        read_volume::removed_kept,
    ),
    dir("pools", "pools of disks: mkdir makes one, mv renames it, rmdir removes an empty one"),
    verbs(
        each(
            dir("pools/POOL", "one pool, on each box the volume group holdfast-POOL, by its first name"),
            names::POOLS,
        ),
        Verb::Asks(write::make_pool),
        Verb::Asks(write::remove_pool),
    ),
    wish(
        "pools/POOL/kind",
        "how it keeps data: lvm (linear logical volumes), thin (a thin pool) or zfs (a zpool); write it before it has disks",
        read::pool_kind,
        snapshots::set_kind,
    ),
    wish(
        "pools/POOL/overcommit",
        "how many times its room a thin pool promises at most, like 1.5",
        snapshots::overcommit,
        snapshots::set_overcommit,
    ),
    wish(
        "pools/POOL/claim",
        "which blank disks it takes by itself: none, or blank and conditions, like 'blank rotational=0 size>=100G'; the first pool by \
         name that takes a disk gets it",
        read::pool_claim,
        write::pool_claim,
    ),
    wish(
        "pools/POOL/warn",
        "how full it may be on a box before health calls that a problem, like 80%; default: only advice, from 90% on, and for a thin pool 80%; or never",
        read::pool_warn,
        write::pool_warn,
    ),
    fact("pools/POOL/size", "on all boxes together, as last heard of each", read::pool_size),
    fact(
        "pools/POOL/free",
        "not given to any logical volume, or not written in a thin pool, on all boxes together",
        read::pool_free,
    ),
    fact("pools/POOL/allocated", "the rest of size", read::pool_allocated),
    fact("pools/POOL/promised", "asked by volumes, each copy counted", read::pool_promised),
    dir("groups", "defaults that volumes share: mkdir makes one, mv renames it, rmdir removes an unused one"),
    verbs(
        each(
            dir("groups/GROUP", "the defaults of one group; what changes here changes in its volumes, too"),
            names::GROUPS,
        ),
        Verb::Asks(write::make_group),
        Verb::Asks(write::remove_group),
    ),
    wish("groups/GROUP/replicas", "how many copies", read::group_replicas, write::group_replicas),
    wish("groups/GROUP/pool", "which pool", read::group_pool, write::group_pool),
    wish(
        "groups/GROUP/options",
        "DRBD's options, like those of a volume",
        read::group_options,
        write::group_options,
    ),
    wish(
        "groups/GROUP/spread",
        "what no two copies of a volume have in common: box, or a label of boxes like rack",
        read::group_spread,
        write::group_spread,
    ),
    wish(
        "groups/GROUP/check-every",
        "how often the copies of each volume are compared: a span like 30d, or never; one volume at a time",
        read::group_check_every,
        write::group_check_every,
    ),
    wish(
        "groups/GROUP/snapshot-every",
        "how often each volume in a thin pool gets a snapshot auto-TIME: a span like 1h, or never",
        snapshots::every,
        snapshots::set_every,
    ),
    wish(
        "groups/GROUP/snapshot-keep",
        "which of these stay: like 24h 7d 4w for the last of each of 24 hours, 7 days and 4 weeks; a plain number for the newest",
        snapshots::keep,
        snapshots::set_keep,
    ),
    wish(
        "groups/GROUP/snapshot-yield",
        "1: the oldest of these go while their pool is fuller than its warn; or 0",
        snapshots::yields,
        snapshots::set_yields,
    ),
    dir(
        "groups/GROUP/snapshots",
        "the snapshots of its volumes, by name: mkdir takes one of each, all at one instant",
    ),
    verbs(
        each(
            dir("groups/GROUP/snapshots/SNAP", "those of one name; rmdir removes them all"),
            snapshots::SNAPSHOTS,
        ),
        Verb::Asks(snapshots::make),
        Verb::Asks(snapshots::remove),
    ),
    fact(
        "groups/GROUP/snapshots/SNAP/state",
        "that of the one which is furthest from ready; partial: they are not of all its volumes, or not of one instant",
        snapshots::group_state,
    ),
    fact("groups/GROUP/snapshots/SNAP/volumes", "the volumes that have one", snapshots::of_volumes),
    wish(
        "groups/GROUP/operators",
        "the Unix group that may change its volumes, in place of the cluster's operators; or none",
        read::operators,
        write::operators,
    ),
    wish(
        "groups/GROUP/properties",
        "keys and values, like those of a volume",
        properties::read,
        properties::write,
    ),
    dir("nodes", "the boxes"),
    verbs(
        each(dir("nodes/BOX", "one box; mv renames it, rmdir takes it out of the cluster"), names::BOXES),
        Verb::Never(Errno::NotPermitted, "a box becomes a member by `holdfast join TOKEN` on that box"),
        Verb::Asks(write::remove_box),
    ),
    wish(
        "nodes/BOX/address",
        "where it is reached: peers on port 6999, DRBD on 7000 to 7999; give the box the new one before it is written here; one of the other IP family waits until all boxes have one",
        read::box_address,
        write::address,
    ),
    wish(
        "nodes/BOX/second-address",
        "where it is reached over another network, when the first does not work (DRBD 9); or none",
        read::box_second_address,
        write::second_address,
    ),
    wish(
        "nodes/BOX/key",
        "the public key that the other boxes know it by; write new to have it make another, and it reads new until it has",
        read::box_key,
        write::key,
    ),
    wish(
        "nodes/BOX/duty",
        "active; drain: its copies move to other boxes; or away: it will be off, and is waited for however long that takes",
        read::box_duty,
        write::duty,
    ),
    wish(
        "nodes/BOX/labels",
        "where it stands, or what else it has in common with others, like 'rack=r1 room=a'; or none: see spread",
        read::box_labels,
        write::labels,
    ),
    wish(
        "nodes/BOX/properties",
        "keys and values, like those of a volume",
        properties::read,
        properties::write,
    ),
    fact(
        "nodes/BOX/state",
        "up, draining, drained (no volume has a copy there), away, leaving: it is being removed, or leaving (away); what else is shown of \
         a box that is away is what it said last",
        read::box_state,
    ),
    fact(
        "nodes/BOX/health",
        "ok if it can be stopped now, and nothing else stops; else what would, one per line",
        read::box_health,
    ),
    fact(
        "nodes/BOX/drbd",
        "the version of its DRBD module; none if it is not loaded, - if not known",
        read::box_drbd,
    ),
    fact("nodes/BOX/kernel", "its kernel's release", read::box_kernel),
    fact("nodes/BOX/version", "holdfast's version there", read::box_version),
    fact("nodes/BOX/since", "when holdfast started there, UTC", read::box_since),
    dir("nodes/BOX/pools", "its part of each pool"),
    each(dir("nodes/BOX/pools/POOL", "its volume group holdfast-POOL"), names::VGS),
    fact("nodes/BOX/pools/POOL/size", "all of it", read::vg_size),
    fact(
        "nodes/BOX/pools/POOL/free",
        "not given to any logical volume, or not written in a thin pool",
        read::vg_free,
    ),
    fact(
        "nodes/BOX/pools/POOL/room",
        "what can still be promised to copies there; - if not known",
        read::vg_room,
    ),
    dir("nodes/BOX/disks", "its disks"),
    each(dir("nodes/BOX/disks/DISK", "one disk, by the kernel's name there"), names::DISKS),
    fact("nodes/BOX/disks/DISK/size", "all of it", read::disk_size),
    fact("nodes/BOX/disks/DISK/model", "as the disk says; - if it does not", read::disk_model),
    fact("nodes/BOX/disks/DISK/serial", "as the disk says; - if it does not", read::disk_serial),
    fact("nodes/BOX/disks/DISK/path", "where it is plugged in; - if not known", read::disk_path),
    fact("nodes/BOX/disks/DISK/rotational", "1 for a rotating disk, else 0", read::disk_rotational),
    fact(
        "nodes/BOX/disks/DISK/state",
        "claimed (in a pool), emptying, failing (in use, about to fail), failed (in a pool, not to be used), missing, blank, foreign, in-use or unfit",
        read::disk_state,
    ),
    fact(
        "nodes/BOX/disks/DISK/reason",
        "what makes it failing, failed, foreign, in-use or unfit, what is left on it, or why no pool takes it by itself; - otherwise",
        read::disk_reason,
    ),
    wish(
        "nodes/BOX/disks/DISK/pool",
        "its pool, or none: then it is emptied, and no pool takes it by itself; only a blank disk is taken, another one as 'POOL wipe=SERIAL', one that is in a volume group with all of that as 'POOL adopt=VG'",
        read::disk_pool,
        write::disk_pool,
    ),
    dir("nodes/BOX/volumes", "the volumes that have a part there"),
    each(link("nodes/BOX/volumes/VOL", "to the volume", read::box_volume), names::BOX_VOLUMES),
    dir("debug", "internals, no promise: for people who look for a fault"),
    fact("debug/box", "the name of this box", read::me),
    fact("debug/revision", "how many commits of wishes and assignments this box knows", read::revision),
    fact("debug/epoch", "the leadership that made the newest", read::epoch),
    fact(
        "debug/down",
        "this box's own replicas that are not up yet, one per line, each with why",
        read::down_here,
    ),
    fact("debug/usable", "the volumes that can be opened on this box now; - if none", read::open_here),
    fact(
        "debug/copied",
        "the volumes that have their only good copy on this box while another is made; - if none",
        read::copied_from_here,
    ),
    fact(
        "debug/served",
        "the volumes whose service a shutdown of this box hands over first; - if none",
        services::handed_over,
    ),
    fact(
        "debug/takeover",
        "what it would mean to let this box lead now, by order; or no, and why not",
        read::takeover_risks,
    ),
    fact(
        "debug/plan",
        "the steps this box would take or is taking, then what it waits for, one per line",
        read::plan,
    ),
    fact(
        "debug/votes",
        "DRBD 8.4: resource, box and round of each vote that this box has given, one per line; or that it is not known",
        read::votes,
    ),
    fact(
        "debug/problems",
        "the problems that `events` has not cleared yet, for hooks: code, path, text; - during startup",
        read::open_problems,
    ),
    fact("debug/counters", "name and value, one per line", read::counters),
];
