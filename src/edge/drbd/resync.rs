//! Resyncs of the blocks that DRBD has marked as out of sync.

use std::thread::sleep;

use holdfast_model::{
    drbd::{DiskState, Peer, Resource, Role, fence},
    step::{StepError, errors::refused},
    storage::fallback,
};

use super::{Drbd, LOOK_PAUSE, answers::ANSWER_LOOKS, call};

fn marked_kib(peer: &Peer) -> u64 {
    peer.devices.values().map(|device| device.out_of_sync_kib).sum()
}

/// The numbers of the devices whose marked blocks this box is to send to that peer.
///
/// Two copies that lose their Primary each see the other as Consistent for a moment. If both began a resync, both would
/// stay Inconsistent, and DRBD does not prevent that. A copy is also Outdated for a moment before it syncs from a third.
/// So the state has to last unless this box writes, and twice as long on the box that yields.
fn overlooked_devices(
    mut found: Resource,
    node_id: u8,
    yields: bool,
    mut look_again: impl FnMut() -> Result<Resource, StepError>,
) -> Result<Vec<u16>, StepError> {
    let mut looks = ANSWER_LOOKS * (1 + u32::from(yields));
    loop {
        // Another box may have become Primary since the step was planned.
        let is_source = found.devices.values().all(|device| device.disk == DiskState::UpToDate)
            && (found.role == Role::Primary || !found.has_primary());
        let peer = found.peers.get(&node_id).filter(|_| is_source);
        let due = Vec::from_iter(peer.iter().flat_map(|it| &it.devices).filter(|(_, it)| it.is_overlooked()));
        if due.is_empty() || found.role == Role::Primary || looks == 0 {
            return Ok(due.into_iter().map(|(nr, _)| *nr).collect());
        }
        (found, looks) = (look_again()?, looks - 1);
    }
}

impl Drbd {
    /// The resource's .res file, and the KiB that a resync is about to overwrite. None: it has begun, or the copy
    /// was Inconsistent before.
    ///
    /// # Errors
    /// The file is not ours, or the kernel does not have the resource.
    pub fn pending_resync(&self, resource: &str) -> Result<Option<(String, u64)>, StepError> {
        let (text, found) = (self.file(resource)?, self.with_marks(resource)?);
        let kib = found.peers.values().map(marked_kib).max().unwrap_or_default();
        Ok(fallback::is_intact(&found).then_some((text, kib)))
    }

    /// One other copy gets the blocks that a comparison has marked. It is Inconsistent meanwhile, so further
    /// copies wait for the next call.
    ///
    /// # Errors
    /// The volume is in use on another box and `while_used` is not set, or DRBD refuses.
    pub fn invalidate_remote(&self, resource: &str, while_used: bool) -> Result<(), StepError> {
        self.file(resource)?;
        let found = self.with_marks(resource)?;
        // Somebody may have opened it since that was decided.
        if !while_used && found.peers.values().any(|peer| peer.role == Role::Primary) {
            return Err(refused(format!(
                "{resource} is used on another box, and resyncing from this copy would change the data in \
                 use there"
            )));
        }
        if !self.is_9() {
            return self.reconnect_as_newer(resource, &found.as_one());
        }
        let differs = |(_, peer): &(&u8, &Peer)| peer.has_good_copy() && marked_kib(peer) > 0;
        let Some((id, peer)) = found.peers.iter().find(differs) else { return Ok(()) };
        let mut marked = peer.devices.iter().filter(|(_, device)| device.out_of_sync_kib > 0);
        marked.try_for_each(|(nr, _)| self.send_marked(resource, *id, *nr))
    }

    /// See [`Step::ResyncOverlooked`](holdfast_model::step::Step::ResyncOverlooked).
    ///
    /// # Errors
    /// What drbdsetup says.
    pub fn resync_overlooked(&self, resource: &str, node_id: u8, yields: bool) -> Result<(), StepError> {
        let found = self.needed_each(resource)?;
        if found.peers.get(&node_id).is_some_and(Peer::reconciles) {
            return self.restart_resync(resource, node_id);
        }
        let due = overlooked_devices(found, node_id, yields, || {
            sleep(LOOK_PAUSE);
            self.needed_each(resource)
        })?;
        due.into_iter().try_for_each(|nr| self.send_marked(resource, node_id, nr))
    }

