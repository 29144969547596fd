//! DRBD 9: a copy that may be stale does not use the vote of a box that has lost its disk, or of another stale copy.

use holdfast_model::{
    drbd::{DiskState, Peer},
    step::Step,
};

use super::missed_writes::{Awaited, awaited, stay_detached};
use crate::{
    plan::{
        bring_up::{bring_up, demote, needs_adjust},
        growth::grow_to_meet,
        here::{Own, is_detached, needs_new_file},
        running::{differs, role},
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

/// A returned disk stays detached while no peer is UpToDate, and a connected peer has lost its disk too, but has no daemon
/// to say which failed last.
///
/// Prevents: A loses its disk. B is written, and loses its disk and its daemon. A attaches, and DRBD calls it UpToDate
/// beside the diskless B, whose vote gives it quorum on stale data.
pub(in crate::plan) fn wait_for_unheard(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, drbd, .. } = *own;
    let (resource, _) = own.own_running().filter(|(it, _)| is_detached(own) && !it.has_up_to_date_peer())?;
    if !drbd.is_9() || !a.born || a.is_meta() {
        return None;
    }

    let has_lost_disk =
        |copy: &Replica<'_>| resource.peers.get(&copy.leg.node_id).is_some_and(Peer::has_lost_disk);
    let lost = Replica::copies(&here.world, a).find(|copy| !copy.is_heard() && has_lost_disk(copy))?;
    Some(Next::Wait(WaitsFor::Newest(lost.on.clone())))
}

/// An unused copy drops a quorum that it has only through an [untrusted vote](crate::stale::untrusted_votes). Closing
/// the link would not do, since a quorum survives an orderly disconnect. `adjust` would restore the quorum, so it waits
/// unless it has other work.
///
/// Prevents: A is down, and B loses its disk and its daemon. C writes with B's vote, and fails. A returns, and B's kernel
/// gives it a majority on stale data.
pub(in crate::plan) fn refuse_vote(own: &Own<'_>) -> Option<Next> {
    let voter = own.here.stale.votes.voter(&own.here.world, own.here.me, &own.a.resource)?;
    let (resource, device) = own.own_running()?;
    if resource.has_quorum_alone() && resource.peers.values().any(Peer::has_lost_disk) {
        return Some(Next::Do(vec![Step::DropQuorum { resource: own.name() }]));
    }

    let is_complete = matches!(device.disk, DiskState::UpToDate | DiskState::Consistent);
    let is_configured = is_complete && !needs_new_file(own) && !differs(own);
    is_configured.then(|| Next::Wait(WaitsFor::Newest(voter.clone())))
}

/// A copy whose disk has returned stays detached, and is demoted, until current data [is available](Awaited::is_available). It
/// is then attached with its links to possibly stale copies closed. If there are none of those, [`stay_detached`] decides.
///
/// Prevents: A is down, and B loses its disk. C writes, and fails. A and B's disk return, both UpToDate by their metadata.
/// They form a stale majority, and may overwrite C.
pub(in crate::plan) fn meet_newer(own: &Own<'_>) -> Option<Next> {
    let knows_newer_copies = own.replica().awaited_unknown_copy().is_none();
    match awaited(own).filter(|_| knows_newer_copies) {
        None => stay_detached(own, own.leg).map(|wait| demote(own).unwrap_or(wait)),
        Some(awaited) if awaited.is_connected => confirm_link(own, awaited),
        Some(awaited) => Some(connect_newer(own, awaited)),
    }
}

/// The link to a newer copy may only seem to be up. If it is, a running stale copy meets that copy within a moment, so
/// the attach waits for that.
fn confirm_link(own: &Own<'_>, awaited: Awaited) -> Option<Next> {
    let stale = awaited.shut_out.filter(|_| is_detached(own))?;
    let role = role(own).filter(|next| own.here.current && matches!(next, Next::Do(_)));
    let why = if awaited.is_heard { WaitsFor::InStep(stale) } else { WaitsFor::MissedWrites(awaited.newer) };
    Some(role.unwrap_or(Next::Wait(why)))
}

/// `adjust` opens all links, so those to stale copies are closed again in the same job.
fn connect_newer(own: &Own<'_>, awaited: Awaited) -> Next {
    let is_due = awaited.is_available && (needs_adjust(own) || differs(own));
    if is_due && let Some(Next::Do(steps)) = bring_up(own) {
        let close = awaited.stale.iter().map(|id| own.close_link(*id));
        return Next::Do(steps.into_iter().chain(close).collect());
    }
    demote(own).or_else(|| grow_to_meet(own)).unwrap_or(Next::Wait(WaitsFor::MissedWrites(awaited.newer)))
}
