//! DRBD 9: maintains [`MissedWrites`].
//!
//! A kernel without its disk still votes, so writes may be on fewer than half of the copies. The metadata on that disk
//! knows nothing of them: the copy comes back UpToDate, and forms a majority with another stale one.

use std::collections::BTreeSet;

use super::lost_copies::LostCopies;
use crate::core::{
    model::{
        drbd::{DiskState, DrbdVersion, Peer, Resource, Role},
        intent::{Assignment, Leg},
        report::{Report, missed_writes::MissedWrites},
        values::names::{BoxName, VolumeId},
    },
    world::{World, replica::Replica},
};

/// A volume's new record. None deletes it.
pub type Update = (VolumeId, Option<MissedWrites>);

/// What the other boxes say about a loss that no daemon [witnessed](MissedWrites::unwitnessed).
pub enum Testimony {
    /// Another copy was in sync at the time.
    Covered,
    /// The lost copy may be the newest.
    Alone,
}

/// One box's records, with the facts from which their updates follow.
pub struct Records<'a> {
    /// All boxes.
    pub world: World<'a>,
    /// This box.
    pub me: &'a BoxName,
    /// Its report, which holds the records.
    pub mine: &'a Report,
    /// Its lost copies.
    pub lost: &'a LostCopies,
}

impl Records<'_> {
    /// The kernel has `new`. Without `old`, its history is unknown.
    pub fn on_change(&self, old: Option<&Resource>, new: &Resource) -> Option<Update> {
        let a = self.tracked(&new.name)?;
        let (own, known) = (a.legs.get(self.me)?, self.mine.missed_writes.get(&a.id));
        let covered = old.filter(|_| !self.lost.alone().contains(&a.resource));
        let now = after(known, a, own, old, new).or_else(|| apart(a, own, covered?, new));
        (now.as_ref() != known).then(|| (a.id.clone(), now))
    }

    fn tracked(&self, resource: &str) -> Option<&Assignment> {
        let nine = self.mine.drbd_version.is_some_and(DrbdVersion::is_9);
        self.world.intent.assignment_of(resource).filter(|a| nine && !a.is_meta())
    }

    /// The kernel has voted without its disk while no daemon watched. Unless all recorded copies are connected now, one
    /// may have been away while another was written.
    pub fn on_unwatched_vote(&self, found: &Resource) -> Option<Update> {
        let a = self.world.intent.assignment_of(&found.name)?;
        let known = self.mine.missed_writes.get(&a.id)?;
        let is_linked = |id: &u8| found.peers.get(id).is_some_and(Peer::has_good_copy);
        let is_due = found.disk_of(a.minor) == Some(DiskState::Diskless)
            && known.copies.len() > 1
            && !known.copies.iter().all(is_linked);
        is_due.then(|| (a.id.clone(), Some(MissedWrites { unwitnessed: true, ..known.clone() })))
    }

    /// A kernel that [voted for some copies](MissedWrites::voted_for) has stopped unobserved, as in a power cut.
    pub fn on_boot(&self) -> Vec<Update> {
        let narrowed = |(id, known): (&VolumeId, &MissedWrites)| {
            let (up, a) = (self.mine.drbd.known()?, self.world.intent.assignments.get(id)?);
            let is_due = !known.voted_for.is_empty() && !known.unwitnessed && !up.contains_key(&a.resource);
            let (copies, voted_for) = (known.voted_for.clone(), BTreeSet::new());
            is_due.then(|| (id.clone(), Some(MissedWrites { copies, voted_for, ..known.clone() })))
        };
        self.mine.missed_writes.iter().filter_map(narrowed).collect()
    }

    /// This box should have a copy of the resource, and has no record of losing it.
    pub fn is_unaccounted(&self, found: &Resource) -> bool {
        self.tracked(&found.name).is_some_and(|a| {
            let has_copy = a.replicas().any(|on| on == self.me) && found.device_of(a.minor).is_some();
            a.born && has_copy && !self.mine.missed_writes.contains_key(&a.id)
        })
    }

    /// The disk was lost while no daemon watched, and no good copy is connected: any other may have been written since.
    pub fn on_unwatched_loss(&self, found: &Resource) -> Option<Update> {
        let a = self.world.intent.assignment_of(&found.name)?;
        let all = self.world.intent.with_leaving(a);
        let others = all.legs.iter().filter(|(on, leg)| *on != self.me && leg.pool.is_some());
        let copies: BTreeSet<u8> = others.map(|(_, leg)| leg.node_id).collect();
        // Of two copies, the box's own store or its kernel may know that this one was lost last.
        let went_before = |id: &u8| {
            let disk = found.peers.get(id).and_then(Peer::disk);
            self.mine.alone.contains(&found.name)
                || matches!(disk, Some(DiskState::Inconsistent | DiskState::Outdated))
        };
        let is_open = copies.len() > 1 || !copies.iter().all(went_before);
        let known = MissedWrites { copies, whole: true, unwitnessed: true, ..MissedWrites::default() };
        (is_open && found.disk_of(a.minor) == Some(DiskState::Diskless)).then(|| (a.id.clone(), Some(known)))
    }

    /// A new LV replaces the lost one. The record stays: a stale copy must not get this one's vote either.
    pub fn on_new_lv(&self, id: &VolumeId) -> Option<Update> {
        let known = self.mine.missed_writes.get(id).filter(|known| known.whole)?;
        Some((id.clone(), Some(MissedWrites { whole: false, ..known.clone() })))
    }

    /// Deletes the records of volumes that no longer have a leg on this box.
    pub fn expired(&self) -> Vec<Update> {
        let has_leg =
            |id| self.world.intent.assignments.get(id).is_some_and(|a| a.legs.contains_key(self.me));
        self.mine.missed_writes.keys().filter(|id| !has_leg(*id)).map(|id| (id.clone(), None)).collect()
    }

    /// See [`Testimony`]. None: no box can tell yet.
    pub fn testimony(&self, a: &Assignment, known: &MissedWrites, now_ms: u64) -> Option<Testimony> {
        let linked =
            || Replica::copies(&self.world, a).filter(|copy| known.copies.contains(&copy.leg.node_id));
        let is_diskless =
            self.mine.resource(&a.resource).and_then(Resource::disk) == Some(DiskState::Diskless);
        // Otherwise its box may have died before the loss.
        let has_noticed = |copy: &Replica<'_>| {
            !Replica::of(&self.world, a, self.me).is_some_and(|own| is_diskless && copy.sees_good(&own))
        };
        if linked().any(|copy| copy.has_quorum() && !copy.lacks_votes() && has_noticed(&copy))
            || self.lost.is_surely_covered(&a.resource, now_ms)
        {
            return Some(Testimony::Covered);
        }
        (is_diskless && !known.apart && linked().any(|copy| copy.lacks_votes())).then_some(Testimony::Alone)
    }

    /// A recorded copy has lost its disk too. The copies in its own record have all its data, so they are added.
    pub fn inherited(&self) -> Vec<Update> {
        if self.world.reports.iter().all(|(on, report)| on == self.me || report.missed_writes.is_empty()) {
            return Vec::new();
        }
        let grown = |(id, known): (&VolumeId, &MissedWrites)| {
            let a = self.world.intent.assignments.get(id)?;
            let (all, own) = (self.world.intent.with_leaving(a), a.legs.get(self.me)?.node_id);
            let is_lost = |copy: &Replica<'_>| {
                known.copies.contains(&copy.leg.node_id) && copy.disk() == Some(DiskState::Diskless)
            };
            let theirs =
                Replica::copies(&self.world, &all).filter(is_lost).filter_map(|copy| copy.missed_writes());
            let mut next = theirs.filter(|theirs| !theirs.unwitnessed).flat_map(|theirs| &theirs.copies);
            let next = next.find(|next| **next != own && !known.copies.contains(next))?;
            let copies = known.copies.iter().chain([next]).copied().collect();
            Some((id.clone(), Some(MissedWrites { copies, ..known.clone() })))
        };
        self.mine.missed_writes.iter().filter_map(grown).collect()
    }
}

