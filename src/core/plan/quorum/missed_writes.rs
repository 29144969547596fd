//! DRBD 9: rules for a box whose copy is or was without its disk. Its
//! [record](holdfast_model::report::missed_writes::MissedWrites) lists the *newer* copies, which may have been written
//! with its vote meanwhile. The others may be *stale*.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{DiskState, Peer, Resource},
    intent::{Assignment, Leg},
    step::Step,
    values::names::BoxName,
};

use crate::{
    plan::{
        here::Own,
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

/// What is known of the other copies, if some are newer and some may be stale.
pub(in crate::plan) struct Awaited {
    /// The box of a newer copy.
    pub newer: BoxName,
    /// The daemon of a newer copy is reachable.
    pub is_heard: bool,
    /// The kernel here is connected to a newer copy. It may not have noticed yet that this has failed.
    pub is_connected: bool,
    /// Attaching can lead to current data: a newer copy is up or waits for this one, or another copy has quorum.
    pub is_available: bool,
    /// The node ids of the copies that may be stale.
    pub stale: BTreeSet<u8>,
    /// The box of such a copy whose link is closed, if it claims to be UpToDate or no newer copy's daemon is reachable.
    pub shut_out: Option<BoxName>,
}

/// See [`Awaited`]. Copies that were evicted or dropped with `only` do not count.
pub(in crate::plan) fn awaited(own: &Own<'_>) -> Option<Awaited> {
    let Own { here, a, leg, .. } = *own;
    let listed = &here.report.missed_writes.get(&a.id).filter(|_| leg.pool.is_some())?.copies;
    let all = here.world.intent.with_leaving(a);
    let (newer, stale): (Vec<_>, Vec<_>) =
        other_copies(own, &all).partition(|copy| listed.contains(&copy.leg.node_id));
    let first = newer.first().filter(|_| !stale.is_empty())?;

    let me = own.replica();
    let is_heard = newer.iter().any(Replica::is_heard);
    let is_mutual = newer.iter().any(|copy| copy.waits_for_copy(&me));
    let has_source =
        newer.iter().any(|copy| copy.is_available_to(&me)) || stale.iter().any(Replica::has_quorum);
    let shut_out = stale.iter().find(|copy| (copy.is_up_to_date() || !is_heard) && is_closed(own, copy));

    Some(Awaited {
        newer: first.on.clone(),
        is_heard,
        is_connected: newer.iter().any(|copy| is_connected_and_current(own, copy)),
        is_available: is_mutual || has_source,
        stale: stale.iter().map(|copy| copy.leg.node_id).collect(),
        shut_out: shut_out.filter(|_| !is_mutual).map(|copy| copy.on.clone()),
    })
}

fn other_copies<'a>(own: &Own<'a>, all: &'a Assignment) -> impl Iterator<Item = Replica<'a>> + use<'a> {
    let me = own.here.me;
    Replica::copies(&own.here.world, all).filter(move |copy| copy.on != me)
}

fn is_closed(own: &Own<'_>, copy: &Replica<'_>) -> bool {
    own.here.report.peer(&own.a.resource, copy.leg.node_id).is_some_and(Peer::is_standalone)
}

/// A Primary that lost its disk may have begun a data generation that no copy received. It then shows every peer as
/// Consistent, so the peer's own report counts too.
fn is_connected_and_current(own: &Own<'_>, copy: &Replica<'_>) -> bool {
    own.here.report.peer(&own.a.resource, copy.leg.node_id).is_some_and(|peer| {
        let seems_consistent = peer.is_connected() && peer.disk() == Some(DiskState::Consistent);
        peer.has_good_copy() || seems_consistent && copy.has_quorum()
    })
}

/// Keeps a returned disk detached while it [awaits a newer copy](Replica::awaited_newer_copy), or all listed ones if nobody saw
/// which was written last. This covers the case in which all other copies are newer.
/// `leg` is the copy's, and may be one that is being removed.
///
/// Prevents: B loses its disk, and C writes and fails. B's disk returns and is UpToDate by its metadata, so a program
/// opens stale data.
pub(in crate::plan) fn stay_detached(own: &Own<'_>, leg: &Leg) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let copy = Replica::new(&here.world, a, here.me, leg);
    let on = if sees_up_to_date(own) { copy.awaited_unknown_copy() } else { copy.awaited_newer_copy() };
    on.map(|on| Next::Wait(WaitsFor::MissedWrites(on)))
}

/// Keeps the present `.res` file of a returned copy that has no quorum, while its metadata calls an absent, newer copy
/// Outdated.
///
/// Prevents: B loses its disk while C is being synced. C finishes and is written, and A is removed. B's disk returns. With
/// the new file, the "Outdated" C is the only absent copy, so DRBD gives B quorum on stale data.
pub(in crate::plan) fn distrust_outdated(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let listed = &here.report.missed_writes.get(&a.id).filter(|_| !sees_up_to_date(own))?.copies;
    let (resource, _) =
        own.own_running().filter(|(it, device)| device.disk == DiskState::UpToDate && it.lacks_quorum())?;

    let seems_outdated = |peer: &Peer| peer.is_connecting() && peer.disk() == Some(DiskState::Outdated);
    let newer = Replica::copies(&here.world, a).find(|copy| {
        listed.contains(&copy.leg.node_id)
            && resource.peers.get(&copy.leg.node_id).is_some_and(seems_outdated)
    })?;
    Some(Next::Wait(WaitsFor::MissedWrites(newer.on.clone())))
}

/// The copy here may lack writes, and is attached only because an UpToDate peer is connected. The step checks that again.
pub(in crate::plan) fn needs_source(own: &Own<'_>) -> bool {
    own.here.report.missed_writes.contains_key(&own.a.id) && sees_up_to_date(own)
}

/// An idle peer stays UpToDate without its disk, but could not be the source of a resync.
fn sees_up_to_date(own: &Own<'_>) -> bool {
    let is_false_source = |copy: Replica<'_>| copy.is_up_to_date() && copy.is_on_lost_disk();
    own.resource.is_some_and(Resource::has_up_to_date_peer) && !other_copies(own, own.a).any(is_false_source)
}

/// A box that votes without its disk, or whose returned copy is not in sync yet, closes its link to each absent copy that
/// could be stale. It opens the link again once its vote is [harmless](Voter::is_harmless_for) there.
///
/// Prevents: A is down, and B loses its disk. C writes with B's vote, and fails. A returns, forms a majority with B's
/// vote, and serves stale data.
pub(in crate::plan) fn withhold_vote(own: &Own<'_>) -> Option<Next> {
    let (awaited, is_diskless) = (awaited(own), votes_without_disk(own));
    let resource = own.resource.filter(|_| is_diskless || awaited.is_some())?;
    let all = &own.here.world.intent.with_leaving(own.a);
    let voter = Voter { own, resource, others: other_copies(own, all).collect(), awaited, is_diskless };

    let steps = Vec::from_iter(voter.others.iter().filter_map(|copy| voter.switch_link(copy)));
    (!steps.is_empty()).then_some(Next::Do(steps))
}

/// The facts of [`withhold_vote`].
struct Voter<'a> {
    own: &'a Own<'a>,
    resource: &'a Resource,
    /// The other copies, including those that are being removed.
    others: Vec<Replica<'a>>,
    awaited: Option<Awaited>,
    is_diskless: bool,
}

