//! DRBD 9 can lose the news that a peer's copy is UpToDate, or that it needs a resync.
//!
//! An Outdated copy that missed no write becomes UpToDate as it connects. If it says so before the other kernel has
//! finished connecting, that ignores it (`receive_state` in drbd_receiver.c, 9.3.3), and only marks its writes from then
//! on. Reconnecting would clear the marks without a resync.

use holdfast_model::{
    drbd::{DiskState, Peer, ReplicationState, Resource, Role},
    step::Step,
};

use crate::{
    plan::{here::Own, waits::Next},
    world::replica::Replica,
};

/// This UpToDate copy resyncs a connected one that its kernel wrongly takes for stale.
///
/// Prevents: B reports UpToDate, but gets none of A's writes. A fails, and B serves stale data.
pub(in crate::plan) fn resync(own: &Own<'_>) -> Option<Next> {
    let source = Replica::new(&own.here.world, own.a, own.here.me, own.leg);
    source.overlooked_copy().filter(|_| source.is_up_to_date()).map(|target| resync_to(own, &target))
}

/// A resync that its target has not joined is started again. The source needs a new generation for that, which is safe
/// only while nobody writes.
///
/// Prevents: two copies lose their Primary, and only one begins to resync. It waits for the other's bitmap for good,
/// and sends it no writes.
pub(in crate::plan) fn restart(own: &Own<'_>) -> Option<Next> {
    own.resource.filter(|it| !it.has_primary())?;
    one_sided(own, Peer::reconciles).map(|target| resync_to(own, &target))
}

fn resync_to(own: &Own<'_>, target: &Replica<'_>) -> Next {
    let node_id = target.leg.node_id;
    Next::Do(vec![Step::ResyncOverlooked {
        resource: own.name(),
        node_id,
        yields: own.leg.node_id > node_id,
    }])
}

/// Copies that are all in sync with the Primary's copy are equal, so a reconnect may clear the marks between them.
/// The cluster store depends on this, since it is never unused. A volume with a diskless leg is excluded: those marks may be
/// the only record of a client's last write. The source may also wait for a copy that has meanwhile synced from a third.
/// If the target is the Primary, the source cannot check its state before the reconnect, so nothing is planned.
///
/// Prevents: a one-sided resync stalls on a resource that is always in use, so [`restart`] never applies. The two
/// copies never see each other as UpToDate.
pub(in crate::plan) fn cancel(own: &Own<'_>) -> Option<Next> {
    let has_missed_end = |link: &Peer| link.lacks_bitmap() && link.disk() == Some(DiskState::Inconsistent);
    let target = one_sided(own, |link| link.reconciles() || has_missed_end(link))?;

    let all = || Replica::all(&own.here.world, own.a).filter(|it| it.has_copy() || !own.a.is_meta());
    let is_primary = |it: &Replica<'_>| it.resource().is_some_and(|it| it.role == Role::Primary);
    let primary = all().find(|it| it.on != target.on && it.is_up_to_date() && is_primary(it))?;
    all().all(|it| it.on == primary.on || primary.peer(&it).is_some_and(is_in_sync)).then(|| {
        let (node_id, under) = (target.leg.node_id, Some(primary.leg.node_id));
        Next::Do(vec![Step::LinkAnew { resource: own.name(), node_id, under }])
    })
}

/// A copy stays Inconsistent after a resync from the neighbour of a Primary that it could not reach. DRBD decides again
/// only if that source becomes stable after the resync (`receive_uuids110`, 9.2.21), or at a reconnect.
///
/// Prevents: the Primary is demoted during such a resync, and the volume lacks that copy for good.
pub(in crate::plan) fn resume(own: &Own<'_>) -> Option<Next> {
    let resource = own.resource.filter(|it| own.drbd.is_9() && it.peers.values().any(Peer::lacks_resync))?;
    let source = Replica::new(&own.here.world, own.a, own.here.me, own.leg);
    let is_better_source = |peer: &Peer| peer.role == Role::Primary && peer.has_good_copy();
    let is_due = own.here.current && own.a.born;
    if !is_due || !source.is_up_to_date() || resource.peers.values().any(is_better_source) {
        return None;
    }

    let is_stranded = |there: &Resource| {
        let reaches_primary = there.has_primary() || !resource.has_primary();
        there.role != Role::Primary
            && reaches_primary
            && there.peers.values().filter(|it| it.is_connected()).all(is_idle)
    };
    let target = Replica::copies(&own.here.world, own.a).find(|copy| {
        source.peer(copy).is_some_and(Peer::lacks_resync)
            && copy.disk() == Some(DiskState::Inconsistent)
            && copy.resource().is_some_and(is_stranded)
    })?;
    Some(Next::Do(vec![Step::LinkAnew { resource: own.name(), node_id: target.leg.node_id, under: None }]))
}

/// The target of this copy's resync, if that has not joined it. Two copies can disagree on whether to resync after
/// they lost a Primary (`maybe_reconcile_equal_uuid_bitmap`, 9.2.19 and 9.3.3). The source then waits for ever.
fn one_sided<'a>(own: &Own<'a>, waits: impl Fn(&Peer) -> bool) -> Option<Replica<'a>> {
    own.resource.filter(|it| own.drbd.is_9() && it.peers.values().any(&waits))?;
    let source = Replica::new(&own.here.world, own.a, own.here.me, own.leg);
    Replica::copies(&own.here.world, own.a).find(|copy| {
        source.peer(copy).is_some_and(&waits)
            && copy.is_up_to_date()
            && copy.peer(&source).is_some_and(is_idle)
    })
}

fn is_idle(peer: &Peer) -> bool {
    peer.devices.values().all(|it| it.replication == ReplicationState::Established)
}

fn is_in_sync(peer: &Peer) -> bool {
    peer.has_good_copy() && is_idle(peer)
}
