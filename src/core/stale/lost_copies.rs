//! Whether a copy that lost its disk was the newest one, or another copy had all its data.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::model::drbd::{
    ConnectionState, Device, DiskState, Peer, PeerDevice, Resource, Role, numbers::META_NAME,
};

/// DRBD has noticed a dead peer by then: in holdfast's files `ping-int` and `ping-timeout` add up to 12 s at most.
const NOTICED_MS: u64 = 30_000;

/// Sets of resource names, all about the copies on this box. [The parent module](super) says when each expires.
#[derive(Clone, Debug, Default)]
pub struct LostCopies {
    /// The copy was lost while another had all its data.
    covered: BTreeSet<String>,
    /// When that happened, as long as a good copy has been connected ever since.
    covered_ms: BTreeMap<String, u64>,
    /// Another copy may have been written while this one was lost.
    behind: BTreeSet<String>,
    /// The copy may have been written while no other was in sync, also before this daemon started.
    unreplicated: BTreeSet<String>,
    /// The copy was lost in that state, so it may be the newest.
    alone: BTreeSet<String>,
    /// The copy is being removed, and was taken down once another had all its data.
    spared: BTreeSet<String>,
}

impl LostCopies {
    /// The kernel has this resource, and how it came to that is not known. `unaccounted`: if its copy here is
    /// lost, nothing tells who has what was in it.
    pub fn resource_found(&mut self, found: &Resource, unaccounted: bool) {
        let name = &found.name;
        self.note_written_elsewhere(found, Peer::has_good_copy);
        // The other copy may have gone after the one here. Had it gone first, 8.4 would have frozen.
        if name != META_NAME && !found.is_frozen_by("fencing") {
            self.note_written_elsewhere(found, |peer| {
                peer.disk().is_none_or(|disk| disk == DiskState::DUnknown)
            });
        }
        if is_attached(found) {
            self.alone.remove(name);
        }
        if is_attached(found) && !is_covered(found) && (is_whole(found) || found.has_primary()) {
            self.unreplicated.insert(name.clone());
        }
        let is_lost = found.device().is_some_and(|device| device.disk == DiskState::Diskless);
        if is_lost && unaccounted && !found.peers.values().any(Peer::has_good_copy) {
            self.alone.insert(name.clone());
        }
    }

    /// It is Primary without its disk, and writes may have gone to a peer that `served`.
    fn note_written_elsewhere(&mut self, resource: &Resource, served: fn(&Peer) -> bool) {
        let is_lost = resource.device().is_some_and(|device| device.is_diskless() && !device.client);
        if is_lost && resource.role == Role::Primary && resource.peers.values().any(served) {
            self.behind.insert(resource.name.clone());
        }
    }

    /// The kernel tells of a resource.
    pub fn resource_changes(
        &mut self,
        name: &str,
        old: Option<&Resource>,
        new: Option<&Resource>,
        now_ms: u64,
    ) {
        new.into_iter().for_each(|new| self.note_written_elsewhere(new, Peer::has_good_copy));
        if !new.is_some_and(|new| new.peers.values().any(Peer::has_good_copy)) {
            self.covered_ms.remove(name);
        }
        if old.is_none() {
            self.spared.remove(name);
        }
        if let Some(new) = new.filter(|new| is_attached(new)) {
            if is_covered(new) {
                self.unreplicated.remove(name);
                self.behind.remove(name);
            } else if old.is_none() && is_whole(new) || new.has_primary() {
                self.unreplicated.insert(name.to_owned());
            }
        }
        match new.and_then(|new| Some((new, new.devices.get(&0)?.disk))) {
            Some((new, DiskState::Failed | DiskState::Detaching | DiskState::Diskless)) => {
                let good = |device: &PeerDevice| device.disk == DiskState::UpToDate;
                let torn = new.devices.get(&0).is_some_and(|device| device.torn);
                if torn && new.role == Role::Primary && !linked(new, good) {
                    // What is left of it is written without the others.
                    self.covered.remove(name);
                }
                if old.is_some_and(|old| is_attached(old) && is_covered(old)) && linked(new, good) {
                    self.covered.insert(name.to_owned());
                    self.covered_ms.insert(name.to_owned(), now_ms);
                } else if old.is_some_and(is_attached)
                    && (self.unreplicated.contains(name) || name == META_NAME)
                {
                    self.alone.insert(name.to_owned());
                }
            }
            // It may be detached again before it is compared.
            Some((_, DiskState::Attaching | DiskState::Negotiating)) => {}
            Some((new, _)) => {
                if self.covered.remove(name) && !is_covered(new) {
                    self.behind.insert(name.to_owned());
                }
                self.alone.remove(name);
            }
            // Taken down: what became of the copy stays so.
            None => {}
        }
    }

