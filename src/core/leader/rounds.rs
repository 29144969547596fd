//! PURE: a round of snapshots is queued, starts, and ends by what its boxes report.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::DiskState,
    intent::{Change, Intent, Round, Snapshot, SnapshotState, Txn},
    mutant,
    report::hold::Hold,
    util::hex,
    values::names::BoxName,
};

use super::{
    snapshots::{Begin, keep, lay_out, remove},
    unpaused::Writes,
};
use crate::world::{
    World,
    replica::Replica,
    snapshots::{lacks_link, lvs_on},
};

/// A round may take so long beside its pause: dirty pages are written before it.
pub const ROUND_MS: u64 = 120_000;
/// So often the leader checks those snapshots for which only a new look at LVM shows a change.
pub const TIDY_EVERY_MS: u64 = 60_000;

/// A round whose turn it is waits so long for links that are being made. A second attempt always does, since DRBD
/// may not have noticed the fault yet.
const SETTLE_MS: u64 = 20_000;
/// A second attempt waits so long for a daemon's restart, a link, the votes or a short resync.
const RECOVERY_MS: u64 = 90_000;

/// The records of a new round. It is queued unless it can start now.
pub fn in_turn(world: &World<'_>, mut round: Vec<Snapshot>) -> Txn {
    let is_behind = |s: &Snapshot| world.intent.taking().any(|other| other.of == s.of);
    if round.iter().any(|s| is_behind(s) || is_unsettled(world, s) || world.snapshot_awaits_wipe(s).is_some())
    {
        round.iter_mut().for_each(|s| s.holders.clear());
    }
    round.into_iter().map(keep).collect()
}

/// A link or a resync is about to begin, or a box may still hold I/O for a snapshot that was called off.
fn is_unsettled(world: &World<'_>, snapshot: &Snapshot) -> bool {
    let is_going = |s: &Snapshot| !s.is_kept() && s.on.keys().any(|on| world.alive.contains(on));
    let awaits_resync = |copy: Replica<'_>| copy.disk() == Some(DiskState::Outdated);
    let is_rejoining = |a| lacks_link(world, a) || Replica::copies(world, a).any(awaits_resync);
    world.intent.assignments.get(&snapshot.resource.id).is_some_and(is_rejoining)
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

/// For one of the [`next_rounds`] that has waited long enough: it starts with the boxes that are connected, or fails.
pub fn start_late(world: &World<'_>, round: &Round, waited_ms: u64) -> Txn {
    if waited_ms < SETTLE_MS {
        return Txn::new();
    }

    let queued = members(world.intent, round);
    let may_recover = waited_ms < RECOVERY_MS && queued.iter().any(|s| s.retried);
    match start(world, &queued) {
        Ok(_) if may_recover && queued.iter().any(|s| is_unsettled(world, s)) => Txn::new(),
        Ok(txn) => txn,
        Err(_) if may_recover => Txn::new(),
        Err(why) => fail(&queued, &why),
    }
}

fn start_if_settled(world: &World<'_>, round: &Round) -> Txn {
    let queued = members(world.intent, round);
    if queued.iter().any(|s| s.retried || is_unsettled(world, s)) {
        return Txn::new();
    }
    start(world, &queued).unwrap_or_default()
}

fn members<'a>(intent: &'a Intent, round: &Round) -> Vec<&'a Snapshot> {
    intent.taking().filter(|s| &s.round == round).collect()
}

fn start(world: &World<'_>, queued: &[&Snapshot]) -> Result<Txn, String> {
    let txn = queued.iter().map(|s| with_holders(world, s)).collect::<Result<Txn, _>>()?;
    let awaits_wipe = queued.iter().any(|s| world.snapshot_awaits_wipe(s).is_some());
    Ok(if awaits_wipe { Txn::new() } else { txn })
}

fn with_holders(world: &World<'_>, queued: &Snapshot) -> Result<Change, String> {
    let Snapshot { at_s, scheduled, temporary, retried, group_size, .. } = *queued;
    let volume = world.intent.assignments.get(&queued.resource.id).and_then(|a| world.intent.volume_of(a));
    let what = Begin { name: &queued.name, round: &queued.round, at_s, near: queued.on.keys().next() };

    let now = lay_out(world, volume.ok_or("its volume is gone")?, &what).map_err(|(_, why)| why)?;
    Ok(keep(Snapshot { scheduled, temporary, retried, group_size, ..now }))
}

