//! Resyncs that overwrite what a verification has found: they are recorded, and so is their [evidence].

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{Assignment, Change, Check, Record, Round, Snapshot, SnapshotState, Txn},
    report::Overwrite,
    storage::{evidence, fallback::has_room},
    values::{
        date::stamp,
        names::{BoxName, SnapshotName, VolumeId},
    },
};

use super::{last_copy::taken_by_handler, verify};
use crate::world::{World, snapshots::vg_of};

/// An evidence snapshot: its box, its volume's first id, and its round.
pub type Found = (BoxName, VolumeId, Round);

/// Records one resync that a box reports. That ends a verification, except on a guest's disk.
pub(super) fn note(world: &World<'_>) -> Txn {
    let told =
        world.alive.iter().filter_map(|on| world.reports.get(on)).flat_map(|report| &report.overwrites);
    let mut news =
        told.filter_map(|(id, it)| Some((world.intent.assignments.get(id).filter(|a| it.is_news(a))?, it)));
    Txn::from_iter(news.find_map(|(a, it)| noted(world, a, it)).map(|a| Change::Put(Record::Assignment(a))))
}

fn noted(world: &World<'_>, a: &Assignment, overwrite: &Overwrite) -> Option<Assignment> {
    let mut check: Check = match (a.pass, a.check.clone()) {
        (Some(pass), _) => verify::result_so_far(world, a, pass, overwrite.differs_kib),
        (None, Some(check)) if check.differs() => check,
        (None, check) => verify::with_result(world, a, check?, overwrite.differs_kib),
    };
    check.overwritten.extend(overwrite.on.iter().cloned());
    Some(Assignment { check: Some(check), ..a.clone() })
}

/// The evidence on reachable boxes that has no record.
pub fn unrecorded(world: &World<'_>) -> BTreeSet<Found> {
    let mut found = BTreeSet::new();
    for (on, report) in world.alive.iter().filter_map(|on| Some((on, world.reports.get(on)?))) {
        let vgs = report.vgs.known().into_iter().flat_map(|vgs| vgs.values()).filter(|vg| has_room(vg, 0));
        let named = vgs.flat_map(|vg| vg.snapshots.keys()).filter_map(|name| evidence::named(name));
        let new = named.filter(|(of, round)| !world.intent.snapshots.contains_key(&Snapshot::key(of, round)));
        found.extend(new.map(|(of, round)| (on.clone(), of, round)));
    }
    found
}

/// Makes it an ordinary snapshot, which the operator can read and remove. `now_s`: seconds since 1970, for its name.
pub fn record(world: &World<'_>, (on, of, round): &Found, now_s: u64) -> Option<Change> {
    let volume = world.intent.volume_with(of)?;
    let name = SnapshotName::new(format!("overwritten-{}", stamp(now_s))).ok()?;
    let snapshot = taken_by_handler(world, volume, on, round.clone(), name, now_s)?;
    Some(Change::Put(Record::Snapshot(snapshot)))
}

/// Removes the oldest evidence whose pool needs the room.
pub fn yielding(world: &World<'_>) -> Option<Change> {
    let is_spare = |s: &&Snapshot| {
        let is_unused =
            || world.intent.volume_with(&s.of).is_none_or(|it| world.intent.user_of(it, s).is_none());
        let is_crowded = || s.on.keys().filter_map(|on| vg_of(world, s, on)).any(|vg| !has_room(vg, 0));
        evidence::is_round(&s.round) && s.state == SnapshotState::Ready && is_crowded() && is_unused()
    };
    let oldest = world.intent.snapshots.values().filter(is_spare).min_by_key(|s| s.at_s)?;
    Some(Change::Put(Record::Snapshot(oldest.in_state(SnapshotState::Removed))))
}