    /// Whether others have what was in lost copies is not known any more.
    pub fn forget(&mut self) {
        self.covered.clear();
        self.spared.clear();
    }

    /// The copy that leaves was compared with another, and taken down.
    pub fn spare(&mut self, resource: &str) {
        self.spared.insert(resource.to_owned());
    }

    /// Its LV is removed.
    pub fn forget_spared(&mut self, resource: &str) {
        self.spared.remove(resource);
    }

    /// It was taken down so, and has not been up since.
    pub fn was_spared(&self, resource: &str) -> bool {
        self.spared.contains(resource)
    }

    /// The LV of a new volume was made or removed: what was written here under that name before is not in it.
    pub fn copy_is_new(&mut self, resource: &str) {
        self.unreplicated.remove(resource);
    }

    /// The lost copy here may be the newest; whether that is news.
    pub fn note_alone(&mut self, resource: &str) -> bool {
        self.covered.remove(resource);
        self.alone.insert(resource.to_owned())
    }

    /// Keeps only these resources in `alone`.
    pub fn keep_alone(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.alone.retain(|resource| is_kept(resource));
    }

    /// The resources whose lost copy here may be the newest.
    pub fn alone(&self) -> &BTreeSet<String> {
        &self.alone
    }

    /// The resources in which others may have gone on without the copy here.
    pub fn passed(&self) -> impl Iterator<Item = &String> {
        self.covered.union(&self.behind)
    }

    /// Others were written while the copy here was lost, or may have been, and it has not met them since.
    pub fn is_behind(&self, resource: &str) -> bool {
        self.behind.contains(resource)
    }

    /// What the lost copy of this resource had, another has.
    pub fn was_covered(&self, resource: &str) -> bool {
        self.covered.contains(resource)
    }

    /// The link to that other copy has stood for so long since that it was not dead at the loss.
    pub fn is_surely_covered(&self, resource: &str, now_ms: u64) -> bool {
        self.was_covered(resource)
            && self.covered_ms.get(resource).is_some_and(|ms| now_ms >= ms + NOTICED_MS)
    }
}

/// The kernel has a disk below this resource, in any settled state.
pub fn is_attached(resource: &Resource) -> bool {
    let attached = [DiskState::UpToDate, DiskState::Inconsistent, DiskState::Outdated, DiskState::Consistent];
    resource.devices.get(&0).is_some_and(|device| attached.contains(&device.disk))
}

/// An Inconsistent copy is not whole, and so cannot be the newest.
fn is_whole(resource: &Resource) -> bool {
    resource.disk().is_some_and(DiskState::has_data)
}

fn linked(resource: &Resource, is: impl Fn(&PeerDevice) -> bool) -> bool {
    let linked = resource.peers.values().filter(|peer| peer.connection == ConnectionState::Connected);
    linked.filter_map(|peer| peer.devices.get(&0)).any(is)
}

/// Another copy is linked, and has all that this box's has.
pub fn is_covered(resource: &Resource) -> bool {
    let good = |device: &PeerDevice| device.disk == DiskState::UpToDate;
    match resource.devices.get(&0).map(|device| device.disk) {
        _ if resource.devices.get(&0).is_some_and(|device| device.torn) => linked(resource, good),
        Some(DiskState::UpToDate) => {
            linked(resource, |device| good(device) && device.replication.is_in_step())
        }
        Some(DiskState::Inconsistent) => linked(resource, good),
        Some(DiskState::Diskless | DiskState::Attaching | DiskState::Detaching | DiskState::Failed) => false,
        Some(DiskState::Negotiating | DiskState::Outdated | DiskState::Consistent) => false,
        Some(DiskState::DUnknown | DiskState::Other) | None => false,
    }
}

