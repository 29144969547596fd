//! PURE: snapshots begin, and what the boxes say of them becomes their state.
//!
//! What must not go in: how the boxes take them (`plan::snapshots`), and what is made of them (`clones`).

use std::collections::{BTreeMap, BTreeSet};

use super::{
    place::Wanted,
    replicas::staying,
    unpaused::{self, Writes},
};
use crate::core::{
    model::{
        drbd::{DiskState, DrbdVersion, Peer, options::Section},
        intent::{
            Assignment, Back, Change, Copies, Intent, Record, Round, Snapshot, SnapshotState, Taken, Txn,
            Volume,
        },
        refusal::Errno,
        report::{Report, hold::Hold},
        step::lane,
        storage::lv::{lv_size_for, snapshot_room},
        values::{
            names::{BoxName, PoolName, SnapshotName, VolumeName},
            schedule::SNAPSHOTS_MAX,
            size::Size,
        },
    },
    mutant,
    world::{
        World,
        holds::held_by,
        replica::Replica,
        snapshots::{fullness, lacks_link, lvs_on},
        usage::opener,
    },
};

/// From so many percent on a thin pool gets no further snapshot.
const FULL_PERCENT: u64 = 95;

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

/// A new snapshot of this volume, as the boxes would take it now. See [`in_turn`] for when they do.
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
    if is_going_back(volume) {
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
fn lay_out(world: &World<'_>, volume: &Volume, what: &Begin<'_>) -> Result<Snapshot, Obstacle> {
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
    let mut good: Vec<_> =
        Replica::copies(world, a).filter(|c| c.is_up_to_date() && c.can_be_used()).collect();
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
    let mut holders: BTreeSet<_> =
        Replica::all(world, a).filter(is_linked).map(|leg| leg.on.clone()).collect();
    let silent = holders.iter().find(|on| !world.alive.contains(*on));
    if let Some(on) = silent.or(opener(world, a, volume).filter(|on| !holders.contains(*on))) {
        return Err((
            Errno::Busy,
            format!("{on} may be writing to the volume, and is unreachable; see health"),
        ));
    }
    let is_ahead = |copy: &Replica<'_>| copy.may_be_newest() || copy.went_away_ahead();
    if let Some(copy) = Replica::copies(world, a).find(|copy| !holders.contains(copy.on) && is_ahead(copy)) {
        return Err((
            Errno::Busy,
            format!("the copy on {} may be newer, and that box is away; see health", copy.on),
        ));
    }
    if !drbd.is_9() {
        unpaused::without_older(world, a, what.near, (&mut good, &mut holders));
    }
    let snapshot = Snapshot {
        of: volume.first_id().clone(),
        round: what.round.clone(),
        name: what.name.clone(),
        at_s: what.at_s,
        scheduled: false,
        temporary: false,
        group_size: None,
        copies: Copies::IDENTICAL,
        state: SnapshotState::Taking,
        resource: Taken::of(a, drbd),
        on: places(volume, &good, what, drbd)?,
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

/// It waits for the snapshot that is taken before it goes back.
pub fn is_going_back(volume: &Volume) -> bool {
    matches!(volume.back.as_deref(), Some(Back::Waits { .. }))
}

/// A snapshot or a rollback of the volume is accepted and not done. Until then its size, legs and options stay.
pub fn is_under_way(intent: &Intent, volume: &Volume) -> bool {
    is_going_back(volume) || intent.taking().any(|s| s.resource.id == volume.id)
}

/// The records of a new round. It is queued unless it can start now.
pub fn in_turn(world: &World<'_>, mut round: Vec<Snapshot>) -> Txn {
    let is_behind = |s: &Snapshot| world.intent.taking().any(|other| other.of == s.of);
    if round.iter().any(|s| is_behind(s) || is_unsettled(world, s) || world.snapshot_awaits_wipe(s).is_some())
    {
        round.iter_mut().for_each(|s| s.holders.clear());
    }
    round.into_iter().map(keep).collect()
}

/// A link is about to be made, or a box may still hold I/O for a snapshot that was called off.
fn is_unsettled(world: &World<'_>, snapshot: &Snapshot) -> bool {
    let is_going = |s: &Snapshot| !s.is_kept() && s.on.keys().any(|on| world.alive.contains(on));
    world.intent.assignments.get(&snapshot.resource.id).is_some_and(|a| lacks_link(world, a))
        || world.intent.unready.values().any(|s| s.of == snapshot.of && is_going(s))
}

/// The queued rounds that wait for no other round. No two of them share a volume.
pub fn next_rounds(intent: &Intent) -> BTreeSet<&Round> {
    let mut all: Vec<_> = intent.taking().collect();
    all.sort_by_key(|s| (s.is_queued(), s.at_s, &s.round));
    let mut volumes = BTreeSet::new();
    let behind: BTreeSet<_> = all.iter().filter(|s| !volumes.insert(&s.of)).map(|s| &s.round).collect();
    all.iter().filter(|s| s.is_queued() && !behind.contains(&s.round)).map(|s| &s.round).collect()
}

/// Starts one of the [`next_rounds`] if all is in order. `is_late`: it has waited long enough, so it starts with
/// the boxes that are connected, or fails.
pub fn start(world: &World<'_>, round: &Round, is_late: bool) -> Txn {
    let queued = || world.intent.taking().filter(|s| &s.round == round);
    let started = |s: &Snapshot| -> Result<Change, String> {
        let volume = world.intent.assignments.get(&s.resource.id).and_then(|a| world.intent.volume_of(a));
        let what = Begin { name: &s.name, round, at_s: s.at_s, near: s.on.keys().next() };
        let now = lay_out(world, volume.ok_or("its volume is gone")?, &what).map_err(|(_, why)| why)?;
        Ok(keep(Snapshot { scheduled: s.scheduled, temporary: s.temporary, group_size: s.group_size, ..now }))
    };
    match queued().map(started).collect::<Result<Txn, _>>() {
        Ok(_) if queued().any(|s| world.snapshot_awaits_wipe(s).is_some()) => Txn::new(),
        Ok(txn) if is_late || !queued().any(|s| is_unsettled(world, s)) => txn,
        Err(why) if is_late => {
            queued().map(|s| keep(s.in_state(SnapshotState::Failed(why.clone())))).collect()
        }
        Ok(_) | Err(_) => Txn::new(),
    }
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

fn why_not_now(world: &World<'_>, a: &Assignment) -> Option<&'static str> {
    let is_small = |leg: Replica<'_>| leg.running().is_some_and(|(_, device)| a.is_larger_than(device));
    if Replica::copies(world, a).any(|copy| copy.disk() == Some(DiskState::Inconsistent) || is_coming(&copy))
    {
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

/// It is not shown any more, and its LVs are to go.
pub fn remove(snapshot: &Snapshot) -> Change {
    keep(snapshot.in_state(SnapshotState::Removed))
}

/// The record as it is, unless nothing is left of a removed one.
pub fn keep(snapshot: Snapshot) -> Change {
    if snapshot.state == SnapshotState::Removed && snapshot.on.is_empty() {
        return Change::Delete(Snapshot::key(&snapshot.of, &snapshot.round));
    }
    Change::Put(Record::Snapshot(snapshot))
}

/// Rounds that start or have ended, and boxes that have nothing left of what was removed or has failed.
pub fn decide(world: &World<'_>) -> Txn {
    let mut txn = Txn::new();
    let mut rounds: BTreeMap<&Round, Vec<&Snapshot>> = BTreeMap::new();
    for (key, snapshot) in world.intent.unready.iter() {
        let has_left = |on: &BoxName| {
            !world.intent.members.contains_key(on) || world.current(on).is_some_and(|r| r.left.contains(key))
        };
        if snapshot.is_queued() {
            continue;
        }
        if snapshot.state == SnapshotState::Taking {
            rounds.entry(&snapshot.round).or_default().push(snapshot);
        } else if snapshot.on.keys().any(has_left) {
            let mut less = snapshot.clone();
            less.on.retain(|on, _| !has_left(on));
            txn.push(keep(less));
        }
    }
    txn.extend(next_rounds(world.intent).into_iter().flat_map(|round| start(world, round, false)));
    for (round, snapshots) in rounds {
        let writes = Writes::of(world, round, &snapshots);
        let Some(state) = outcome(world, round, &snapshots, &writes) else { continue };
        let copies = |s| if state == SnapshotState::Ready { writes.copies(s) } else { Copies::IDENTICAL };
        txn.extend(
            snapshots.iter().map(|s| keep(Snapshot { copies: copies(s), ..s.in_state(state.clone()) })),
        );
    }
    txn
}

/// What has become of all snapshots of a round; None: the boxes are still at it.
fn outcome(
    world: &World<'_>,
    round: &Round,
    snapshots: &[&Snapshot],
    writes: &Writes<'_>,
) -> Option<SnapshotState> {
    let failed = |why: String| Some(SnapshotState::Failed(why));
    let is_changed = |s: &&Snapshot| {
        let a = world.intent.assignments.get(&s.resource.id);
        let has_legs = |a: &Assignment| s.holders.iter().all(|on| a.legs.contains_key(on));
        !a.is_some_and(|a| a.devices().eq(s.resource.devices.clone()) && has_legs(a))
    };
    if snapshots.iter().any(is_changed) {
        return failed("the volume grew or moved meanwhile".to_owned());
    }
    if let Some(why) = writes.objection(snapshots) {
        return failed(why.to_owned());
    }
    let (mut seen, mut called_off) = (BTreeSet::new(), None);
    for on in snapshots.iter().flat_map(|s| &s.holders) {
        let Some(report) = world.current(on) else { return failed(format!("{on} became unreachable")) };
        seen.insert(match report.hold(round) {
            Some(Hold::Failed(why)) if !why.is_empty() => return failed(format!("{on}: {why}")),
            Some(Hold::Failed(_)) => called_off.replace(on).and(None),
            Some(Hold::Done(holds)) => Some(holds),
            Some(Hold::Prepared | Hold::Holds(_) | Hold::Taken(..)) | None => None,
        });
    }
    if let Some(on) = called_off {
        return failed(format!("{on} lost its connection to another box"));
    }
    let are_there = snapshots.iter().all(|s| s.on.keys().all(|on| lvs_on(world, s, on).is_some()));
    let are_done = seen.len() == 1 && !seen.contains(&None);
    (are_there && (are_done || mutant::is("take snapshots without waiting"))).then_some(SnapshotState::Ready)
}