    /// Starts a full resync of the Outdated devices to all other copies. Without it, those would become UpToDate
    /// together with this one (`sanitize_state` in drbd_state.c), whatever differs.
    pub(super) fn invalidate_outdated(&self, resource: &str, each: &Resource) -> Result<(), StepError> {
        if !each.clone().as_one().is_outdated_everywhere() {
            return Err(refused(format!("the copies of {resource} are no longer all Outdated and unused")));
        }
        for (id, peer) in &each.peers {
            for (nr, _) in peer.devices.iter().filter(|(_, device)| device.disk == DiskState::Outdated) {
                call(&self.drbdsetup().args([
                    "invalidate-remote",
                    resource,
                    &id.to_string(),
                    &nr.to_string(),
                ]))?;
            }
        }
        Ok(())
    }

    fn send_marked(&self, resource: &str, node_id: u8, device_nr: u16) -> Result<(), StepError> {
        let cmd = self.drbdsetup().args(["invalidate-remote", resource]);
        call(&cmd.args([&node_id.to_string(), &device_nr.to_string(), "--reset-bitmap=no"]))
    }

    /// 8.4's `invalidate-remote` resyncs the whole device. But a Primary that disconnects starts a new data
    /// generation, and sends only the marked blocks when it reconnects.
    fn reconnect_as_newer(&self, resource: &str, found: &Resource) -> Result<(), StepError> {
        if !fence::has_met(found) {
            return Err(refused(format!(
                "the copies of {resource} are not connected and UpToDate, so their out-of-sync blocks \
                 cannot be repaired now"
            )));
        }
        self.promote(resource)?;
        let tell = |verb| call(&self.drbdadm(resource).args([verb, resource]));
        let reconnected = tell("disconnect").and_then(|()| tell("connect"));
        if found.role == Role::Primary { reconnected } else { self.step_down(resource).and(reconnected) }
    }

    fn with_marks(&self, resource: &str) -> Result<Resource, StepError> {
        let found = self.look_with(resource, &["--statistics"])?;
        found.ok_or_else(|| refused(format!("the kernel has no resource {resource}")))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_model::drbd::{Device, PeerDevice, ReplicationState};

    use super::*;

    /// An UpToDate copy with an idle link to peer 1.
    fn seeing(role: Role, disk: DiskState) -> Resource {
        let device = PeerDevice { disk, replication: ReplicationState::Established, ..PeerDevice::default() };
        Resource {
            role,
            devices: [(0, Device { disk: DiskState::UpToDate, ..Device::default() })].into(),
            peers: [(1, Peer { devices: [(0, device)].into(), ..Peer::default() })].into(),
            ..Resource::default()
        }
    }

    #[test]
    fn two_copies_that_lose_their_primary_do_not_invalidate_each_other() -> Result<(), StepError> {
        use DiskState::{Consistent, Inconsistent, Outdated, UpToDate};
        use Role::{Primary, Secondary};
        for (role, [first, later], yields, expected) in [
            (Secondary, [Consistent, UpToDate], false, (vec![], 1)),
            (Secondary, [Consistent, Consistent], false, (vec![0], ANSWER_LOOKS)),
            (Secondary, [Consistent, Consistent], true, (vec![0], 2 * ANSWER_LOOKS)),
            (Secondary, [Outdated, Inconsistent], false, (vec![], 1)),
            (Secondary, [Outdated, Outdated], false, (vec![0], ANSWER_LOOKS)),
            (Primary, [Consistent, Consistent], true, (vec![0], 0)),
        ] {
            let mut looks = 0;
            let due = overlooked_devices(seeing(role, first), 1, yields, || {
                looks += 1;
                Ok(seeing(role, later))
            })?;
            assert_eq!((due, looks), expected, "{role:?} {first:?} {later:?} {yields}");
        }
        Ok(())
    }
}