/// Whether a copy on a disk that is gone is to be let go of; false: it was. The error says why it stays.
pub fn is_to_be_detached(resource: &Resource) -> Result<bool, String> {
    if resource.devices.values().all(Device::is_diskless) {
        return Ok(false);
    }
    if is_covered(resource) {
        return Ok(true);
    }
    Err(format!(
        "no other copy of {} is known to have all of this copy's data, so this copy is kept",
        resource.name
    ))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(crate) mod tests {
    use super::*;
    use crate::core::model::drbd::ReplicationState;

    pub fn resource(mine: DiskState, connection: ConnectionState, theirs: DiskState) -> Resource {
        let device = Device { disk: mine, ..Device::default() };
        let replication = ReplicationState::Established;
        let theirs = PeerDevice { disk: theirs, replication, ..PeerDevice::default() };
        let peer = Peer { connection, devices: [(0, theirs)].into(), ..Peer::default() };
        Resource {
            name: "db".to_owned(),
            devices: [(0, device)].into(),
            peers: [(1, peer)].into(),
            ..Resource::default()
        }
    }

    #[test]
    fn a_copy_is_given_up_only_if_another_had_all_of_it_when_it_was_lost() {
        use ConnectionState::{Connected, Connecting};
        use DiskState::{Diskless, Failed, Inconsistent, Outdated, UpToDate};
        let cases = [
            (UpToDate, Connected, UpToDate, Connected, true),
            (Inconsistent, Connected, UpToDate, Connected, true),
            (UpToDate, Connecting, UpToDate, Connected, false),
            (UpToDate, Connected, UpToDate, Connecting, false),
            (UpToDate, Connected, Inconsistent, Connected, false),
            (Outdated, Connected, UpToDate, Connected, false),
        ];
        for (mine, then, theirs, now, covered) in cases {
            let (old, new) = (resource(mine, then, theirs), resource(Failed, now, theirs));
            let mut lost = LostCopies::default();
            lost.resource_changes("db", Some(&old), Some(&new), 0);
            assert_eq!(lost.was_covered("db"), covered, "{old:?}");
            let gone = resource(Diskless, Connecting, theirs);
            lost.resource_changes("db", Some(&new), Some(&gone), 0);
            assert_eq!(lost.was_covered("db"), covered, "it stays so, whatever becomes of the link");
            lost.resource_changes("db", Some(&gone), Some(&old), 0);
            assert!(!lost.was_covered("db"), "it has a copy again");
        }
        let (good, gone) = (resource(UpToDate, Connected, UpToDate), resource(Diskless, Connected, UpToDate));
        let back = resource(UpToDate, Connecting, UpToDate);
        let mut lost = LostCopies::default();
        lost.resource_changes("db", Some(&good), Some(&gone), 0);
        lost.resource_changes("db", Some(&gone), Some(&back), 0);
        assert!(lost.is_behind("db"), "it has not met the one that went on");
        lost.resource_changes("db", Some(&back), Some(&good), 0);
        assert!(!lost.is_behind("db"));
    }

    #[test]
    fn a_copy_that_lost_one_of_its_disks_while_it_was_alone_may_be_the_newest() {
        let whole = Resource {
            role: Role::Primary,
            ..resource(DiskState::UpToDate, ConnectionState::Connecting, DiskState::DUnknown)
        };
        let mut torn = whole.clone();
        let device = torn.devices.get_mut(&0).unwrap();
        (device.disk, device.torn) = (DiskState::Diskless, true);
        let mut lost = LostCopies::default();
        lost.resource_changes("db", None, Some(&whole), 0);
        lost.resource_changes("db", Some(&whole), Some(&torn), 1);
        assert!(lost.alone().contains("db") && !lost.was_covered("db"));
    }

    #[test]
    fn a_copy_that_may_be_the_newest_stays_so_when_its_attach_is_given_up() {
        use DiskState::{Attaching, DUnknown, Detaching, Diskless, Negotiating, UpToDate};
        let all = [UpToDate, Diskless, Attaching, Negotiating, Detaching, Diskless, UpToDate]
            .map(|mine| resource(mine, ConnectionState::Connecting, DUnknown));
        let mut lost = LostCopies::default();
        let alone = all.windows(2).map(|two| {
            lost.resource_changes(META_NAME, Some(&two[0]), Some(&two[1]), 0);
            lost.alone().contains(META_NAME)
        });
        assert_eq!(alone.collect::<Vec<_>>(), [true, true, true, true, true, false]);
    }
}
