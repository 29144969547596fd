//! DRBD 9 can lose the news that a peer's copy is UpToDate.
//!
//! An Outdated copy that missed no write becomes UpToDate as it connects. If it says so before the other kernel has
//! finished connecting, that ignores it (`receive_state` in drbd_receiver.c, 9.3.3), and only marks its writes from then
//! on. Reconnecting would clear the marks without a resync.

use crate::core::{
    model::{
        drbd::{Peer, ReplicationState},
        step::Step,
    },
    plan::{here::Own, waits::Next},
    world::replica::Replica,
};

pub(in crate::core::plan) fn resync(own: &Own<'_>) -> Option<Next> {
    let source = Replica::new(&own.here.world, own.a, own.here.me, own.leg);
    let copy = source.overlooked_copy().filter(|_| source.is_up_to_date())?;
    Some(Next::Do(vec![Step::ResyncOverlooked { resource: own.name(), node_id: copy.leg.node_id }]))
}

/// Two copies that lost the same Primary can disagree on whether to resync (`maybe_reconcile_equal_uuid_bitmap`, 9.2.19
/// and 9.3.3). The source then waits for ever. It needs a new generation, which is safe only while nobody writes.
pub(in crate::core::plan) fn restart(own: &Own<'_>) -> Option<Next> {
    own.resource
        .filter(|it| own.drbd.is_9() && !it.has_primary() && it.peers.values().any(Peer::reconciles))?;
    let source = Replica::new(&own.here.world, own.a, own.here.me, own.leg);
    let is_idle =
        |back: &Peer| back.devices.values().all(|it| it.replication == ReplicationState::Established);
    let copy = Replica::copies(&own.here.world, own.a).find(|copy| {
        source.peer(copy).is_some_and(Peer::reconciles)
            && copy.is_up_to_date()
            && copy.peer(&source).is_some_and(is_idle)
    })?;
    Some(Next::Do(vec![Step::ResyncOverlooked { resource: own.name(), node_id: copy.leg.node_id }]))
}
