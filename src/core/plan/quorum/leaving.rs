//! While a leg is being removed, the kernels disagree on who votes. These rules order the change.

use holdfast_model::{
    drbd::{DiskState, Resource, Role},
    intent::Removal,
};

use super::{evicted::holds_quorum, leaderless::stands_alone};
use crate::{
    plan::{
        bring_up::needs_adjust,
        here::{Own, can_attach, has_good_elsewhere, is_up_there, needs_new_file, removals_elsewhere},
        lvs::{by_old_file, down},
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

/// A leg keeps its old file, with its links and quorum, while a reachable box reports that an unlinked or diskless removed leg
/// is still up. Two copies also keep it while their removed tie-breaker's box is reachable, or they lack quorum. Exempt are
/// a copy that [syncs from that leg](is_sync_source), and a removed copy that [holds the quorum](holds_quorum).
///
/// Prevents: the removed leg is still Primary when the others drop it, and both sides are written. Or two copies run
/// without quorum between two tie-breakers, and a stale one is opened.
pub(in crate::plan) fn keep_links(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    if !needs_adjust(own) || stands_alone(here, a) {
        return None;
    }

    let mut removals = removals_elsewhere(here, a);
    let Some(resource) = own.resource else {
        let is_due = own.has_all_lvs() && removals.any(|removal| is_pairs_tie_breaker(own, removal));
        return is_due.then(|| Next::Do(by_old_file(own)));
    };
    let removal = removals.find(|removal| !removal.is_linked() && is_awaited(own, resource, removal))?;
    if is_sync_source(own, resource, removal) {
        return None;
    }

    // DRBD keeps the removed leg up for a diskless Primary, so this copy is attached first.
    let must_attach = resource.role == Role::Primary && needs_new_file(own) && can_attach(own);
    Some(if must_attach {
        Next::Do(by_old_file(own))
    } else {
        Next::Wait(WaitsFor::Down(removal.on.clone()))
    })
}

/// The removed leg was diskless, and leaves two copies of which this one still has quorum enabled.
fn is_pairs_tie_breaker(own: &Own<'_>, removal: &Removal) -> bool {
    let has_quorum = own.file.is_some_and(|file| file.majority && file.has_disk(own.leg.node_id));
    let is_pair = own.a.legs.len() == 2 && !own.a.is_meta() && own.drbd.is_9();
    is_pair && has_quorum && removal.leg.pool.is_none()
}

fn is_awaited(own: &Own<'_>, resource: &Resource, removal: &Removal) -> bool {
    let Own { here, a, .. } = *own;
    // A copy without quorum may be stale, and could be opened once it needs none.
    let needs_tie_breaker = resource.lacks_quorum() || here.world.current(&removal.on).is_some();
    is_up_there(here, removal) && !holds_quorum(here, a, removal)
        || is_pairs_tie_breaker(own, removal) && needs_tie_breaker
}

/// The removed copy is unused, but DRBD keeps it up while this one syncs from it. Another copy can be the source.
fn is_sync_source(own: &Own<'_>, resource: &Resource, removal: &Removal) -> bool {
    let Own { here, a, .. } = *own;
    let is_target = resource.disk() == Some(DiskState::Inconsistent) && resource.role == Role::Secondary;
    let is_idle = Replica::new(&here.world, a, &removal.on, &removal.leg).is_idle();
    is_target && is_idle && removal.leg.pool.is_some() && has_good_elsewhere(here, a)
}

/// A box that is now diskless, but whose kernel still has its evicted copy attached and unused, takes the resource down
/// once another copy is usable.
///
/// Prevents: an evicted box returns, attaches its copy, and is made a tie-breaker. DRBD compares that copy with no other,
/// so `adjust` never detaches it, and it stays UpToDate with stale data.
pub(in crate::plan) fn drop_evicted_copy(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let resource = own.resource.filter(|_| leg.pool.is_none() && !needs_new_file(own))?;
    let has_idle_copy = resource.role == Role::Secondary && resource.disk() == Some(DiskState::UpToDate);
    let was_evicted =
        here.world.intent.removals_of(&a.id).any(|(_, it)| &it.on == here.me && !it.is_linked());

    (has_idle_copy && was_evicted && has_good_elsewhere(here, a)).then(|| down(own))
}