fn fail(snapshots: &[&Snapshot], why: &str) -> Txn {
    snapshots.iter().map(|s| keep(s.in_state(SnapshotState::Failed(why.to_owned())))).collect()
}

/// For a round that its boxes could not complete: queues a second attempt under the same name, or fails with `why`.
///
/// That is a new round, so no LV or report of the first can be taken for its own.
pub fn retry_or_fail(intent: &Intent, round: &Round, why: &str) -> Txn {
    let snapshots = members(intent, round);
    let next = Round::parse(&format!("{:08x}{:.8}", hex::crc(round.as_str()), round.as_str()));
    let Some(next) = next.filter(|_| snapshots.iter().all(|s| can_be_retried(intent, s))) else {
        return fail(&snapshots, why);
    };

    let mut txn = Txn::new();
    for first in snapshots {
        let second = Snapshot { round: next.clone(), retried: true, ..first.in_state(SnapshotState::Taking) };
        txn.extend([remove(first), keep(second)]);
    }
    txn
}

/// A rollback or a live clone refers to its snapshot by the round, and reports the failure itself.
fn can_be_retried(intent: &Intent, snapshot: &Snapshot) -> bool {
    let is_unused = intent.volume_with(&snapshot.of).is_some_and(|of| intent.user_of(of, snapshot).is_none());
    is_unused && !snapshot.retried && !snapshot.temporary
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

    txn.extend(next_rounds(world.intent).into_iter().flat_map(|round| start_if_settled(world, round)));
    txn.extend(rounds.into_iter().flat_map(|(round, snapshots)| conclude(world, round, &snapshots)));
    txn
}

/// What has become of all snapshots of a round. Empty while the boxes are at it.
fn conclude(world: &World<'_>, round: &Round, snapshots: &[&Snapshot]) -> Txn {
    if !snapshots.iter().all(|s| has_its_layout(world.intent, s)) {
        return fail(snapshots, "the volume grew or moved meanwhile");
    }
    let writes = Writes::of(world, round, snapshots);
    if let Some(why) = writes.objection(snapshots) {
        return fail(snapshots, why);
    }

    let ready =
        |s: &&Snapshot| keep(Snapshot { copies: writes.copies(s), ..s.in_state(SnapshotState::Ready) });
    match is_complete(world, round, snapshots) {
        Ok(true) => snapshots.iter().map(ready).collect(),
        Ok(false) => Txn::new(),
        Err(why) => retry_or_fail(world.intent, round, &why),
    }
}

fn has_its_layout(intent: &Intent, snapshot: &Snapshot) -> bool {
    intent.assignments.get(&snapshot.resource.id).is_some_and(|a| {
        a.devices().eq(snapshot.resource.devices.clone())
            && snapshot.holders.iter().all(|on| a.legs.contains_key(on))
    })
}

/// Whether all holders are done, and have their LVs. The error says why they never will be.
fn is_complete(world: &World<'_>, round: &Round, snapshots: &[&Snapshot]) -> Result<bool, String> {
    let (mut seen, mut called_off) = (BTreeSet::new(), None);
    for on in snapshots.iter().flat_map(|s| &s.holders) {
        let report = world.current(on).ok_or_else(|| format!("{on} became unreachable"))?;
        seen.insert(match report.hold(round) {
            Some(Hold::Failed(why)) if !why.is_empty() => return Err(format!("{on}: {why}")),
            Some(Hold::Failed(_)) => called_off.replace(on).and(None),
            Some(Hold::Done(holds)) => Some(holds),
            Some(Hold::Prepared | Hold::Holds(_) | Hold::Taken(..)) | None => None,
        });
    }
    if let Some(on) = called_off {
        return Err(format!("{on} lost its connection to another box"));
    }

    let are_there = snapshots.iter().all(|s| s.on.keys().all(|on| lvs_on(world, s, on).is_some()));
    let are_done = seen.len() == 1 && !seen.contains(&None);
    Ok(are_there && (are_done || mutant::is("take snapshots without waiting")))
}
