//! PURE: whether a volume can get a snapshot, and on which boxes.
//!
//! What must not go in: how the boxes take them (`plan::snapshots`), and what is made of them (`clones`).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{DiskState, DrbdVersion, Peer, Role, options::Section},
    intent::{
        Assignment, Change, Copies, Intent, Record, Rollback, Round, Snapshot, SnapshotState, Taken, Volume,
        transfer::Following,
    },
    refusal::Errno,
    report::{Report, Vg},
    step::lane,
    storage::lv::{lv_size_for, snapshot_room},
    values::{
        names::{BoxName, PoolName, SnapshotName, VolumeName},
        schedule::SNAPSHOTS_MAX,
        size::Size,
    },
};

use super::{place::Wanted, replicas::staying};
use crate::world::{World, holds::held_by, replica::Replica, snapshots::fullness, usage::opener};

/// From so many percent on a thin pool gets no further snapshot.
const FULL_PERCENT: u64 = 95;
/// The rest of a shared volume group's metadata area is left to its owner's LVs, and to copies.
const SHARED_METADATA_PERCENT: u8 = 80;

/// What names a new snapshot.
pub struct Begin<'a> {
    /// Its name.
    pub name: &'a SnapshotName,
    /// Its instant.
    pub round: &'a Round,
    /// Seconds since 1970.
    pub at_s: u64,
    /// The box that is to have it in a thick pool, if it can: only there can it be read.
    pub near: Option<&'a BoxName>,
}

/// Why a volume gets no snapshot: the errno, and the cause with what to do.
pub type Obstacle = (Errno, String);

/// A new snapshot of this volume, as the boxes would take it now. See [`in_turn`](super::rounds::in_turn) for when they do.
pub fn begin(world: &World<'_>, volume: &Volume, what: &Begin<'_>) -> Result<Snapshot, Obstacle> {
    let (name, there) = (&volume.name, world.intent.snapshots_of(volume));
    if there.clone().any(|other| &other.name == what.name) {
        return Err((
            Errno::Exists,
            "a snapshot of that name exists; choose another name, or rmdir that snapshot".to_owned(),
        ));
    }
    if there.count() >= SNAPSHOTS_MAX {
        return Err((
            Errno::NoSpace,
            format!("it has the maximum of {SNAPSHOTS_MAX} snapshots; rmdir one of them"),
        ));
    }
    if let Some(why) = world.intent.why_full() {
        return Err((Errno::NoSpace, why));
    }
    if is_rolling_back(volume) {
        return Err(busy(name, "it is being rolled back"));
    }
    let snapshot = lay_out(world, volume, what)?;
    if world.intent.assignments.get(&volume.id).is_some_and(|a| is_to_grow(a, volume)) {
        return Err(busy(name, "it is growing"));
    }
    Ok(snapshot)
}

fn busy(name: &VolumeName, why: &str) -> Obstacle {
    (Errno::Busy, format!("{why}; holdfast wait --synced {name}, then try again"))
}

/// A larger size is accepted, and the boxes have not been told yet.
pub fn is_to_grow(a: &Assignment, volume: &Volume) -> bool {
    volume.size > Some(a.size) || a.more.iter().any(|(nr, size)| volume.more.get(nr) > Some(&Some(*size)))
}

/// Which boxes would take it, and which would hold their I/O.
pub(super) fn lay_out(world: &World<'_>, volume: &Volume, what: &Begin<'_>) -> Result<Snapshot, Obstacle> {
    let name = &volume.name;
    let busy = |why: &str| busy(name, why);
    if volume.size.is_none() {
        return Err((Errno::Invalid, format!("it has no size yet; echo 20G > volumes/{name}/size")));
    }
    if world.intent.is_undeployed(volume) && volume.live_clone.as_ref().is_none_or(|it| it.failure.is_some())
    {
        return Err((Errno::Invalid, format!("it has no copies; see volumes/{name}/state")));
    }
    let a = world.intent.assignments.get(&volume.id).filter(|a| a.born && !a.unformatted);
    let a = a.ok_or_else(|| busy("it is being created"))?;
    if let Some(why) = why_not_now(world, a) {
        return Err(busy(why));
    }
    let good = Vec::from_iter(Replica::copies(world, a).filter(|copy| is_good(copy) && !is_cut_off(copy)));
    let Some(drbd) = good.first().and_then(|copy| world.drbd(copy.on)) else {
        return Err((Errno::Busy, format!("it is stopped; see volumes/{name}/health")));
    };
    // 8.4 tells that a write has arrived only with C.
    if !drbd.is_9() && a.options.of(Section::Net, drbd).any(|(key, value)| key == "protocol" && value != "C")
    {
        return Err((
            Errno::NotSupported,
            format!("DRBD {drbd} needs protocol C for snapshots; see volumes/{name}/options"),
        ));
    }
    let is_linked = |leg: &Replica<'_>| {
        good.iter().any(|copy| copy.on == leg.on || copy.peer(leg).is_some_and(Peer::is_connected))
    };
    let holders: BTreeSet<_> = Replica::all(world, a).filter(is_linked).map(|leg| leg.on.clone()).collect();
    let silent = holders.iter().find(|on| !world.alive.contains(*on));
    if let Some(on) = silent.or(opener(world, a, volume).filter(|on| !holders.contains(*on))) {
        return Err((
            Errno::Busy,
            format!("{on} may be writing to the volume, and is unreachable; see health"),
        ));
    }
    let is_ahead = |copy: &Replica<'_>| copy.may_be_newest() || copy.may_be_ahead();
    if let Some(copy) = Replica::copies(world, a).find(|copy| !holders.contains(copy.on) && is_ahead(copy)) {
        return Err((
            Errno::Busy,
            format!("the copy on {} may be newer, and that box is away; see health", copy.on),
        ));
    }
    let snapshot = Snapshot {
        of: volume.first_id().clone(),
        round: what.round.clone(),
        name: what.name.clone(),
        at_s: what.at_s,
        scheduled: false,
        temporary: false,
        retried: false,
        group_size: None,
        copies: Copies::IDENTICAL,
        following: Following::of_new(world.intent.level()),
        state: SnapshotState::Taking,
        resource: Taken::of(a, drbd),
        on: places(volume, &verified(good), what, drbd)?,
        holders,
    };
    for on in &snapshot.holders {
        let found = Replica::of(world, a, on).and_then(|leg| leg.resource());
        let checked = held_by(world, &snapshot, on).zip(found).map(|(held, found)| held.check(found, false));
        checked
            .unwrap_or_else(|| Err("the DRBD resource is not up".to_owned()))
            .map_err(|why| busy(&format!("on {on} {why}")))?;
    }
    Ok(snapshot)
}

