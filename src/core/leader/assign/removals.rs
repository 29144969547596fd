//! When a [`Removal`] is unlinked or deleted, and when one is created for an LV that was found.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{Assignment, Change, Leg, Record, Removal, Txn},
    rule::{self, Named},
    values::names::{BoxName, VolumeId},
};

use crate::{
    leader::replicas::removal,
    world::{World, replica::Replica},
};

/// Of a removal and its key.
type Rule = fn(&World<'_>, &str, &Removal) -> Option<Change>;

/// Each applies to every removal.
#[rustfmt::skip]
const RULES: &[Named<Rule>] = &[
    (end_finished,    "a removal ends when its box has nothing left"),
    (unlink_evicted,  "a removed copy on an evicted box is unlinked"),
    (end_for_removed, "a removal ends when its box is no member"),
];

/// The changes that are due to existing removals.
pub(super) fn review(world: &World<'_>) -> Txn {
    let apply = |rule: Rule| world.intent.removals.iter().filter_map(move |(key, it)| rule(world, key, it));
    rule::all(RULES).flat_map(apply).collect()
}

fn unlink(removal: &Removal) -> Option<Change> {
    removal.is_linked().then(|| Change::Put(Record::Removal(removal.clone().unlinked())))
}

/// The box reports that it has carried out the removal: the record is deleted. If the LV is a reserve, or may return with a
/// missing disk, the record is only unlinked. It also stays while another removal is about to give this volume an LV.
///
/// Prevents: the others keep a link to a leg that is gone, which blocks all further changes. Or a disk returns with an LV that
/// nobody deletes.
fn end_finished(world: &World<'_>, key: &str, removal: &Removal) -> Option<Change> {
    let report = world.current(&removal.on).filter(|report| report.left.contains(key))?;
    if world.intent.removal_into(&removal.id).is_some() {
        return None;
    }

    let a = world.intent.assignments.get(&removal.id).filter(|_| !removal.keep);
    let has_lv = a.is_some_and(|a| Replica::new(world, a, &removal.on, &removal.leg).lv().is_some());
    let is_gone = !has_lv && !world.may_return(&removal.on, report, removal);
    if is_gone { Some(Change::Delete(key.to_owned())) } else { unlink(removal) }
}

/// A copy that is being removed from an evicted box is unlinked, once the others are known to do without it.
///
/// Prevents: a box dies while its copy is being removed. The others keep counting its vote, and the volume never changes again.
fn unlink_evicted(world: &World<'_>, _: &str, removal: &Removal) -> Option<Change> {
    let is_evicted = removal.is_linked() && world.is_evicted(&removal.on);
    let a = world.intent.assignments.get(&removal.id).filter(|_| is_evicted)?;
    Replica::new(world, a, &removal.on, &removal.leg).is_done_without().then(|| unlink(removal))?
}

/// A removal for a box that is no member is deleted.
///
/// Prevents: a leader adopts a newer state in which that box was removed. Nobody carries out the removal, so it blocks its
/// volume's name and numbers for good.
fn end_for_removed(world: &World<'_>, key: &str, removal: &Removal) -> Option<Change> {
    (!world.intent.members.contains_key(&removal.on)).then(|| Change::Delete(key.to_owned()))
}

/// An LV of an earlier life of a box's leg gets an unlinked removal, if it has none. So does any unassigned LV of the
/// cluster store.
///
/// Prevents: a box is removed while it is away, and joins again with its disks. Or a takeover creates a copy of the store, and
/// fails. The LV keeps its space and its name, and blocks a new copy.
pub(super) fn for_leftovers(world: &World<'_>, touched: &BTreeSet<VolumeId>) -> Txn {
    let touched = touched.iter().filter_map(|id| world.intent.assignments.get(id));
    let mut txn = Txn::new();
    for a in touched.filter(|a| a.lives > 0 || a.is_meta()) {
        let found = world.intent.members.keys().flat_map(|on| leftovers(world, a, on)).map(Record::Removal);
        let new = found.filter(|record| !world.intent.removals.contains_key(&record.key()));
        txn.extend(new.filter(|_| rule::is_on("an LV of an earlier leg is removed")).map(Change::Put));
    }
    txn
}

fn leftovers(world: &World<'_>, a: &Assignment, on: &BoxName) -> Vec<Removal> {
    let vgs = world.current(on).and_then(|report| report.vgs.known());
    let lvs =
        vgs.into_iter().flatten().flat_map(|(pool, vg)| vg.lvs.of(&a.id).map(move |lv| (pool, lv.life)));
    let is_leftover =
        |life| (life <= a.lives || a.is_meta()) && a.legs.get(on).is_none_or(|leg| leg.life != life);

    let had_node_id = a.left_out().find(|(name, _)| *name == on).map(|(_, id)| id);
    lvs.filter(|(_, life)| is_leftover(*life))
        .map(|(pool, life)| Leg::new(Removal::NO_NODE_ID, Some(pool.clone()), life))
        .map(|leg| Removal { had_node_id, ..removal(a, on, leg) })
        .collect()
}
