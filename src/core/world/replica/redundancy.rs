//! Whether another copy has all the data of this one.

use holdfast_model::drbd::{DiskState, Peer, Resource};

use super::Replica;

impl Replica<'_> {
    /// Another usable copy is known to have all its data. If this one is attached and may be current, DRBD has to have compared
    /// the two.
    pub fn is_redundant(&self) -> bool {
        let is_source = |it: &Replica<'_>| {
            it.on != self.on && it.is_usable() && !it.is_on_lost_disk() && it.awaited_peer().is_none()
        };
        let mut others = Self::copies(&self.world, self.a).filter(is_source).peekable();
        if others.peek().is_none() {
            return false;
        }
        let Some(report) = self.report() else { return !self.may_be_ahead() };
        let Some((resource, device)) = self.running() else {
            // An LV that is not attached may hold anything.
            let is_known = report.drbd.known().is_some() && report.vgs.known().is_some();
            return is_known && !self.has_disk() && !self.may_be_newest();
        };

        match device.disk {
            DiskState::Inconsistent | DiskState::Outdated => true,
            // DRBD 8.4 calls any copy UpToDate that meets a diskless peer.
            DiskState::Diskless | DiskState::Failed => !self.may_be_newest(),
            DiskState::Attaching
            | DiskState::Detaching
            | DiskState::Negotiating
            | DiskState::DUnknown
            | DiskState::Consistent
            | DiskState::UpToDate
            | DiskState::Other => others.any(|other| self.is_in_sync(resource, &other)),
        }
    }

    /// DRBD 8.4 does not number its one peer.
    fn is_in_sync(&self, resource: &Resource, other: &Self) -> bool {
        let peers = &resource.peers;
        let peer = if self.reports_drbd_9() { peers.get(&other.leg.node_id) } else { peers.values().next() };
        peer.is_some_and(Peer::has_same)
    }
}