/// Without the copies that [may lack blocks](Assignment::unverified), unless all may.
fn verified(mut copies: Vec<Replica<'_>>) -> Vec<Replica<'_>> {
    let is_verified = |copy: &Replica<'_>| !copy.a.unverified.contains(copy.on);
    if copies.iter().any(is_verified) {
        copies.retain(is_verified);
    }
    copies
}

fn is_good(copy: &Replica<'_>) -> bool {
    copy.is_up_to_date() && copy.can_be_used()
}

/// A Primary has lost its link to this Secondary, and has outdated it. On DRBD 8.4 the copy itself still says UpToDate.
fn is_cut_off(copy: &Replica<'_>) -> bool {
    let mut primaries = Replica::copies(&copy.world, copy.a).filter(|it| is_good(it) && is_primary(it));
    !is_primary(copy) && primaries.any(|primary| primary.peer(copy).is_some_and(is_fenced))
}

fn is_primary(copy: &Replica<'_>) -> bool {
    copy.resource().is_some_and(|it| it.role == Role::Primary)
}

fn is_fenced(peer: &Peer) -> bool {
    !peer.is_connected() && peer.disk() == Some(DiskState::Outdated)
}

/// It waits for the snapshot that is taken before it goes back.
pub fn is_rolling_back(volume: &Volume) -> bool {
    matches!(volume.rollback.as_deref(), Some(Rollback::Waits { .. }))
}

/// A snapshot or a rollback of the volume is accepted and not done. Until then its size, legs and options stay.
pub fn is_under_way(intent: &Intent, volume: &Volume) -> bool {
    is_rolling_back(volume) || intent.taking().any(|s| s.resource.id == volume.id)
}

/// The copy on this box may be removed to give the volume the places and the number of copies that it asks for.
pub fn may_leave(world: &World<'_>, volume: &Volume, on: &BoxName, drbd: DrbdVersion) -> bool {
    let built = world.intent.assignments.get(&volume.id).zip(world.intent.pool_of(volume));
    built.is_some_and(|(a, pool)| {
        let wanted = Wanted::of(world.intent, volume, &pool, drbd);
        let stay = staying(world, a, &wanted);
        !stay.contains(on) || stay.len() > wanted.replicas
    })
}

/// The copy is being created or attached, and nothing is in its way: a sync follows.
fn is_coming(copy: &Replica<'_>) -> bool {
    let resource = &copy.a.resource;
    let is_hindered = |r: &Report| r.trouble.contains_key(&lane(resource)) || r.waits.contains_key(resource);
    let is_full = copy.lv().is_some_and(|(_, vg)| vg.thin.is_some_and(|thin| thin.full));
    !copy.has_data() && copy.has_place() && !is_full && !copy.report().is_some_and(is_hindered)
}

/// A resync of the volume fills a copy that replaces another. That takes hours, so snapshots are taken without it,
/// unless they would end with the move: a thick one is deleted with its copy.
pub fn is_replacing_copy(world: &World<'_>, a: &Assignment) -> bool {
    let Some(volume) = world.intent.volume_of(a) else { return false };
    let good = || Replica::copies(world, a).filter(Replica::is_up_to_date);
    let keeps_snapshot = |copy: Replica<'_>| {
        copy.leg.pool.as_ref().is_some_and(|pool| world.intent.is_thin(pool))
            || world.drbd(copy.on).is_some_and(|drbd| !may_leave(world, volume, copy.on, drbd))
    };

    let is_move = good().count() >= world.intent.replicas_of(volume).into()
        || world.intent.removals_of(&a.id).any(|(_, removal)| removal.reserve);
    is_move && good().any(keeps_snapshot)
}

