//! Changes after which DRBD 9 needs a prompt, outside any job.

use holdfast_model::drbd::{DiskState, Peer, ReplicationState, Resource, versions::HELD_DISCARDS};

use crate::node::{Node, Output};

impl Node {
    /// The kernel has `new`. Without `old` it is not known how it came to that.
    pub(in crate::node) fn prompt_kernel(&mut self, old: Option<&Resource>, new: &Resource) {
        let is_ours =
            || self.intent.assignment_of(&new.name).is_some_and(|a| new.device_of(a.minor).is_some());
        let may_stick = self.mine().drbd_version.is_some_and(|it| {
            it.is_9() && may_leave_epoch_open(old, new)
                || it.has(&HELD_DISCARDS) && has_changed_source(old, new)
        });

        if may_be_stale(old, new) && is_ours() {
            self.out.push(Output::Recount(new.name.clone()));
        }
        if may_stick && is_ours() {
            self.out.push(Output::CheckLinks(new.name.clone()));
        }
    }
}

/// A peer has just lost its disk. The role does not count: an open epoch outlasts a demotion, which may come first.
fn may_leave_epoch_open(old: Option<&Resource>, new: &Resource) -> bool {
    let has_disk = |peer: &Peer| {
        peer.is_connected() && !matches!(peer.disk(), Some(DiskState::Diskless | DiskState::DUnknown))
    };
    let had_disk = |id| old.is_none_or(|old| old.peers.get(id).is_some_and(has_disk));
    new.diskless_peers().any(|(id, _)| had_disk(id))
}

/// A resync has begun beside a paused one, which may have run before. A paused one that only joins is no change, so
/// its reconnect prompts no other.
fn has_changed_source(old: Option<&Resource>, new: &Resource) -> bool {
    let source = |it: &Resource| it.peers_in(ReplicationState::SyncTarget).next();
    source(new).is_some_and(|id| old.and_then(source) != Some(id))
        && new.peers_in(ReplicationState::PausedSyncT).next().is_some()
}

/// The copy has gained or lost its quorum beside a peer without a disk. That peer's kernel is told, but recounts only when
/// another state changes too (`state_has_changed` in drbd_state.c). Until then it can read stale data.
fn may_be_stale(old: Option<&Resource>, new: &Resource) -> bool {
    old.is_some_and(Resource::lacks_quorum) != new.lacks_quorum()
        && new.disk() == Some(DiskState::UpToDate)
        && new.diskless_peers().next().is_some()
}

#[cfg(test)]
mod tests {
    use holdfast_model::drbd::{ConnectionState, Device, PeerDevice};

    use super::*;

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

    #[test]
    fn links_are_checked_once_when_a_resync_changes_its_source() {
        use ReplicationState::{Off, PausedSyncT, SyncTarget};
        let target = |states: [ReplicationState; 2]| {
            let link = |replication| Peer {
                devices: [(0, PeerDevice { replication, ..PeerDevice::default() })].into(),
                ..Peer::default()
            };
            Resource { peers: (1..).zip(states.map(link)).collect(), ..Resource::default() }
        };
        let changed = target([PausedSyncT, SyncTarget]);
        for before in [[SyncTarget, Off], [PausedSyncT, PausedSyncT]] {
            assert!(has_changed_source(Some(&target(before)), &changed));
        }
        assert!(has_changed_source(None, &changed), "it may have changed while no daemon ran");
        assert!(!has_changed_source(Some(&changed), &changed));
        assert!(!has_changed_source(Some(&target([Off, SyncTarget])), &changed), "the reconnect");
        assert!(!has_changed_source(None, &target([Off, SyncTarget])));
    }

    #[test]
    fn the_epoch_is_checked_once_when_a_peer_loses_its_disk() {
        use ConnectionState::{Connected, Connecting};
        let [failed, lost, new] = [DiskState::Failed, DiskState::Diskless, DiskState::DUnknown]
            .map(|theirs| copy(None, Connected, theirs));
        assert!(may_leave_epoch_open(Some(&failed), &lost), "the last user may have closed the volume");
        assert!(may_leave_epoch_open(None, &lost), "it may have failed while no daemon ran");
        assert!(!may_leave_epoch_open(Some(&lost), &lost));
        assert!(!may_leave_epoch_open(Some(&new), &lost), "a tie-breaker has connected");
        assert!(!may_leave_epoch_open(Some(&copy(None, Connecting, DiskState::DUnknown)), &lost));
    }
}
