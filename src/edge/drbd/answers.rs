//! DRBD 9: what is left when the kernel misses a peer's answer as a disk is attached, or gets none before a resync.
//!
//! 9.2.18 misses one that comes while it is still attaching (`receive_state` in drbd_receiver.c). The disk then
//! stays Negotiating, and `drbdsetup attach` never returns.

use std::{fs, io::ErrorKind, thread::sleep};

use holdfast_model::{
    drbd::{ConnectionState, DiskState, Peer, Resource, Role, versions::CLEARED_MARKS},
    step::{StepClass, StepError},
};

use super::{Drbd, LOOK_PAUSE, call};
use crate::outcome::system_error;

/// A peer's answer is there in less than a second, or is waited for so often.
pub(super) const ANSWER_LOOKS: u32 = 20;
/// A link comes up when all agree: as long as a third box may be dead without being noticed.
const LINK_LOOKS: u32 = 120;
/// With the minor: what drbdsetup locks while it works on a device (`dt_lock_drbd` in drbd-utils), before 9.25 and since.
const LOCKS: [&str; 2] = ["/var/lock/drbd-147-", "/run/drbd/lock/drbd-147-"];

impl Drbd {
    /// See [`Step::EndAttach`](holdfast_model::step::Step::EndAttach). As a rule the answer is only late, and
    /// nothing is done. To end a link would end the wait, too; but the copy would then believe its metadata, however
    /// old it is.
    ///
    /// # Errors
    /// What drbdsetup says, or that its lock file cannot be removed.
    pub fn end_attach(&self, resource: &str) -> Result<(), StepError> {
        for _ in 0..ANSWER_LOOKS {
            if negotiating(&self.needed_each(resource)?).is_empty() {
                return Ok(());
            }
            sleep(LOOK_PAUSE);
        }
        for minor in negotiating(&self.needed_each(resource)?) {
            log::warn!(
                "{resource}: DRBD missed a peer's reply while attaching the disk: detaching the disk to \
                 retry"
            );
            // The attach that waits cannot be killed, and keeps its lock. It touches the disk no more.
            for lock in LOCKS.map(|start| format!("{start}{minor}")) {
                if let Err(error) = fs::remove_file(&lock)
                    && error.kind() != ErrorKind::NotFound
                {
                    return Err(system_error(&format!("remove {lock}"), &error));
                }
            }
            call(&self.drbdsetup().args(["detach", &minor.to_string(), "--force"]))?;
        }
        Ok(())
    }

    /// Before `adjust`, which opens them again: ends the links that are
    /// [half made](holdfast_model::drbd::Peer::is_half_made). Busy if a disk was Negotiating: what was planned
    /// may not hold any more.
    pub(super) fn end_half_made_links(&self, resource: &str, found: Resource) -> Result<Resource, StepError> {
        if !negotiating(&found).is_empty() {
            // The plan sees only the worst of a volume's devices, which may be a Diskless one.
            if self.is_9() {
                self.end_attach(resource)?;
            }
            let text = format!("{resource} waits for its peers to reply after attaching its disk");
            return Err(StepError { class: StepClass::Busy, text });
        }
        let half_made = found.peers.iter().filter(|(_, peer)| peer.is_half_made() && self.is_9());
        let half_made: Vec<String> = half_made.map(|(id, _)| id.to_string()).collect();
        for node_id in &half_made {
            log::warn!(
                "{resource}: DRBD missed the state of peer {node_id}'s disk: reconnecting to that peer"
            );
            // Refused while a Primary needs that vote. It may have another once `adjust` has opened the links.
            if let Err(error) = call(&self.drbdsetup().args(["disconnect", resource, node_id])) {
                log::info!(
                    "{resource} keeps its half-established peer connection for now, because disconnecting \
                     failed: {error}"
                );
            }
        }
        if half_made.is_empty() { Ok(found) } else { self.needed_each(resource) }
    }

    /// See [`Step::LinkAnew`](holdfast_model::step::Step::LinkAnew). As a rule the answer is only late, and
    /// nothing is done.
    pub fn link_anew(&self, resource: &str, node_id: u8, under: Option<u8>) -> Result<(), StepError> {
        let peer = |found: Resource| found.peers.get(&node_id).cloned().unwrap_or_default();
        for look in 0..=ANSWER_LOOKS {
            if look > 0 {
                sleep(LOOK_PAUSE);
            }
            if !needs_reconnect(&self.needed_each(resource)?, node_id, under) {
                return Ok(());
            }
        }
        log::warn!(
            "{resource}: DRBD does not begin its resync with peer {node_id}: reconnecting to that peer"
        );
        // Whatever comes between: the kernel has not what the file says before it is adjusted.
        self.unadjust(resource)?;
        call(&self.drbdsetup().args(["resource-options", resource, "--on-no-quorum=suspend-io"]))?;
        let id = node_id.to_string();
        let cut = call(&self.drbdsetup().args(["disconnect", "--force", resource, &id]));
        let linked = cut.and_then(|()| call(&self.drbdsetup().args(["connect", resource, &id])));
        for _ in 0..LINK_LOOKS {
            if peer(self.needed_each(resource)?).connection == ConnectionState::Connected {
                break;
            }
            sleep(LOOK_PAUSE);
        }
        linked.and(self.adjust(resource, &[], false))
    }

