//! DRBD 9: a copy that may be stale does not use the vote of a box that has lost its disk.

use super::missed_writes::{awaited, stay_detached};
use crate::core::{
    model::{
        drbd::{DiskState, Peer},
        step::Step,
    },
    plan::{
        bring_up::{bring_up, demote, needs_adjust},
        growth::grow_to_meet,
        here::{Own, is_detached, is_stale},
        running::{differs, role},
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

/// DRBD 9: the disk here is back, no good copy is linked, and another box has lost its disk, too, with no
/// daemon to say which went last. Attached, the copy here could be written at once.
pub(in crate::core::plan) fn wait_for_unheard(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, drbd, .. } = *own;
    let (resource, _) =
        own.own_running().filter(|_| drbd.is_9() && a.born && !a.is_meta() && is_detached(own))?;
    let has_lost =
        |copy: &Replica<'_>| resource.peers.get(&copy.leg.node_id).is_some_and(Peer::has_lost_disk);
    let lost = Replica::copies(&here.world, a).find(|copy| !copy.is_heard() && has_lost(copy))?;
    (!resource.peers.values().any(Peer::has_good_copy)).then(|| Next::Wait(WaitsFor::Newest(lost.on.clone())))
}

/// See `untrusted_votes`. `adjust` gives the quorum back, so it is put off unless more is to be done.
pub(in crate::core::plan) fn refuse_vote(own: &Own<'_>) -> Option<Next> {
    let voter = own.here.stale.votes.voter(&own.here.world, own.here.me, &own.a.resource)?;
    let (resource, device) = own.own_running()?;
    if resource.has_quorum_alone() && resource.peers.values().any(Peer::has_lost_disk) {
        return Some(Next::Do(vec![Step::DropQuorum { resource: own.name() }]));
    }
    let is_whole = matches!(device.disk, DiskState::UpToDate | DiskState::Consistent);
    let is_as_wanted = is_whole && !is_stale(own) && !differs(own);
    is_as_wanted.then(|| Next::Wait(WaitsFor::Newest(voter.clone())))
}

/// DRBD 9: `adjust` opens all links, and this copy would be a majority with one that is as old. Where it is
/// needed to reach a copy that went on, the others are closed again at once.
pub(in crate::core::plan) fn meet_newer(own: &Own<'_>) -> Option<Next> {
    let is_sure = Replica::new(&own.here.world, own.a, own.here.me, own.leg).waits_to_see().is_none();
    let Some(awaited) = awaited(own).filter(|_| is_sure) else {
        return stay_detached(own, own.leg).map(|wait| demote(own).unwrap_or(wait));
    };
    if awaited.is_linked {
        // An old copy that is up meets that one within a moment, unless the link to it only seems to stand.
        let old = awaited.shut_out.filter(|_| is_detached(own))?;
        let role = role(own).filter(|next| own.here.current && matches!(next, Next::Do(_)));
        let why = if awaited.is_heard { WaitsFor::InStep(old) } else { WaitsFor::MissedWrites(awaited.on) };
        return Some(role.unwrap_or(Next::Wait(why)));
    }
    let close = awaited.old.iter().map(|id| Step::Link { resource: own.name(), node_id: *id, on: false });
    let due = awaited.is_up && (needs_adjust(own) || differs(own));
    Some(match due.then(|| bring_up(own)).flatten() {
        Some(Next::Do(steps)) => Next::Do(steps.into_iter().chain(close).collect()),
        Some(Next::Wait(_)) | None => demote(own)
            .or_else(|| grow_to_meet(own))
            .unwrap_or(Next::Wait(WaitsFor::MissedWrites(awaited.on))),
    })
}
