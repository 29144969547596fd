//! Rules that revise an earlier decision after a failure. They come before those in `changes`.

use holdfast_model::{
    drbd::DiskState,
    intent::{Assignment, Change, Leg, Record, Removal},
    rule::{self, Named},
};

use super::{
    legs::{add_replicas, take_leg},
    places::find_places,
};
use crate::{
    leader::place::Wanted,
    world::{World, links::newest_is_lost, replica::Replica},
};

type Rule = fn(&World<'_>, &mut Assignment, &Wanted<'_>) -> Option<Change>;

/// The first that applies wins.
#[rustfmt::skip]
const RULES: &[Named<Rule>] = &[
    (end_reserve, "a reserve ends if no new copy is coming"),
    (take_back,   "a released copy is taken back if the others fail"),
];

/// For a resource with data.
pub(super) fn next(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) -> Option<Change> {
    rule::all(RULES).find_map(|rule| rule(world, a, wanted))
}

/// A volume has no data yet, and the pools of all its copies are gone for good: another box replaces one of them.
///
/// Prevents: disks die just as a volume is placed on them, and it is never created.
pub(super) fn begin_elsewhere(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) -> Option<Removal> {
    let is_due = !a.is_meta() && Replica::copies(world, a).all(|copy| copy.has_lost_pool());
    if !is_due || !rule::is_on("a new volume leaves pools that are gone") {
        return None;
    }

    let (mut rest, from) = (a.clone(), a.replicas().next()?.clone());
    let removal = take_leg(&mut rest, &from)?.unlinked();
    let to = find_places(world, &rest, wanted, 1).0.pop().filter(|to| *to != from)?;

    *a = rest;
    add_replicas(world.intent, a, &[to], wanted.pool);
    Some(removal)
}

/// A reachable box stops keeping an unlinked LV as the [reserve](Removal::reserve) of a single copy, if no second copy is
/// wanted any more, or no other box has room for one.
///
/// Prevents: the reserve waits for a new copy, which only its own box could take once the reserve is gone. The volume stays at
/// one copy.
fn end_reserve(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) -> Option<Change> {
    let mut removals = world.intent.removals_of(&a.id).map(|(_, removal)| removal);
    let reserve =
        removals.find(|it| it.is_reserve_of(a) && !it.is_linked() && world.alive.contains(&it.on))?;

    let is_copy_coming =
        a.preload.is_some() || wanted.replicas > 1 && !find_places(world, a, wanted, 1).0.is_empty();
    (!is_copy_coming).then(|| Change::Put(Record::Removal(Removal { reserve: false, ..reserve.clone() })))
}

/// Cancels the removal of a released copy whose box still has its LV and its node id, if [the volume needs it](is_needed).
///
/// Prevents: a copy is released, and the remaining ones fail before they have all its data. It waits forever to become
/// redundant, and the volume has no usable copy.
fn take_back(world: &World<'_>, a: &mut Assignment, _: &Wanted<'_>) -> Option<Change> {
    let mut removals = world.intent.removals_of(&a.id);
    let (key, removal) = removals.find(|(_, it)| can_reattach(world, a, it) && is_needed(world, a, it))?;

    let leg = a.legs.get_mut(&removal.on)?;
    *leg = Leg { node_id: leg.node_id, ..removal.leg.clone() };
    Some(Change::Delete(key.clone()))
}

/// The box has the copy's data, and is still a diskless leg with the node id in that copy's metadata.
fn can_reattach(world: &World<'_>, a: &Assignment, removal: &Removal) -> bool {
    let lv = removal.leg.pool.as_ref().zip(world.current(&removal.on));
    let lv = lv.and_then(|(pool, report)| report.lv(pool, &a.id, removal.leg.life));
    let is_same_node = |leg: &Leg| removal.node_id_of_copy().map_or(leg.had_copy, |id| id == leg.node_id);
    lv.is_some_and(|lv| !lv.fresh)
        && a.legs.get(&removal.on).is_some_and(|leg| leg.pool.is_none() && is_same_node(leg))
}

/// A copy that is still attached is needed as soon as another is not UpToDate. One that was detached is needed only if all
/// others are known to be worse: DRBD 9 starts no data generation for a connected diskless peer, so it could take that copy
/// for equal or newer, and overwrite a current one.
fn is_needed(world: &World<'_>, a: &Assignment, removal: &Removal) -> bool {
    match Replica::of(world, a, &removal.on).and_then(|leg| leg.disk()) {
        Some(DiskState::UpToDate) => !Replica::copies(world, a).all(|copy| copy.is_up_to_date()),
        Some(DiskState::Diskless) => {
            Replica::copies(world, a).all(|copy| is_worse(&copy, &removal.leg))
                && newest_is_lost(world, a).is_none()
        }
        Some(_) | None => false,
    }
}

/// The copy is known to be empty, or its own box has recorded that `than` was written without it.
fn is_worse(copy: &Replica<'_>, than: &Leg) -> bool {
    let is_older =
        copy.missed_writes().is_some_and(|it| !it.unwitnessed && it.copies.contains(&than.node_id));
    (is_older || !copy.has_unknown_data()) && !copy.has_data() && !copy.can_be_used()
}