fn why_not_now(world: &World<'_>, a: &Assignment) -> Option<&'static str> {
    let is_small = |leg: Replica<'_>| leg.running().is_some_and(|(_, device)| a.is_larger_than(device));
    let is_in_the_way = |copy: Replica<'_>| match copy.disk() {
        Some(DiskState::Inconsistent) => !is_replacing_copy(world, a),
        Some(_) | None => is_coming(&copy),
    };
    if Replica::copies(world, a).any(is_in_the_way) {
        Some("a copy is resyncing")
    } else if world.intent.removals_of(&a.id).any(|(_, removal)| removal.is_linked()) {
        Some("a copy is moving")
    } else {
        Replica::copies(world, a).any(is_small).then_some("it is growing")
    }
}

/// All good copies that are thin. Of thick ones only one that stays: that of [`Begin::near`], or else one that
/// nobody uses, since a snapshot slows its copy down.
fn places(
    volume: &Volume,
    good: &[Replica<'_>],
    what: &Begin<'_>,
    drbd: DrbdVersion,
) -> Result<BTreeMap<BoxName, PoolName>, Obstacle> {
    let name = &volume.name;
    let all = || good.iter().filter_map(|copy| Some((copy, copy.leg.pool.as_ref()?, copy.lv()?.1)));
    if let Some((copy, pool, _)) = all().find(|(.., vg)| is_at_reserve(vg)) {
        return Err((
            Errno::NoSpace,
            format!(
                "pool {pool} on {} shares a volume group whose metadata area is {SHARED_METADATA_PERCENT}% used; \
                 rmdir some snapshots, and lower snapshot-keep",
                copy.on
            ),
        ));
    }
    let thin = || all().filter(|(copy, pool, _)| copy.world.intent.is_thin(pool));
    if let Some((copy, pool, _)) =
        thin().find(|(.., vg)| fullness(vg).is_some_and(|(data, meta)| data.max(meta) >= FULL_PERCENT))
    {
        return Err((
            Errno::NoSpace,
            format!(
                "pool {pool} is nearly full on {}; {}, or rmdir a snapshot",
                copy.on,
                copy.world.how_to_enlarge(copy.on, pool)
            ),
        ));
    }
    if thin().next().is_some() {
        return Ok(thin().map(|(copy, pool, _)| (copy.on.clone(), pool.clone())).collect());
    }
    let to_thin = format!("or move the volume to a pool of kind thin: echo POOL > volumes/{name}/pool");
    if let Some(other) = good
        .iter()
        .flat_map(|copy| copy.world.intent.snapshots_of(volume))
        .find(|s| s.is_kept() && &s.round != what.round)
    {
        if other.temporary {
            return Err((
                Errno::Busy,
                "it is being cloned in a thick pool; try again when that is done".to_owned(),
            ));
        }
        return Err((
            Errno::NotSupported,
            format!("a thick pool allows one snapshot per volume; rmdir the snapshot {} first", other.name),
        ));
    }
    let needed = |a: &Assignment| {
        Size(a.devices().map(|(_, size)| snapshot_room(lv_size_for(size, drbd, a.peers)).bytes()).sum())
    };
    let fit = all().filter(|(copy, _, vg)| vg.missing_pvs == 0 && vg.free >= needed(copy.a));
    let best = fit.min_by_key(|(copy, ..)| {
        (may_leave(&copy.world, volume, copy.on, drbd), Some(copy.on) != what.near, copy.is_in_use())
    });
    best.map(|(copy, pool, _)| [(copy.on.clone(), pool.clone())].into()).ok_or_else(|| {
        let needed = good.first().map(|copy| needed(copy.a)).unwrap_or_default().about();
        (
            Errno::NoSpace,
            format!(
                "a thick snapshot needs {needed} on a box with a copy, and none has that much free; add a \
             disk, {to_thin}"
            ),
        )
    })
}

fn is_at_reserve(vg: &Vg) -> bool {
    vg.shared.is_some() && vg.metadata_percent >= Some(SHARED_METADATA_PERCENT)
}

/// It is not shown any more, and its LVs are to go.
pub fn remove(snapshot: &Snapshot) -> Change {
    keep(snapshot.in_state(SnapshotState::Removed))
}

/// The record as it is, unless nothing is left of a removed one.
pub fn keep(snapshot: Snapshot) -> Change {
    if snapshot.state == SnapshotState::Removed && snapshot.on.is_empty() && !snapshot.following.is_busy() {
        return Change::Delete(Snapshot::key(&snapshot.of, &snapshot.round));
    }
    Change::Put(Record::Snapshot(snapshot))
}
