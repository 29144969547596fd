//! DRBD 9: which copies this box's has to meet first, after it was without its disk: see
//! [`MissedWrites`](crate::core::model::report::missed_writes::MissedWrites).

use std::collections::BTreeSet;

use crate::core::{
    model::{
        drbd::{DiskState, Peer},
        intent::Leg,
        step::Step,
        values::names::BoxName,
    },
    plan::{
        here::Own,
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

/// Some copies went on without this box's, and there are others, which may be old.
pub(in crate::core::plan) struct Awaited {
    /// The box of one that went on.
    pub on: BoxName,
    /// The daemon beside one of them is heard.
    pub is_heard: bool,
    /// The kernel here has a link to one of them. It may not have noticed yet that this is gone.
    pub is_linked: bool,
    /// One of them waits for the copy here; or some box says that it has one of them up, or a good copy with a quorum.
    pub is_up: bool,
    /// The node ids of the others.
    pub old: BTreeSet<u8>,
    /// The box of one of these to which the link is closed, if it calls itself good, or no box that went on is heard.
    pub shut_out: Option<BoxName>,
}

/// See [`Awaited`]. A copy that the volume has done without, by the leader's word or the operator's, is not
/// waited for.
pub(in crate::core::plan) fn awaited(own: &Own<'_>) -> Option<Awaited> {
    let Own { here, a, leg, .. } = *own;
    let missed_writes = &here.report.missed_writes.get(&a.id).filter(|_| leg.pool.is_some())?.copies;
    let all = here.world.intent.with_leaving(a);
    let others = || Replica::copies(&here.world, &all).filter(|copy| copy.on != here.me);
    let (new, old): (Vec<_>, Vec<_>) = others().partition(|copy| missed_writes.contains(&copy.leg.node_id));
    let link = |copy: &Replica<'_>| here.report.peer(&a.resource, copy.leg.node_id);
    let is_heard = new.iter().any(Replica::is_heard);
    let me = Replica::new(&here.world, a, here.me, leg);
    let is_mutual = new.iter().any(|copy| copy.is_back_for(&me));
    let is_shut_out = |copy: &&Replica<'_>| {
        (copy.is_up_to_date() || !is_heard) && link(copy).is_some_and(|peer| peer.is_to_be_switched(true))
    };
    // A Primary that lost its disk may have begun a generation that no copy got. It calls all of them Consistent.
    let is_good = |copy: &Replica<'_>| {
        let is_mistaken = |peer: &Peer| peer.is_connected() && peer.disk() == Some(DiskState::Consistent);
        link(copy).is_some_and(|peer| peer.has_good_copy() || is_mistaken(peer) && copy.has_quorum())
    };
    Some(Awaited {
        on: new.first().filter(|_| !old.is_empty())?.on.clone(),
        is_heard,
        is_linked: new.iter().any(is_good),
        is_up: is_mutual
            || new.iter().any(|copy| copy.is_there_for(&me))
            || old.iter().any(Replica::has_quorum),
        old: old.iter().map(|copy| copy.leg.node_id).collect(),
        shut_out: old.iter().find(is_shut_out).filter(|_| !is_mutual).map(|copy| copy.on.clone()),
    })
}

/// All other copies went on, so none is old. The one here is UpToDate by its metadata all the same, and could be
/// opened: it stays detached until one of them is there, or all are if no daemon saw which was written last.
/// `leg`: that of the copy, which may be one that leaves.
pub(in crate::core::plan) fn stay_detached(own: &Own<'_>, leg: &Leg) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let copy = Replica::new(&here.world, a, here.me, leg);
    let on = if is_beside_good(own) { copy.waits_to_see() } else { copy.is_held_back_for() };
    on.map(|on| Next::Wait(WaitsFor::MissedWrites(on)))
}

