//! Resolves a split brain of the meta resource in favour of the leader's copy.

use crate::core::{
    model::step::{LvRef, Only, Step},
    plan::{
        here::{Own, split_from_leader},
        lvs::lv_of,
        waits::Next,
    },
};

/// DRBD found that this copy of the cluster's own state and the leader's went apart: it is made anew. What
/// was in it this box has shown to the leader, out of its own store; what that did not take is in the exports
/// beside it.
pub(in crate::core::plan) fn recreate(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let link = split_from_leader(here, a, own.resource?)?;
    let (pool, lv) = lv_of(here, a, leg, 0)?;
    // Not if it has reached the leader by then.
    let down = Step::Down { resource: own.name(), minor: a.minor, only: Only::ApartFrom(link) };
    Some(Next::Do(vec![down, Step::RemoveLv { lv: LvRef::of(pool, lv) }]))
}
