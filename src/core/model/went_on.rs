//! DRBD 9: the copies that went on while a box's own was without its disk.
//!
//! A kernel without its disk still votes, so writes may be on fewer than half of the copies. The metadata on
//! that disk knows nothing of it: the copy comes back UpToDate, and is a majority with one that was away. So
//! the box keeps in its own store who went on. What must not go in: what it does about that (`plan`).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{
    drbd::{DiskState, Peer, Resource, Role},
    intent::{Assignment, Leg},
};

/// What a box knows of a volume from when its copy lost its disk until that is in step again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WentOn {
    /// The node ids of the copies that have all that was written with this box's vote.
    pub copies: BTreeSet<u8>,
    /// The copy here was whole when it was seen last: an operator may choose it.
    pub whole: bool,
    /// Some of these copies may have been away: no daemon saw the loss and all that came after it, or a box without
    /// a copy was writing then.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unwitnessed: bool,
    /// The volume may have been in use since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub used: bool,
    /// No good copy was linked at the loss, which is then unwitnessed. Some other had all that was here.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub apart: bool,
    /// Those of `copies` that have the kernel's vote now, if another is away. They may be written a moment before the
    /// daemon hears of that, so after a boot only they count.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub voted_for: BTreeSet<u8>,
}

impl WentOn {
    /// What is known once the kernel has `new` in the place of `old`. None: the copy here lacks nothing that
    /// DRBD does not know of.
    pub fn after(
        known: Option<&Self>,
        a: &Assignment,
        old: Option<&Resource>,
        new: &Resource,
    ) -> Option<Self> {
        // A box that has given its lost copy up votes until the others know, and may get that copy back.
        let Some(device) = new.device_of(a.minor).filter(|device| !device.client || known.is_some()) else {
            return known.cloned();
        };
        let is_lost = is_gone(device.disk);
        let is_served = new.has_primary() && !new.lacks_quorum();
        let has_missed_none = is_served && known.is_some_and(|known| !known.used);
        if device.disk == DiskState::UpToDate && (has_missed_none || new.peers.values().any(Peer::has_same))
            || known.is_none() && !is_lost
        {
            return None;
        }
        let good = new.peers.iter().filter(|(_, peer)| peer.has_good_copy());
        let mut copies: BTreeSet<u8> = good.map(|(id, _)| *id).collect();
        // A copy that was away calls itself UpToDate, too.
        match (known, old) {
            (Some(known), _) if copies.is_disjoint(&known.copies) && !is_served => copies.clear(),
            (None, Some(old)) if new.lacks_quorum() => copies.retain(|id| was_as_new(old, *id)),
            (Some(_) | None, _) => {}
        }
        let apart = known.is_some_and(|known| known.apart);
        let is_unsure = apart || known.is_some_and(|known| known.unwitnessed);
        let is_written = may_be_written(a, new) && !(is_unsure && new.lacks_quorum());
        if copies.is_empty() || old.is_some() && !is_written {
            copies.extend(known.iter().flat_map(|known| &known.copies));
        }
        let mut disks = [Some(new), old].into_iter().flatten().filter_map(|r| r.disk_of(a.minor));
        let seen = disks.find(|disk| disk.has_data() || *disk == DiskState::Inconsistent);
        let whole = seen.map(|disk| disk != DiskState::Inconsistent);
        let whole = whole.unwrap_or(known.is_some_and(|known| known.whole));
        let unwitnessed = known
            .map_or(old.is_none() || new.peers.values().any(writes_without_copy), |known| known.unwitnessed);
        let used = known.is_some_and(|known| known.used) || is_lost && is_written;
        let is_linked = |id: &&u8| new.peers.get(id).is_some_and(Peer::has_good_copy);
        let mut voted_for: BTreeSet<u8> = copies.iter().filter(is_linked).copied().collect();
        if !is_lost || new.lacks_quorum() || voted_for == copies {
            voted_for.clear();
        }
        (!copies.is_empty()).then_some(Self { copies, whole, unwitnessed, used, apart, voted_for })
    }

    /// The disk goes while no good copy is linked. Some other copy has all that was on it; of several, it is not
    /// known which. None: there is one at most, or no disk goes.
    pub fn apart(a: &Assignment, own: &Leg, old: &Resource, new: &Resource) -> Option<Self> {
        let had = old.disk_of(a.minor).filter(|disk| disk.has_data() || *disk == DiskState::Inconsistent)?;
        let others = a.legs.values().filter(|leg| leg.pool.is_some() && leg.node_id != own.node_id);
        let copies: BTreeSet<u8> = others.map(|leg| leg.node_id).collect();
        let is_lost = new.device_of(a.minor).is_some_and(|device| !device.client && is_gone(device.disk));
        let is_due = a.born && is_lost && copies.len() > 1;
        is_due.then_some(Self {
            copies,
            whole: had.has_data(),
            unwitnessed: true,
            apart: true,
            ..Self::default()
        })
    }
}

/// This peer had all that the copy here had.
fn was_as_new(old: &Resource, node_id: u8) -> bool {
    let is_as_new =
        if old.disk() == Some(DiskState::UpToDate) { Peer::has_same } else { Peer::has_good_copy };
    !old.disk().is_some_and(is_gone) && old.peers.get(&node_id).is_some_and(is_as_new)
}

fn is_gone(disk: DiskState) -> bool {
    matches!(disk, DiskState::Failed | DiskState::Detaching | DiskState::Diskless)
}

/// Such a peer may have dropped a dead copy, and written here alone, before this kernel notices the same.
fn writes_without_copy(peer: &Peer) -> bool {
    peer.is_connected() && peer.role == Role::Primary && !peer.has_good_copy()
}

/// Somebody is Primary, or a box without a copy may be and is not seen from here.
fn may_be_written(a: &Assignment, resource: &Resource) -> bool {
    let is_unseen = |id: u8| !resource.peers.get(&id).is_some_and(Peer::is_connected);
    resource.has_primary() || a.legs.values().any(|leg| leg.pool.is_none() && is_unseen(leg.node_id))
}