/// What is known once the kernel has `new` in the place of `old`. None: the copy here lacks nothing that
/// DRBD does not know of.
fn after(
    known: Option<&MissedWrites>,
    a: &Assignment,
    own: &Leg,
    old: Option<&Resource>,
    new: &Resource,
) -> Option<MissedWrites> {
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
    let unwitnessed =
        known.map_or(old.is_none() || new.peers.values().any(writes_without_copy), |known| known.unwitnessed);
    let used = known.is_some_and(|known| known.used) || is_lost && is_written;
    let is_linked = |id: &&u8| new.peers.get(id).is_some_and(Peer::has_good_copy);
    let mut voted_for: BTreeSet<u8> = copies.iter().filter(is_linked).copied().collect();
    if !is_lost || new.lacks_quorum() || voted_for == copies {
        voted_for.clear();
    }
    let mut roles = new.peers.iter().map(|(id, peer)| (*id, peer.role)).chain([(own.node_id, new.role)]);
    let primary = roles.find(|(_, role)| *role == Role::Primary).map(|(id, _)| id).or_else(|| known?.primary);
    (!copies.is_empty()).then_some(MissedWrites {
        copies,
        whole,
        unwitnessed,
        used,
        apart,
        voted_for,
        primary,
    })
}

/// The disk goes while no good copy is linked. Some other copy has all that was on it; of several, it is not
/// known which. None: there is one at most, or no disk goes.
fn apart(a: &Assignment, own: &Leg, old: &Resource, new: &Resource) -> Option<MissedWrites> {
    let had = old.disk_of(a.minor).filter(|disk| disk.has_data() || *disk == DiskState::Inconsistent)?;
    let others = a.legs.values().filter(|leg| leg.pool.is_some() && leg.node_id != own.node_id);
    let copies: BTreeSet<u8> = others.map(|leg| leg.node_id).collect();
    let is_lost = new.device_of(a.minor).is_some_and(|device| !device.client && is_gone(device.disk));
    let is_due = a.born && is_lost && copies.len() > 1;
    is_due.then_some(MissedWrites {
        copies,
        whole: had.has_data(),
        unwitnessed: true,
        apart: true,
        ..MissedWrites::default()
    })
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
