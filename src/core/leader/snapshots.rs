//! PURE: snapshots begin, and what the boxes say of them becomes their state.
//!
//! What must not go in: how the boxes take them (`plan::snapshots`), and what is made of them (`clones`).

use std::collections::{BTreeMap, BTreeSet};

use crate::core::{
    model::{
        drbd::{DiskState, DrbdVersion, Peer},
        hold::Hold,
        intent::{Assignment, Back, Change, Record, Round, Snapshot, SnapshotState, Taken, Txn, Volume},
        lv::{lv_size_for, snapshot_room},
        names::{BoxName, PoolName, SnapshotName},
        options::Section,
        refusal::{Errno, Refusal},
        schedule::SNAPSHOTS_MAX,
        size::Size,
    },
    mutant,
    world::{
        World,
        replica::Replica,
        snapshots::{fullness, held_by, lvs_on},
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
}

/// A snapshot of this volume that the boxes can take now, or the sentence why there is none.
pub fn begin(world: &World<'_>, volume: &Volume, what: &Begin<'_>) -> Result<Snapshot, Refusal> {
    let name = &volume.name;
    let refuse =
        |errno, why: String| Refusal::new(errno, format!("{name} gets no snapshot \"{}\": {why}", what.name));
    let busy =
        |why: &str| refuse(Errno::Busy, format!("{why}; holdfast wait --synced {name}, then try again"));
    let there = world.intent.snapshots_of(volume);
    if there.clone().any(|other| &other.name == what.name) {
        return Err(refuse(
            Errno::Exists,
            "it has one of that name; take another, or rmdir that one".to_owned(),
        ));
    }
    if there.clone().count() >= SNAPSHOTS_MAX {
        return Err(refuse(Errno::NoSpace, format!("it has {SNAPSHOTS_MAX} already; rmdir one of them")));
    }
    if let Some(why) = world.intent.why_full() {
        return Err(refuse(Errno::NoSpace, why));
    }
    if let Some(other) = there.clone().find(|other| other.state == SnapshotState::Taking) {
        let other = &other.name;
        return Err(refuse(
            Errno::Busy,
            format!("{other} is being taken; holdfast wait {name}@{other}, then try again"),
        ));
    }
    if volume.size.is_none() {
        return Err(refuse(Errno::Invalid, format!("it has no size yet; echo 20G > volumes/{name}/size")));
    }
    let a = world.intent.assignments.get(&volume.id).filter(|a| a.born && !is_going_back(volume));
    let a = a.ok_or_else(|| busy("it is being made"))?;
    if let Some(why) = why_not_now(world, a) {
        return Err(busy(why));
    }
    let good: Vec<_> = Replica::copies(world, a).filter(|c| c.is_up_to_date() && c.can_be_used()).collect();
    let Some(drbd) = good.first().and_then(|copy| world.drbd(copy.on)) else {
        return Err(refuse(Errno::Busy, format!("it is stopped; see volumes/{name}/health")));
    };
    // 8.4 tells that a write has arrived only with C.
    if !drbd.is_9() && a.options.of(Section::Net, drbd).any(|(key, value)| key == "protocol" && value != "C")
    {
        return Err(refuse(
            Errno::NotSupported,
            format!("DRBD {drbd} needs protocol C for that; see volumes/{name}/options"),
        ));
    }
    let is_linked = |leg: &Replica<'_>| {
        good.iter().any(|copy| copy.on == leg.on || copy.peer(leg).is_some_and(Peer::is_connected))
    };
    let holders: BTreeSet<_> = Replica::all(world, a).filter(is_linked).map(|leg| leg.on.clone()).collect();
    let silent = holders.iter().find(|on| !world.alive.contains(*on));
    if let Some(on) = silent.or(opener(world, a, volume).filter(|on| !holders.contains(*on))) {
        return Err(refuse(Errno::Busy, format!("{on} may write to it, and does not answer; see health")));
    }
    let is_ahead = |copy: &Replica<'_>| copy.may_be_newest() || copy.went_away_ahead();
    if let Some(copy) = Replica::copies(world, a).find(|copy| !holders.contains(copy.on) && is_ahead(copy)) {
        return Err(refuse(
            Errno::Busy,
            format!("the copy on {} may be newer, and is away; see health", copy.on),
        ));
    }
    let snapshot = Snapshot {
        of: volume.first_id().clone(),
        round: what.round.clone(),
        name: what.name.clone(),
        at_s: what.at_s,
        scheduled: false,
        state: SnapshotState::Taking,
        resource: Taken {
            id: a.id.clone(),
            devices: a.devices().collect(),
            block_bytes: a.block_bytes,
            peers: a.peers,
            drbd,
        },
        on: places(volume, &good, drbd).map_err(|(errno, why)| refuse(errno, why))?,
        holders,
    };
    for on in &snapshot.holders {
        let found = Replica::of(world, a, on).and_then(|leg| leg.resource());
        let checked = held_by(world, &snapshot, on).zip(found).map(|(held, found)| held.check(found, false));
        checked
            .unwrap_or_else(|| Err("it is not up".to_owned()))
            .map_err(|why| busy(&format!("on {on} {why}")))?;
    }
    Ok(snapshot)
}

/// It waits for the snapshot that is taken before it goes back.
pub fn is_going_back(volume: &Volume) -> bool {
    matches!(volume.back.as_deref(), Some(Back::Waits { .. }))
}