impl Voter<'_> {
    fn switch_link(&self, copy: &Replica<'_>) -> Option<Step> {
        let (link, on) = (self.link(copy)?, self.is_harmless_for(copy));
        let is_due =
            if on { link.is_standalone() } else { link.is_connecting() && self.may_lack_writes(copy) };
        is_due.then(|| Step::Link { resource: self.own.name(), node_id: copy.leg.node_id, on })
    }

    fn link(&self, copy: &Replica<'_>) -> Option<&Peer> {
        self.resource.peers.get(&copy.leg.node_id)
    }

    /// For an absent copy: another can be written now, the lost disk here may be newer, or the record says so.
    fn may_lack_writes(&self, copy: &Replica<'_>) -> bool {
        self.others.iter().any(|other| self.link(other).is_some_and(Peer::has_good_copy))
            || self.own.here.stale.lost.alone().contains(&self.own.a.resource)
            || self.is_recorded_as_stale(copy)
    }

    fn is_recorded_as_stale(&self, copy: &Replica<'_>) -> bool {
        self.awaited.as_ref().is_some_and(|it| it.stale.contains(&copy.leg.node_id))
    }

    /// That copy is current, or cannot serve data with this box's vote.
    fn is_harmless_for(&self, copy: &Replica<'_>) -> bool {
        let is_current = self.awaited.is_some() && (!self.is_recorded_as_stale(copy) || copy.has_quorum());
        let is_unusable = matches!(copy.disk(), Some(DiskState::Outdated | DiskState::Inconsistent));
        is_current
            || self.is_diskless && is_unusable
            || self.is_known_as_diskless_by(copy)
            || self.has_met_current(copy)
    }

    /// This box has released its copy, and that kernel no longer gives it a full vote.
    fn is_known_as_diskless_by(&self, copy: &Replica<'_>) -> bool {
        let leg = self.own.leg;
        leg.had_copy && copy.file().is_some_and(|file| file.adjusted && !file.has_disk(leg.node_id))
    }

    /// That copy is connected to an UpToDate one which this box trusts, so DRBD has compared them.
    fn has_met_current(&self, copy: &Replica<'_>) -> bool {
        let is_trusted = |other: &&Replica<'_>| {
            !self.is_recorded_as_stale(other) && self.link(other).is_some_and(|peer| !peer.is_standalone())
        };
        self.others.iter().filter(is_trusted).any(|other| other.on != copy.on && copy.sees_good(other))
    }
}

/// Closed links are left to [`withhold_vote`].
pub(in crate::plan) fn switches_links(own: &Own<'_>) -> bool {
    votes_without_disk(own) || awaited(own).is_some()
}

/// The resource is up without its copy, whose disk is missing or which was released. The cluster store is exempt: its
/// quorum needs a majority of UpToDate copies.
fn votes_without_disk(own: &Own<'_>) -> bool {
    let is_diskless = own.own_running().is_some_and(|(_, device)| device.disk == DiskState::Diskless);
    let is_gone = own.leg.had_copy || own.pool_away().is_some();
    // A volume can be written before a leader has recorded its first copy.
    let has_data = own.a.born || own.here.report.missed_writes.contains_key(&own.a.id);
    is_diskless && is_gone && own.drbd.is_9() && has_data && !own.a.is_meta()
}
