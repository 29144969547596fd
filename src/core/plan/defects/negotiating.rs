//! DRBD 9 can miss a peer's answer during an attach, and then stays Negotiating.

use holdfast_model::{
    drbd::{DiskState, Peer, Role},
    step::Step,
    values::names::BoxName,
};

use crate::plan::{here::Own, waits::Next};

/// DRBD 9: where Negotiating outlasts the job that attached the disk, the kernel has missed a peer's answer. Once the copy is
/// detached, the other rules say when it is attached again.
///
/// Prevents: a disk returns, and the answer to its attach is lost. The copy stays Negotiating for good, and never
/// resyncs.
pub(in crate::plan) fn end_attach(own: &Own<'_>) -> Option<Next> {
    let (_, device) = own.own_running().filter(|_| own.drbd.is_9())?;
    (device.disk == DiskState::Negotiating).then(|| Next::Do(vec![Step::EndAttach { resource: own.name() }]))
}

/// DRBD 9: a peer still waits for what this Primary answered when its disk was attached. The Primary reconnects to it.
///
/// Prevents: the peer stays Negotiating, and the Primary waits for its bitmap. The resync never starts, so the volume
/// stays degraded.
pub(in crate::plan) fn reconnect(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let resource = own.resource.filter(|r| own.drbd.is_9() && r.role == Role::Primary)?;
    let negotiates = |name: &BoxName| {
        let there = here.world.current(name).and_then(|report| report.resource(&a.resource));
        there.is_some_and(|r| r.devices.values().any(|d| d.disk == DiskState::Negotiating))
    };
    let mut legs =
        a.legs.iter().filter(|(_, leg)| resource.peers.get(&leg.node_id).is_some_and(Peer::lacks_bitmap));
    let (_, leg) = legs.find(|(name, _)| negotiates(name))?;
    Some(Next::Do(vec![Step::LinkAnew { resource: own.name(), node_id: leg.node_id, under: None }]))
}
