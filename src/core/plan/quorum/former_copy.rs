//! DRBD 9: a box that has [given its copy up](crate::core::model::intent::Leg::had_copy) has a full vote with each
//! copy that has not learnt of that. It could give it to two copies in turn.
//!
//! `withhold_vote` prevents that only if the box's daemon sees a copy go.

use crate::core::{
    model::{drbd::Peer, step::Step},
    plan::{
        here::{Own, has_good_elsewhere, is_detached, is_stale},
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

/// Several copies stay, so one of them can miss writes. The cluster's own state counts good copies only.
fn can_part(own: &Own<'_>) -> bool {
    own.drbd.is_9() && !own.a.is_meta() && own.a.replicas().count() > 1
}

/// After a boot this box does not know which copy went on with its vote. So it stays down until one has a quorum
/// without it, and links only to those that have.
pub(in crate::core::plan) fn come_up_last(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    if !leg.had_copy || own.resource.is_some() || !can_part(own) {
        return None;
    }
    let mut unsure = Replica::copies(&here.world, a).filter(|copy| !copy.has_quorum());
    if !has_good_elsewhere(here, a) {
        let may_be_good = |copy: &Replica<'_>| {
            copy.is_up_to_date() || copy.disk().is_none() && !copy.has_no_lv() && !copy.misses_disk()
        };
        return unsure.any(|copy| may_be_good(&copy)).then_some(Next::Wait(WaitsFor::GoodCopy));
    }
    let write = is_stale(own).then(|| Step::WriteConf { resource: own.name(), text: here.conf(a, drbd) });
    let adjust = Step::adjust(own.name(), Vec::new());
    let close = unsure.map(|copy| Step::Link { resource: own.name(), node_id: copy.leg.node_id, on: false });
    Some(Next::Do(write.into_iter().chain([adjust]).chain(close).collect()))
}

/// The copy here has lost its quorum. Its link to that box stays closed until it has met a good copy, unless the box
/// says that it still has its own. Where the link came up first, `untrusted_votes` gives the quorum up.
pub(in crate::core::plan) fn shun_former_copy(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let file = own.file.filter(|_| leg.pool.is_some() && can_part(own))?;
    let (resource, _) = own.own_running().filter(|(_, device)| device.quorum == Some(false))?;
    let former = Replica::all(&here.world, a)
        .find(|other| other.leg.had_copy && file.has_disk(other.leg.node_id) && !other.has_data())?;
    let node_id = former.leg.node_id;
    if resource.peers.values().any(Peer::has_good_copy) {
        return None;
    }
    if resource.peers.get(&node_id)?.is_to_be_switched(false) {
        return Some(Next::Do(vec![Step::Link { resource: own.name(), node_id, on: false }]));
    }
    // `adjust` opens the link again, so it is put off unless more is to be done.
    let is_only_closed =
        resource.peers.iter().all(|(id, peer)| peer.is_to_be_switched(true) == (*id == node_id));
    let is_as_wanted = file.adjusted && !is_stale(own) && !is_detached(own);
    (is_only_closed && is_as_wanted).then_some(Next::Wait(WaitsFor::GoodCopy))
}