    /// Demotes a Primary. If that had kept its quorum without any peer, it may have refused a connection that the peer had
    /// committed, and neither side tries again (`FATAL: Local commit of prepared`). So its links start over.
    ///
    /// # Errors
    /// Those of [`Drbd::demote_patiently`]. `adjust` opens a link that stays closed.
    pub(super) fn demote_for_peers(&self, resource: &str) -> Result<(), StepError> {
        let is_alone = |it: &Resource| {
            it.role == Role::Primary && !it.lacks_quorum() && !it.peers.values().any(Peer::is_connected)
        };
        let was_alone =
            self.look(resource).ok().flatten().is_some_and(|it| it.peers.len() > 1 && is_alone(&it));
        self.demote_patiently(resource)?;

        if was_alone && let Err(error) = self.restart_connecting(resource) {
            log::warn!("the links of {resource} could not be started over: {error}");
        }
        Ok(())
    }

    fn restart_connecting(&self, resource: &str) -> Result<(), StepError> {
        let peers = self.needed(resource)?.peers;
        for (node_id, _) in peers.iter().filter(|(_, peer)| peer.connection == ConnectionState::Connecting) {
            let id = node_id.to_string();
            call(&self.drbdsetup().args(["disconnect", "--force", resource, &id]))?;
            call(&self.drbdsetup().args(["connect", resource, &id]))?;
        }
        Ok(())
    }

    /// Reconnects if the peer's bitmap does not come and the volume stays unused.
    ///
    /// A DRBD that would then [clear the marked blocks](CLEARED_MARKS) needs a new generation, which it creates only
    /// without any link. Others get none: it also makes them forget what absent copies lack (commit 48820b17c).
    pub(super) fn restart_resync(&self, resource: &str, node_id: u8) -> Result<(), StepError> {
        let mut found = Resource::default();
        for _ in 0..ANSWER_LOOKS {
            sleep(LOOK_PAUSE);
            found = self.needed_each(resource)?;
            let is_source =
                !found.has_primary() && found.devices.values().all(|it| it.disk == DiskState::UpToDate);
            if !is_source || !found.peers.get(&node_id).is_some_and(Peer::reconciles) {
                return Ok(());
            }
        }
        log::warn!("{resource}: DRBD on peer {node_id} has not joined the resync: restarting it");
        let needs_generation = self.version().is_none_or(|it| it.has(&CLEARED_MARKS));
        let open =
            found.peers.iter().filter(|(id, it)| needs_generation && **id != node_id && !it.is_standalone());
        // That peer goes last, so that an earlier failure leaves the marks as they are.
        let ids = Vec::from_iter(open.map(|(id, _)| id).chain([&node_id]).map(u8::to_string));
        for id in &ids {
            call(&self.drbdsetup().args(["disconnect", "--force", resource, id]))?;
        }
        for device in found.devices.values().filter(|_| needs_generation) {
            call(&self.drbdsetup().args(["new-current-uuid", &device.minor.to_string()]))?;
        }
        ids.iter().rev().try_for_each(|id| call(&self.drbdsetup().args(["connect", resource, id])))
    }
}

fn needs_reconnect(found: &Resource, node_id: u8, under: Option<u8>) -> bool {
    let is_primary = |peer: &Peer| peer.role == Role::Primary && peer.has_good_copy();
    found.peers.get(&node_id).is_some_and(|peer| peer.lacks_bitmap() || peer.lacks_resync())
        && under.is_none_or(|id| found.peers.get(&id).is_some_and(is_primary))
}

/// The minors of the devices that wait for an answer.
fn negotiating(found: &Resource) -> Vec<u32> {
    found.devices.values().filter(|d| d.disk == DiskState::Negotiating).map(|d| d.minor).collect()
}

#[cfg(test)]
mod tests {
    use holdfast_model::drbd::{PeerDevice, ReplicationState};

    use super::*;

    #[test]
    fn a_reconnect_is_dropped_when_the_primary_that_justified_it_changes() {
        let peer = |role, disk, replication| Peer {
            role,
            connection: ConnectionState::Connected,
            devices: [(0, PeerDevice { disk, replication, ..PeerDevice::default() })].into(),
            ..Peer::default()
        };
        for (role, disk, is_needed) in [
            (Role::Primary, DiskState::UpToDate, true),
            (Role::Secondary, DiskState::UpToDate, false),
            (Role::Primary, DiskState::Diskless, false),
        ] {
            let target = peer(Role::Secondary, DiskState::Consistent, ReplicationState::WFBitMapS);
            let peers = [(1, target), (2, peer(role, disk, ReplicationState::Established))].into();
            let found = Resource { peers, ..Resource::default() };
            assert_eq!(needs_reconnect(&found, 1, Some(2)), is_needed, "{role:?} {disk:?}");
            assert!(needs_reconnect(&found, 1, None) && !needs_reconnect(&found, 2, None));
        }
    }
}
