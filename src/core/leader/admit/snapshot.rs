//! Thin pools and snapshots: kinds of pools, snapshots made and removed, clones, going back.

use std::collections::BTreeSet;

use holdfast_model::{
    backup::is_own_snapshot,
    intent::{
        Assignment, Intent, Pool, PoolKind, Record, Rollback, Round, Snapshot, SnapshotState, Txn, Volume,
        set::TOGETHER_MAX,
    },
    refusal::{Errno, Refusal},
    values::{
        date::stamp,
        names::{BoxName, PoolName, SnapshotName, VolumeId, VolumeName},
    },
    wish::{Request, SnapWish, Whose, Wish},
};

use super::{
    adopt, change_cluster,
    clone::{self, make_clone},
    find_group, find_pool, find_volume,
    limits::check_replicas,
    put, put_changed, refuse, words,
};
use crate::{
    leader::{
        clones, history,
        rounds::in_turn,
        snapshots::{Begin, begin, is_rolling_back, is_under_way, remove},
    },
    world::{
        World,
        snapshots::{is_lost_on, lvs_on},
        usage::opener,
    },
};

pub(super) fn decide(
    world: &World<'_>,
    me: &BoxName,
    by: &BoxName,
    wish: &SnapWish,
    request: &Request,
) -> Result<Txn, Refusal> {
    let intent = world.intent;
    let Some(round) = Round::parse(request.id_digits()) else {
        return refuse(Errno::Invalid, "the request carries no id");
    };
    match wish {
        SnapWish::SetKind(name, kind) => set_kind(world, name, *kind),
        SnapWish::SetOvercommit(name, percent) => match find_pool(intent, name)? {
            pool if pool.overcommit() == *percent => Ok(Txn::new()),
            pool if pool.kind.is_thin() => {
                let unset = Pool { overcommit_percent: None, ..pool.clone() };
                let is_default = unset.overcommit() == *percent;
                Ok(put(Record::Pool(Pool { overcommit_percent: (!is_default).then_some(*percent), ..unset })))
            }
            _ => refuse(
                Errno::NotSupported,
                format!("pool {name} is thick, and only a pool of kind thin can be overcommitted"),
            ),
        },
        SnapWish::SetPause(pause_s) => change_cluster(intent, |cluster| {
            cluster.snapshot_pause_s =
                Some(*pause_s).filter(|s| *s != cluster.pause_s()).or(cluster.snapshot_pause_s);
        }),
        SnapWish::SetAllFollow(all) => change_cluster(intent, |cluster| cluster.all_snapshots_follow = *all),
        SnapWish::Make(whose, name) => {
            let what = Begin { name, round: &round, at_s: request.at_s, near: Some(by) };
            let volumes = volumes_of(intent, whose, false)?;
            if let (Whose::Group(group), false) = (whose, (1..=TOGETHER_MAX).contains(&volumes.len())) {
                let text = format!(
                    "group {group} has {} volumes, but a group snapshot needs 1 to {TOGETHER_MAX}; to move \
                     a volume into or out of a group: echo GROUP > volumes/VOL/group",
                    volumes.len()
                );
                return refuse(Errno::NotSupported, text);
            }
            if volumes.len() > TOGETHER_MAX {
                return refuse(
                    Errno::NotSupported,
                    format!(
                        "\"{name}\" is for more than {TOGETHER_MAX} volumes, the limit for one snapshot: \
                         name fewer"
                    ),
                );
            }
            let group_size = matches!(whose, Whose::Group(_)).then_some(volumes.len());
            let of = |volume: &Volume| match begin(world, volume, &what) {
                Ok(snapshot) => Ok(Snapshot { group_size, ..snapshot }),
                Err((errno, why)) => {
                    refuse(errno, format!("{} gets no snapshot \"{name}\": {why}", volume.name))
                }
            };
            Ok(in_turn(world, volumes.into_iter().map(of).collect::<Result<_, _>>()?))
        }
        SnapWish::Remove(whose, name) => {
            let volumes = volumes_of(intent, whose, true)?.into_iter();
            let named = volumes.filter_map(|volume| Some((volume, intent.snapshot(volume, name.as_str())?)));
            named
                .map(|(volume, snapshot)| check_unused(intent, volume, snapshot).map(|()| remove(snapshot)))
                .collect()
        }
        SnapWish::SetFrom(name, None) => {
            let old = find_volume(intent, name)?;
            Ok(put_changed(Record::Volume, old, Volume { rollback: None, live_clone: None, ..old.clone() }))
        }
        SnapWish::SetFrom(name, Some((of, snapshot))) => {
            set_from(world, me, name, (of, snapshot), &round, request)
        }
        SnapWish::Adopt(name, all) => adopt::snapshots(world, me, name, all),
        SnapWish::Clone(name, of) => clone::live(world, name, of, round, request.at_s),
        SnapWish::RollBackWithoutUndo(name, to) => set_from(world, me, name, (name, to), &round, request),
    }
}

