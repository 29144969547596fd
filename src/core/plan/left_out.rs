//! DRBD 9: a box that was removed or given up while it was away may come back with its old .res file. It has a vote
//! with each copy whose kernel has not dropped it yet.
//!
//! Old and new majorities have a copy in common only as long as no other vote is added.

use super::{
    here::Own,
    waits::{Next, WaitsFor},
};
use crate::core::{
    model::{drbd::Peer, names::BoxName},
    world::replica::Replica,
};

/// A new tie-breaker would keep the quorum of one copy, and the box that was left out that of the other. Those who
/// are not heard count by their last words.
pub(super) fn vote_last(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    if !drbd.is_9() || leg.pool.is_some() || own.file.is_some() || a.gone.is_empty() {
        return None;
    }
    let (world, all) = (&here.world, here.world.intent.with_leaving(a));
    let is_down = |on: BoxName| {
        let resources = world.current(&on).and_then(|report| report.drbd.known());
        resources.is_some_and(|resources| !resources.contains_key(&a.resource))
    };
    let may_vote = |(id, peer): (&u8, &Peer)| {
        let on = peer.name.as_deref().and_then(|name| BoxName::new(name).ok());
        !all.legs.values().any(|leg| leg.node_id == *id) && !on.is_some_and(is_down)
    };
    let may_count = |copy: &Replica<'_>| {
        let resources = world.reports.get(copy.on).and_then(|report| report.drbd.known());
        resources.is_none_or(|all| all.get(&a.resource).is_some_and(|it| it.peers.iter().any(may_vote)))
    };
    Replica::copies(world, a).find(may_count).map(|copy| Next::Wait(WaitsFor::Told(copy.on.clone())))
}
