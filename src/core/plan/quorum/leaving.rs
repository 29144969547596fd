//! While a leg is being removed, the kernels disagree on who votes. These rules order the change.

use super::{evicted::holds_quorum, leaderless::stands_alone};
use crate::core::{
    model::{
        drbd::{DiskState, Resource, Role},
        intent::Removal,
    },
    plan::{
        bring_up::needs_adjust,
        here::{Own, can_attach, has_good_elsewhere, is_stale, is_up_there, removals_elsewhere},
        lvs::{by_old_file, down},
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

/// It may be Primary there. And two copies keep their quorum until a tie-breaker that leaves can come again.
pub(in crate::core::plan) fn keep_links(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    if !needs_adjust(own) || stands_alone(here, a) {
        return None;
    }
    let has_quorum = own.file.is_some_and(|file| file.majority && file.has_disk(leg.node_id));
    let is_pair = a.legs.len() == 2 && !a.is_meta() && drbd.is_9() && has_quorum;
    let comes_again = |removal: &Removal| is_pair && removal.leg.pool.is_none();
    let mut removals = removals_elsewhere(here, a);
    if own.resource.is_none() {
        let is_made = own.lvs.as_ref().is_ok_and(|lvs| lvs.make.is_empty());
        return (is_made && removals.any(comes_again)).then(|| Next::Do(by_old_file(own)));
    }
    // A copy without its quorum may be old, and could be opened once it needs none.
    let may_be_old = own.resource.is_some_and(Resource::lacks_quorum);
    let is_awaited = |removal: &Removal| {
        is_up_there(here, removal) && !holds_quorum(here, a, removal)
            || comes_again(removal) && (may_be_old || here.world.current(&removal.on).is_some())
    };
    let up = removals.find(|removal| !removal.is_linked() && is_awaited(removal))?;
    // DRBD keeps that one up for as long as this copy is filled from it.
    let is_filled = |r: &Resource| r.disk() == Some(DiskState::Inconsistent) && r.role == Role::Secondary;
    let is_idle = Replica::new(&here.world, a, &up.on, &up.leg).is_idle();
    if is_idle && up.leg.pool.is_some() && own.resource.is_some_and(is_filled) && has_good_elsewhere(here, a)
    {
        return None;
    }
    // DRBD keeps that one up for a Primary without a disk: this copy is attached first, by the file as it is.
    let is_primary = own.resource.is_some_and(|r| r.role == Role::Primary);
    let attaches = is_primary && is_stale(own) && can_attach(own);
    Some(if attaches { Next::Do(by_old_file(own)) } else { Next::Wait(WaitsFor::Down(up.on.clone())) })
}

/// The box is to vote only, and its kernel has the copy that was given up. That is compared with no other, so
/// `adjust` would never let go of it.
pub(in crate::core::plan) fn drop_given_up_copy(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let is_idle = |r: &Resource| r.role == Role::Secondary && r.disk() == Some(DiskState::UpToDate);
    let mut removals = here.world.intent.removals_of(&a.id);
    let due = leg.pool.is_none()
        && !is_stale(own)
        && own.resource.is_some_and(is_idle)
        && removals.any(|(_, removal)| &removal.on == here.me && !removal.is_linked())
        && has_good_elsewhere(here, a);
    due.then(|| down(own))
}