fn set_from(
    world: &World<'_>,
    me: &BoxName,
    name: &VolumeName,
    (of, snapshot): (&VolumeName, &SnapshotName),
    round: &Round,
    request: &Request,
) -> Result<Txn, Refusal> {
    let intent = world.intent;
    let (volume, snapshot) = (find_volume(intent, name)?, find_ready(intent, of, snapshot)?);
    let is_aim = matches!(volume.rollback.as_deref(), Some(Rollback::Waits { to, .. }) if name == of && *to == snapshot.round);
    let unborn = intent.assignments.get(&volume.id).and_then(|a| Some((a, intent.source_of(a)?)));
    let goes_on = |a: &Assignment| a.replicas().all(|on| lvs_on(world, snapshot, on).is_some());
    if is_aim || unborn.is_some_and(|(a, source)| source == snapshot && goes_on(a)) {
        Ok(Txn::new())
    } else if unborn.is_some_and(|(_, source)| source.of == snapshot.of) {
        // It waits for a box or a disk that may never be back, and has nothing that could be lost.
        let drbd = check_replicas(world, me, intent.replicas_of(volume), volume.peers)?;
        clones::replace(world, volume, snapshot, round, request.at_s, drbd)
            .map_err(|why| Refusal::new(Errno::Busy, why))
    } else if name == of && intent.is_deployed(volume) {
        roll_back(world, me, volume, snapshot, round, request)
    } else {
        make_clone(world, me, volume, snapshot)
    }
}

/// Of a group those that are built. The others may still have snapshots to remove.
fn volumes_of<'a>(intent: &'a Intent, whose: &Whose, is_removal: bool) -> Result<Vec<&'a Volume>, Refusal> {
    match whose {
        Whose::Volume(name) => Ok(vec![find_volume(intent, name)?]),
        Whose::Volumes(names) => {
            BTreeSet::from_iter(names).into_iter().map(|name| find_volume(intent, name)).collect()
        }
        Whose::Group(name) => {
            find_group(intent, name)?;
            Ok(intent
                .volumes
                .values()
                .filter(|v| &v.group == name && (intent.is_deployed(v) || is_removal))
                .collect())
        }
    }
}

fn find_ready<'a>(intent: &'a Intent, of: &VolumeName, name: &SnapshotName) -> Result<&'a Snapshot, Refusal> {
    let volume = find_volume(intent, of)?;
    let Some(snapshot) = intent.snapshot(volume, name.as_str()) else {
        let next = match intent.volumes.keys().any(|other| other.as_str() == name.as_str()) {
            true => {
                format!(
                    "{name} is a volume, not a snapshot; write {name}@SNAPSHOT; to list its snapshots: ls \
                     volumes/{name}/snapshots"
                )
            }
            false => format!(
                "list its snapshots with ls volumes/{of}/snapshots; for another volume's snapshot, write \
                 VOLUME@{name}"
            ),
        };
        return refuse(Errno::NotFound, format!("{of} has no snapshot \"{name}\": {next}"));
    };
    match &snapshot.state {
        SnapshotState::Ready => Ok(snapshot),
        SnapshotState::Failed(why) => {
            refuse(Errno::Failed, format!("\"{of}@{name}\" has failed ({why}): choose another"))
        }
        SnapshotState::Taking | SnapshotState::Removed => refuse(
            Errno::Busy,
            format!("\"{of}@{name}\" is being taken: holdfast wait {of}@{name}, then try again"),
        ),
    }
}

