//! The guard of a volume on two boxes: **a copy without its peer becomes Primary only if that peer is known to be older.**
//!
//! The kernel enforces this with `fencing resource-only`, and keeps that knowledge in its metadata. It runs `holdfast guard`
//! when a Primary has lost its peer, and before it promotes a copy without one (`conn_try_outdate_peer` in drbd_nl.c). A
//! Primary is never frozen, and may always take its peer for outdated: that peer is Secondary, so it is refused. A
//! Secondary may only while the daemon promotes it as the [survivor](crate::step::SeedHow::Survivor).

use super::{ConnectionState, DiskState, Peer, Resource, Role};

/// A guarded copy in this state cannot be promoted.
pub fn is_closed(resource: &Resource) -> bool {
    may_close(resource) && resource.peers.values().any(|peer| !peer.is_connected())
}

/// It is closed, or will be once DRBD notices that the peer is gone.
pub fn may_close(resource: &Resource) -> bool {
    let may_be_newer =
        |peer: &Peer| !matches!(peer.disk(), Some(DiskState::Outdated | DiskState::Inconsistent));
    resource.role != Role::Primary
        && matches!(resource.disk(), Some(DiskState::UpToDate | DiskState::Consistent))
        && resource.peers.values().any(may_be_newer)
}

/// The peer has just closed the link in an orderly way, as a Secondary. Its own guard keeps it closed from now on.
pub fn has_peer_left(old: &Resource, new: &Resource) -> bool {
    let was_idle = |peer: &Peer| peer.is_connected() && peer.role == Role::Secondary;
    let mut left = new.peers.iter().filter(|(_, peer)| peer.connection == ConnectionState::TearDown);
    new.disk() == Some(DiskState::UpToDate) && left.any(|(id, _)| old.peers.get(id).is_some_and(was_idle))
}

/// The connected peer has no disk and does not use this copy, which therefore stays the newest when its box shuts down.
pub fn has_only_disk(resource: &Resource) -> bool {
    resource.disk() == Some(DiskState::UpToDate)
        && resource.diskless_peers().any(|(id, _)| resource.peers[id].role == Role::Secondary)
}