/// The disk here went while another copy was filled, and its metadata still calls that one outdated. It has gone on
/// since. With fewer copies in its file, the one here would have a quorum without it.
pub(in crate::core::plan) fn distrust_outdated(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let missed_writes = &here.report.missed_writes.get(&a.id).filter(|_| !is_beside_good(own))?.copies;
    let (resource, _) =
        own.own_running().filter(|(it, device)| device.disk == DiskState::UpToDate && it.lacks_quorum())?;
    let is_wronged = |peer: &Peer| peer.is_to_be_switched(false) && peer.disk() == Some(DiskState::Outdated);
    let newer = Replica::copies(&here.world, a).find(|copy| {
        missed_writes.contains(&copy.leg.node_id)
            && resource.peers.get(&copy.leg.node_id).is_some_and(is_wronged)
    })?;
    Some(Next::Wait(WaitsFor::MissedWrites(newer.on.clone())))
}

/// The copy here may lack writes, and is attached because a good one is connected. That has to be so still when it is
/// done.
pub(in crate::core::plan) fn needs_source(own: &Own<'_>) -> bool {
    own.here.report.missed_writes.contains_key(&own.a.id) && is_beside_good(own)
}

fn is_beside_good(own: &Own<'_>) -> bool {
    own.resource.is_some_and(|resource| resource.peers.values().any(Peer::has_good_copy))
}

/// DRBD 9 counts this box for a quorum though its copy is gone. While the others go on with that vote, a copy
/// that is away gets old; when it is back it could have the same vote. So its link is closed until it has met
/// another copy, does not call itself good any more, or knows that there is no copy here. With the
/// disk back that goes on until the copy here is in step.
pub(in crate::core::plan) fn withhold_vote(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let (awaited, is_diskless) = (awaited(own), votes_without_disk(own));
    let resource = own.resource.filter(|_| is_diskless || awaited.is_some())?;
    let is_old = |copy: &Replica<'_>| awaited.as_ref().is_some_and(|it| it.old.contains(&copy.leg.node_id));
    let all = here.world.intent.with_leaving(a);
    let others = || Replica::copies(&here.world, &all).filter(|copy| copy.on != here.me);
    let link = |copy: &Replica<'_>| resource.peers.get(&copy.leg.node_id);
    let is_harmless = |copy: &Replica<'_>| {
        let is_open = |by: &Replica<'_>| link(by).is_some_and(|peer| !peer.is_to_be_switched(true));
        let has_met = |by: Replica<'_>| copy.sees_good(&by) && is_open(&by);
        let is_bad = |disk| matches!(disk, DiskState::Outdated | DiskState::Inconsistent);
        let file = copy.report().and_then(|report| report.conf.known()?.get(&a.resource));
        let knows =
            own.leg.had_copy && file.is_some_and(|file| file.adjusted && !file.has_disk(own.leg.node_id));
        knows
            || awaited.is_some() && (!is_old(copy) || copy.has_quorum())
            || is_diskless && copy.disk().is_some_and(is_bad)
            || others().filter(|by| by.on != copy.on && !is_old(by)).any(has_met)
    };
    let goes_on = others().any(|copy| link(&copy).is_some_and(Peer::has_good_copy));
    let is_newest = here.stale.lost.alone().contains(&a.resource);
    let steps = others().filter_map(|copy| {
        let on = is_harmless(&copy);
        let due = link(&copy)?.is_to_be_switched(on) && (on || goes_on || is_newest || is_old(&copy));
        due.then(|| Step::Link { resource: own.name(), node_id: copy.leg.node_id, on })
    });
    Some(steps.collect::<Vec<_>>()).filter(|steps| !steps.is_empty()).map(Next::Do)
}

/// Links that are closed are left to [`withhold_vote`].
pub(in crate::core::plan) fn switches_links(own: &Own<'_>) -> bool {
    votes_without_disk(own) || awaited(own).is_some()
}

/// DRBD 9: the resource is up without its copy, whose disk is away or which was let go of. The cluster's own
/// state asks for a majority of good copies, to which that does not count.
fn votes_without_disk(own: &Own<'_>) -> bool {
    let is_diskless = own.own_running().is_some_and(|(_, device)| device.disk == DiskState::Diskless);
    let is_gone = own.leg.had_copy || own.pool_away().is_some();
    // A volume can be written before a leader has noted its first copy.
    let has_data = own.a.born || own.here.report.missed_writes.contains_key(&own.a.id);
    is_diskless && is_gone && own.drbd.is_9() && has_data && !own.a.is_meta()
}