/// LVs of one kind do not become the other.
fn set_kind(world: &World<'_>, name: &PoolName, kind: PoolKind) -> Result<Txn, Refusal> {
    let (intent, old) = (world.intent, find_pool(world.intent, name)?);
    let all = intent.assignments.values().chain(intent.trash.values().map(|removed| &removed.assignment));
    // The cluster store is a thick LV in both kinds of volume group.
    let stays_lvm = old.kind != PoolKind::Zfs && kind != PoolKind::Zfs;
    let counts = |id: &VolumeId| !stays_lvm || *id != VolumeId::meta();
    let leaving = intent.removals.values().filter(|removal| counts(&removal.id)).map(|removal| &removal.leg);
    let legs = all.filter(|a| counts(&a.id)).flat_map(|a| a.legs.values()).chain(leaving);
    let mut pools =
        legs.filter_map(|leg| leg.pool.as_ref()).chain(intent.snapshots.values().flat_map(|s| s.on.values()));
    let vgs = world.reports.values().filter_map(|report| report.vgs.known()?.get(name));
    let has_other_disks = vgs.clone().any(|vg| vg.zpool != (kind == PoolKind::Zfs));
    let vgs: Vec<_> = vgs.filter(|vg| vg.lvs.iter().any(|lv| counts(&lv.id))).collect();
    // `holdfast rebuild` on a box without a copy in it could not tell.
    let is_so = kind.is_thin() && !vgs.is_empty() && vgs.iter().all(|vg| vg.kind() == kind);
    if old.kind != kind && !is_so && (pools.any(|pool| pool == name) || !vgs.is_empty()) {
        let kind = kind.as_str();
        let mut live = intent.assignments.values().filter(|a| counts(&a.id)).flat_map(|a| a.legs.values());
        let fix = match live.any(|leg| leg.pool.as_ref() == Some(name)) {
            true => format!(
                "to move the volumes to a new pool: mkdir pools/NEW, echo {kind} > pools/NEW/kind, add \
                 disks to it, and echo NEW > volumes/VOL/pool"
            ),
            false => "remove its snapshots and its entries in trash/, and try again once they are deleted"
                .to_owned(),
        };
        return refuse(
            Errno::Busy,
            format!("pool {name} cannot become \"{kind}\" while it holds data; {fix}"),
        );
    }
    let mut backings = intent.members.values().filter_map(|it| Some((&it.name, it.uses.get(name)?)));
    if let Some((on, backing)) = backings.find(|(_, it)| old.kind != kind && kind.within(it.form) != kind) {
        let text = format!(
            "pool {name} cannot become \"{}\" while it lives in {backing} on {on}: create another pool with mkdir pools/NEW",
            kind.as_str()
        );
        return refuse(Errno::Busy, text);
    }
    let changes_tools = (old.kind == PoolKind::Zfs) != (kind == PoolKind::Zfs) && !is_so;
    if changes_tools
        && (has_other_disks || intent.disks.values().any(|disk| disk.pool.as_ref() == Some(name)))
    {
        let text = format!(
            "pool {name} cannot become \"{}\" while it has disks: release each disk first, with echo none \
             > nodes/BOX/disks/DISK/pool",
            kind.as_str()
        );
        return refuse(Errno::Busy, text);
    }
    Ok(put_changed(Record::Pool, old, Pool { kind, ..old.clone() }))
}

/// Once a clone has its first copy, it needs the snapshot no more.
fn check_unused(intent: &Intent, volume: &Volume, snapshot: &Snapshot) -> Result<(), Refusal> {
    match intent.user_of(volume, snapshot) {
        Some(user) => refuse(
            Errno::Busy,
            format!(
                "{user} is being made from \"{}@{}\": holdfast wait {user}, then rmdir again",
                volume.name, snapshot.name
            ),
        ),
        None => Ok(()),
    }
}

/// Failed snapshots and those of backups go with their volume. So does a single one of a schedule, which would
/// take the next at once. Others have to be removed first.
pub(super) fn remove_with(intent: &Intent, volume: &Volume) -> Result<Txn, Refusal> {
    let is_unused = |s: &Snapshot| intent.user_of(volume, s).is_none();
    let counts = |s: &&Snapshot| s.is_kept() && !(is_own_snapshot(s.name.as_str()) && is_unused(s));
    let (name, kept) = (&volume.name, intent.snapshots_of(volume).filter(counts));
    if kept.clone().count() <= 1 && kept.clone().all(|s| s.scheduled && is_unused(s)) {
        return Ok(intent.snapshots_of(volume).map(remove).collect());
    }
    let some = words(kept.take(3).map(|s| &s.name));
    refuse(
        Errno::Busy,
        format!("{name} has snapshots, like {some}: rmdir volumes/{name}/snapshots/*, then rmdir again"),
    )
}

/// A box that goes must not take the last copy of a snapshot along.
pub(super) fn check_none_only_on(world: &World<'_>, on: &BoxName) -> Result<(), Refusal> {
    let intent = world.intent;
    // The record still names a box for some time after that was removed or has lost the snapshot.
    let is_elsewhere = |s: &Snapshot| {
        s.on.keys().any(|other| other != on && !world.is_leaving(other) && !is_lost_on(world, s, other))
    };
    let mut all =
        intent.volumes.values().flat_map(|volume| intent.snapshots_of(volume).map(move |s| (volume, s)));
    match all.find(|(_, s)| s.is_kept() && s.on.contains_key(on) && !is_elsewhere(s)) {
        Some((volume, s)) if history::moving(world, volume).contains(&s) => refuse(
            Errno::Busy,
            format!("{on} cannot be removed yet: it is still sending {}@{}; see status", volume.name, s.name),
        ),
        Some((Volume { name, .. }, s)) => refuse(
            Errno::Busy,
            format!(
                "{on} cannot be removed: no other box has {name}@{0}; if that snapshot is not needed, \
                 rmdir volumes/{name}/snapshots/{0} first",
                s.name
            ),
        ),
        None => Ok(()),
    }
}