fn why_not_now(world: &World<'_>, a: &Assignment) -> Option<&'static str> {
    let is_small = |leg: Replica<'_>| leg.running().is_some_and(|(_, device)| a.is_larger_than(device));
    if Replica::copies(world, a).any(|copy| copy.disk() == Some(DiskState::Inconsistent)) {
        Some("a copy syncs")
    } else if world.intent.removals_of(&a.id).any(|(_, removal)| removal.is_linked()) {
        Some("a copy moves")
    } else {
        Replica::copies(world, a).any(is_small).then_some("it grows")
    }
}

/// All good copies that are thin. Of thick ones only one, if it can be one that nobody uses: it slows its
/// copy down.
fn places(
    volume: &Volume,
    good: &[Replica<'_>],
    drbd: DrbdVersion,
) -> Result<BTreeMap<BoxName, PoolName>, (Errno, String)> {
    let name = &volume.name;
    let all = || good.iter().filter_map(|copy| Some((copy, copy.leg.pool.as_ref()?, copy.lv()?.1)));
    let thin = || all().filter(|(copy, pool, _)| copy.world.intent.is_thin(pool));
    if let Some((copy, pool, _)) =
        thin().find(|(.., vg)| fullness(vg).is_some_and(|(data, meta)| data.max(meta) >= FULL_PERCENT))
    {
        return Err((
            Errno::NoSpace,
            format!("pool {pool} is nearly full on {}; plug a disk in there, or rmdir a snapshot", copy.on),
        ));
    }
    if thin().next().is_some() {
        return Ok(thin().map(|(copy, pool, _)| (copy.on.clone(), pool.clone())).collect());
    }
    let to_thin = format!("or move it to a pool of kind thin: echo POOL > volumes/{name}/pool");
    if let Some(other) =
        good.iter().flat_map(|copy| copy.world.intent.snapshots_of(volume)).find(|s| s.is_kept())
    {
        return Err((
            Errno::NotSupported,
            format!("in a thick pool it can have only one; rmdir {} first", other.name),
        ));
    }
    let needed = |a: &Assignment| {
        Size(a.devices().map(|(_, size)| snapshot_room(lv_size_for(size, drbd, a.peers)).bytes()).sum())
    };
    let fit = all().filter(|(copy, _, vg)| vg.missing_pvs == 0 && vg.free >= needed(copy.a));
    let best = fit.min_by_key(|(copy, ..)| copy.is_in_use());
    best.map(|(copy, pool, _)| [(copy.on.clone(), pool.clone())].into()).ok_or_else(|| {
        let needed = good.first().map(|copy| needed(copy.a)).unwrap_or_default().about();
        (Errno::NoSpace, format!("in a thick pool it takes {needed} beside a copy, and no box has that free; plug a disk in, {to_thin}"))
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

/// Rounds that have ended, and boxes that have nothing left of what was removed or has failed.
pub fn decide(world: &World<'_>) -> Txn {
    let mut txn = Txn::new();
    let mut rounds: BTreeMap<&Round, Vec<&Snapshot>> = BTreeMap::new();
    for (key, snapshot) in world.intent.unready.iter() {
        let has_left = |on: &BoxName| {
            !world.intent.members.contains_key(on) || world.current(on).is_some_and(|r| r.left.contains(key))
        };
        if snapshot.state == SnapshotState::Taking {
            rounds.entry(&snapshot.round).or_default().push(snapshot);
        } else if snapshot.on.keys().any(has_left) {
            let mut less = snapshot.clone();
            less.on.retain(|on, _| !has_left(on));
            txn.push(keep(less));
        }
    }
    for (round, snapshots) in rounds {
        let end = outcome(world, round, &snapshots);
        txn.extend(end.iter().flat_map(|state| snapshots.iter().map(|s| keep(s.in_state(state.clone())))));
    }
    txn
}

/// What has become of all snapshots of a round; None: the boxes are still at it.
fn outcome(world: &World<'_>, round: &Round, snapshots: &[&Snapshot]) -> Option<SnapshotState> {
    let failed = |why: String| Some(SnapshotState::Failed(why));
    let is_changed = |s: &&Snapshot| {
        let a = world.intent.assignments.get(&s.resource.id);
        let has_legs = |a: &Assignment| s.holders.iter().all(|on| a.legs.contains_key(on));
        !a.is_some_and(|a| a.devices().eq(s.resource.devices.clone()) && has_legs(a))
    };
    if snapshots.iter().any(is_changed) {
        return failed("the volume grew or moved meanwhile".to_owned());
    }
    let (mut seen, mut called_off) = (BTreeSet::new(), None);
    for on in snapshots.iter().flat_map(|s| &s.holders) {
        let Some(report) = world.current(on) else { return failed(format!("{on} went away")) };
        seen.insert(match report.holds.get(round) {
            Some(Hold::Failed(why)) if !why.is_empty() => return failed(format!("{on}: {why}")),
            Some(Hold::Failed(_)) => called_off.replace(on).and(None),
            Some(Hold::Done(holds)) => Some(*holds),
            Some(Hold::Prepared | Hold::Holds(_) | Hold::Taken(..)) | None => None,
        });
    }
    if let Some(on) = called_off {
        return failed(format!("{on} lost sight of another box"));
    }
    let are_there = snapshots.iter().all(|s| s.on.keys().all(|on| lvs_on(world, s, on).is_some()));
    let are_done = seen.len() == 1 && !seen.contains(&None);
    (are_there && (are_done || mutant::is("take snapshots without waiting"))).then_some(SnapshotState::Ready)
}
