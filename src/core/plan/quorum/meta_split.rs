//! Resolves a split brain of the cluster store in favour of the leader's copy.

use holdfast_model::step::{LvRef, Only, Step};

use crate::plan::{
    here::{Own, split_from_leader},
    lvs::lv_of,
    waits::Next,
};

/// Deletes this box's copy of the cluster store once DRBD reports a split brain between it and the leader's UpToDate
/// copy. A new one is then synced. The box has offered its records to the leader from its local store, and those
/// that were refused are in its exports.
///
/// Prevents: a leader dies with an unacknowledged commit, and another is elected. The two copies never connect again, so
/// the store stays without redundancy.
pub(in crate::plan) fn recreate(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let node_id = split_from_leader(here, a, own.resource?)?;
    let (pool, lv) = lv_of(here, a, leg, 0)?;

    // The step fails if the two have connected by then.
    let down = Step::Down { resource: own.name(), minor: a.minor, only: Only::ApartFrom(node_id) };
    Some(Next::Do(vec![down, Step::RemoveLv { lv: LvRef::of(pool, lv) }]))
}