/// A snapshot in a thick pool, which depends on the copy that it was taken of.
pub(super) fn thick_snapshot<'a>(intent: &'a Intent, volume: &Volume) -> Option<&'a Snapshot> {
    intent.snapshots_of(volume).find(|s| s.is_kept() && !s.on.values().all(|pool| intent.is_thin(pool)))
}

/// LVM grows no LV that has a thick snapshot.
pub(super) fn check_may_grow(intent: &Intent, volume: &Volume) -> Result<(), Refusal> {
    let name = &volume.name;
    match thick_snapshot(intent, volume) {
        Some(thick) => refuse(
            Errno::Busy,
            format!(
                "{name} cannot grow while it has a snapshot in a thick pool: rmdir volumes/{name}/snapshots/{}",
                thick.name
            ),
        ),
        None => Ok(()),
    }
}

fn roll_back(
    world: &World<'_>,
    me: &BoxName,
    old: &Volume,
    to: &Snapshot,
    round: &Round,
    request: &Request,
) -> Result<Txn, Refusal> {
    let (intent, name, at_s) = (world.intent, &old.name, request.at_s);
    let cannot =
        |errno, why: String| refuse(errno, format!("{name} cannot go back to \"{}\": {why}", to.name));
    let a = intent.assignments.get(&old.id).filter(|_| !is_rolling_back(old));
    let Some(a) = a else {
        return cannot(Errno::Busy, format!("another rollback is in progress; holdfast wait {name}"));
    };
    let mut pools = to.on.values().chain(a.legs.values().filter_map(|leg| leg.pool.as_ref()));
    if let Some(pool) = pools.find(|pool| !intent.is_thin(pool)) {
        let why = format!(
            "pool {pool} is thick, and a rollback requires a thin pool; clone the snapshot instead: mkdir \
             volumes/NEW, echo {name}@{} > volumes/NEW/from",
            to.name
        );
        return cannot(Errno::NotSupported, why);
    }
    if old.hold {
        return cannot(
            Errno::Busy,
            format!(
                "the volume is held (protected from removal and rollback); to release the hold: echo 0 > \
                 volumes/{name}/hold"
            ),
        );
    }
    if let Some(on) = opener(world, a, old).or(old.primary.as_ref()) {
        let role = if old.primary.is_some() {
            format!(", and echo secondary > volumes/{name}/on/{on}/role")
        } else {
            String::new()
        };
        return cannot(Errno::Busy, format!("the volume is in use on {on}; unmount it there{role}"));
    }
    let drbd = check_replicas(world, me, intent.replicas_of(old), old.peers)?;
    clones::assignment(world, old, to, Some(a), drbd)?;
    if matches!(request.wish, Wish::Snap(SnapWish::RollBackWithoutUndo(..))) {
        if is_under_way(intent, old) {
            return cannot(
                Errno::Busy,
                "a snapshot of the volume is being taken; try again in a few seconds".to_owned(),
            );
        }
        return clones::replace(world, old, to, round, at_s, drbd).or_else(|why| cannot(Errno::Busy, why));
    }
    let names = (at_s..).map(|at_s| format!("undo-{}", stamp(at_s)));
    let free = names.take(300).find(|name| intent.snapshot(old, name).is_none()).unwrap_or_default();
    match begin(world, old, &Begin { name: &SnapshotName::new(free)?, round, at_s, near: None }) {
        Ok(undo) => {
            let rollback = Some(Rollback::Waits { to: to.round.clone(), after: round.clone() }.into());
            Ok([in_turn(world, vec![undo]), put(Record::Volume(Volume { rollback, ..old.clone() }))].concat())
        }
        Err((errno, why)) => cannot(
            errno,
            format!(
                "the current data cannot be saved in an undo snapshot ({why}); to roll back and discard \
                 that data: echo {0} undo=no > volumes/{name}/from; to keep it, clone the older snapshot \
                 instead: mkdir volumes/NEW, echo {name}@{0} > volumes/NEW/from",
                to.name
            ),
        ),
    }
}
