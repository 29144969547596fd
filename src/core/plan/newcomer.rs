//! DRBD 9: a copy that was away makes no majority with a [new one](crate::core::model::intent::Leg::joins).
//!
//! Another old copy may not know of the new one, and may have gone on with the tie-breaker, or after that alone.
//! So a copy without any link and without a quorum keeps only the links to old copies open, until it meets one.
//! Not even those to clients: these count the copies that they reach.

use super::{
    here::Own,
    waits::{Next, WaitsFor},
};
use crate::core::{
    model::{
        drbd::{Peer, Resource},
        intent::Leg,
        names::BoxName,
        step::Step,
    },
    world::replica::Replica,
};

/// The box of an old copy that this one has to meet first. A client may connect before its link is closed: then the
/// closed link to the new copy is all that tells.
fn old_to_meet<'a>(own: &Own<'a>) -> Option<&'a BoxName> {
    let Own { here, a, leg, .. } = *own;
    let new = a.legs.values().find(|new| new.joins && !leg.joins && leg.pool.is_some())?;
    let old = || Replica::copies(&here.world, a).filter(|copy| copy.on != here.me && !copy.leg.joins);
    let was_away = |resource: &Resource| {
        let link = |leg: &Leg| resource.peers.get(&leg.node_id);
        let is_closed = link(new).is_some_and(|peer| peer.is_to_be_switched(true));
        resource.device().is_some_and(|device| device.quorum == Some(false))
            && (is_closed || !resource.peers.values().any(Peer::is_connected))
            && !old().any(|copy| link(copy.leg).is_some_and(Peer::is_connected))
    };
    old().next().filter(|_| own.resource.is_none_or(was_away)).map(|copy| copy.on)
}

/// The node ids of the links that are closed until then, the new copy's first.
pub(super) fn closed(own: &Own<'_>) -> Vec<u8> {
    let legs = || own.a.legs.values();
    let others = legs().filter(|leg| leg.joins).chain(legs().filter(|leg| leg.pool.is_none()));
    old_to_meet(own).map_or_else(Vec::new, |_| others.map(|leg| leg.node_id).collect())
}

/// What closes them. `adjust` opens all links, so this follows it.
pub(super) fn close(own: &Own<'_>, ids: impl IntoIterator<Item = u8>) -> Vec<Step> {
    ids.into_iter().map(|node_id| Step::Link { resource: own.name(), node_id, on: false }).collect()
}

/// Some of them are open.
pub(super) fn refuse_new_vote(own: &Own<'_>) -> Option<Next> {
    let (resource, _) = own.own_running()?;
    let is_open = |id: &u8| resource.peers.get(id).is_some_and(|peer| peer.is_to_be_switched(false));
    let steps = close(own, closed(own).into_iter().filter(is_open));
    (!steps.is_empty()).then_some(Next::Do(steps))
}

/// All are closed.
pub(super) fn waits(own: &Own<'_>) -> Option<Next> {
    old_to_meet(own).map(|on| Next::Wait(WaitsFor::InStep(on.clone())))
}
