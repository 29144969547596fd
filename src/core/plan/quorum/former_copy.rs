//! DRBD 9: a box that has [released its copy](holdfast_model::intent::Leg::had_copy) keeps a full vote with each
//! copy whose file does not call it diskless yet. It could give that vote to two copies in turn.
//!
//! `withhold_vote` prevents that only while the box's daemon watches.

use holdfast_model::step::Step;

use crate::{
    plan::{
        here::{Own, has_good_elsewhere, is_detached, needs_new_file},
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

/// Several copies remain, so one can miss writes. The cluster store counts only UpToDate copies.
fn can_diverge(own: &Own<'_>) -> bool {
    own.drbd.is_9() && !own.a.is_meta() && own.a.replicas().count() > 1
}

/// A former copy whose resource is down stays down until a copy has quorum without it, unless none can be UpToDate. It then
/// closes its links to copies without quorum.
///
/// Prevents: B has released its copy. A is down, and C writes with B's vote. B and C lose power. B boots, does not know
/// whom it voted for, and gives the stale A a majority.
pub(in crate::plan) fn come_up_last(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    if !leg.had_copy || own.resource.is_some() || !can_diverge(own) {
        return None;
    }

    let mut without_quorum = Replica::copies(&here.world, a).filter(|copy| !copy.has_quorum());
    if !has_good_elsewhere(here, a) {
        return without_quorum.any(may_be_up_to_date).then_some(Next::Wait(WaitsFor::GoodCopy));
    }

    let write =
        needs_new_file(own).then(|| Step::WriteConf { resource: own.name(), text: here.conf(a, drbd) });
    let adjust = Step::adjust(own.name(), Vec::new());
    let close = without_quorum.map(|copy| own.close_link(copy.leg.node_id));
    Some(Next::Do(write.into_iter().chain([adjust]).chain(close).collect()))
}

fn may_be_up_to_date(copy: Replica<'_>) -> bool {
    copy.is_up_to_date() || copy.disk().is_none() && !copy.has_no_lv() && !copy.misses_disk()
}

/// A copy without quorum and without an UpToDate peer closes its link to a former copy that its file still lists with a
/// disk, unless that box reports its data as attached. If the link came up first, `refuse_vote` drops the quorum.
///
/// Prevents: B releases its copy, and its daemon dies. A is partitioned, and C writes with B's vote and fails. A
/// reconnects to B, and has a majority on stale data.
pub(in crate::plan) fn shun_former_copy(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let file = own.file.filter(|_| leg.pool.is_some() && can_diverge(own))?;
    let (resource, _) = own.own_running().filter(|(it, _)| it.lacks_quorum() && !it.has_up_to_date_peer())?;
    let former = Replica::all(&here.world, a)
        .find(|other| other.leg.had_copy && file.has_disk(other.leg.node_id) && !other.has_data())?;

    let node_id = former.leg.node_id;
    if resource.peers.get(&node_id)?.is_connecting() {
        return Some(Next::Do(vec![own.close_link(node_id)]));
    }

    // `adjust` would open the link again, so it waits unless it has other work.
    let is_only_closed_link =
        resource.peers.iter().all(|(id, peer)| peer.is_standalone() == (*id == node_id));
    let is_configured = file.adjusted && !needs_new_file(own) && !is_detached(own);
    (is_only_closed_link && is_configured).then_some(Next::Wait(WaitsFor::GoodCopy))
}
