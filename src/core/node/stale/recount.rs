//! DRBD 9: a client or tie-breaker has its quorum from a copy that has one. Its kernel is told when that changes, but
//! counts anew only when some other state changes, too (`state_has_changed` in drbd_state.c). Until then it can be read,
//! whatever the others have written since. So the box of the copy sees to such a change.

use crate::core::{
    model::drbd::{DiskState, Resource},
    node::{Node, Output},
};

impl Node {
    /// The kernel has `new`. Without `old` it is not known how it came to that.
    pub(in crate::core::node) fn have_peers_count(&mut self, old: Option<&Resource>, new: &Resource) {
        let is_ours =
            || self.intent.assignment_of(&new.name).is_some_and(|a| new.device_of(a.minor).is_some());
        if may_be_stale(old, new) && is_ours() {
            self.out.push(Output::Recount(new.name.clone()));
        }
    }
}

/// The copy has gained or lost its quorum beside a peer without a disk.
fn may_be_stale(old: Option<&Resource>, new: &Resource) -> bool {
    old.is_some_and(Resource::lacks_quorum) != new.lacks_quorum()
        && new.disk() == Some(DiskState::UpToDate)
        && new.diskless_peers().next().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::model::drbd::{ConnectionState, Device, Peer, PeerDevice};

    fn copy(quorum: Option<bool>, connection: ConnectionState, theirs: DiskState) -> Resource {
        let device = Device { disk: DiskState::UpToDate, quorum, ..Device::default() };
        let theirs = PeerDevice { disk: theirs, ..PeerDevice::default() };
        let peer = Peer { connection, devices: [(0, theirs)].into(), ..Peer::default() };
        Resource { devices: [(0, device)].into(), peers: [(1, peer)].into(), ..Resource::default() }
    }

    #[test]
    fn a_client_counts_anew_when_the_quorum_of_its_copy_changes() {
        use ConnectionState::{Connected, Connecting};
        let [with, without, of_84] =
            [Some(true), Some(false), None].map(|quorum| copy(quorum, Connected, DiskState::Diskless));
        assert!(may_be_stale(Some(&with), &without));
        assert!(may_be_stale(Some(&without), &with));
        assert!(!may_be_stale(Some(&without), &without), "the pause is an event, too");
        assert!(may_be_stale(None, &without), "it may have been lost while no daemon ran");
        assert!(!may_be_stale(None, &with), "a restart leaves alone what works");
        assert!(!may_be_stale(None, &of_84));
        assert!(!may_be_stale(Some(&with), &copy(Some(false), Connecting, DiskState::Diskless)));
        assert!(!may_be_stale(Some(&with), &copy(Some(false), Connected, DiskState::Inconsistent)));
    }
}
