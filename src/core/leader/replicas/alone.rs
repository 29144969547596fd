//! An operator's decision to continue with one copy: `only BOX`, or a takeover of the cluster store.

use std::slice;

use holdfast_model::{
    intent::{Assignment, Change, Fencing, Intent, Record, Removal, Txn},
    values::names::{BoxName, PoolName},
};

use super::legs::{add_replicas, take_leg};

fn unlink(removal: Removal) -> Change {
    Change::Put(Record::Removal(removal.unlinked()))
}

/// The assignment with only this box's leg, and the removals of all others. Those are deleted once this copy is usable.
pub fn continue_alone(a: &Assignment, on: &BoxName) -> (Assignment, Txn) {
    let mut alone = a.clone();
    let others = a.legs.keys().filter(|name| *name != on);
    let txn = others.filter_map(|name| take_leg(&mut alone, name)).map(unlink).collect();

    // 8.4: nobody votes about a single copy.
    alone.fencing = Fencing::Off;
    (alone, txn)
}

/// The same for the cluster store. If this box's copy was being removed, it stays.
pub fn lead_alone(intent: &Intent, meta: &Assignment, on: &BoxName) -> (Assignment, Txn) {
    let Some((key, removal)) = leaving_copy(intent, meta, on) else {
        return drop_all_others(intent, meta, on);
    };

    let (alone, mut txn) = drop_all_others(intent, &meta.with_copy_of(removal), on);
    txn.push(Change::Delete(key.clone()));
    (alone, txn)
}

/// [`lead_alone`] for a box that has no complete copy. It gets a new, empty one in `pool`, with at least this `life`.
pub fn recreate_alone(
    intent: &Intent,
    a: &Assignment,
    on: &BoxName,
    pool: &PoolName,
    life: u32,
) -> (Assignment, Txn) {
    let (mut alone, mut txn) = drop_all_others(intent, a, on);
    if a.born && a.replicas().any(|name| name == on) {
        txn.extend(take_leg(&mut alone, on).map(unlink));
    }

    add_replicas(intent, &mut alone, slice::from_ref(on), pool);
    alone.legs.values_mut().for_each(|leg| leg.life = leg.life.max(life));
    (alone.born, alone.seed) = (false, Some(on.clone()));
    (alone, txn)
}

/// [`continue_alone`], also without the copies that were already being removed. They would never be compared with this one.
fn drop_all_others(intent: &Intent, a: &Assignment, on: &BoxName) -> (Assignment, Txn) {
    let (alone, mut txn) = continue_alone(a, on);
    let removals = intent.removals_of(&a.id).map(|(_, removal)| removal);
    txn.extend(removals.filter(|it| &it.on != on && it.is_linked()).cloned().map(unlink));
    (alone, txn)
}

/// The removal of this box's copy, with its key, while the others still have a link to it.
pub fn leaving_copy<'a>(
    intent: &'a Intent,
    a: &'a Assignment,
    on: &BoxName,
) -> Option<(&'a String, &'a Removal)> {
    let mut removals = intent.removals_of(&a.id).filter(|_| !a.replicas().any(|name| name == on));
    removals.find(|(_, removal)| &removal.on == on && removal.is_linked())
}
