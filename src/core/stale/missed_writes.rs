//! DRBD 9: maintains [`MissedWrites`].
//!
//! A kernel without its disk still votes, so writes may be on fewer than half of the copies. The metadata on that disk
//! knows nothing of them: the copy returns as UpToDate, and forms a majority with another stale one.
//!
//! [`events`] has the rules for a daemon that watches its kernel. Those here cover the times when none did.

mod events;

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{DiskState, DrbdVersion, Peer, Resource},
    intent::Assignment,
    report::{Report, missed_writes::MissedWrites},
    rule,
    values::names::{BoxName, VolumeId},
};

use super::lost_copies::LostCopies;
use crate::world::{World, replica::Replica};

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
        let replicated = old.filter(|_| !self.lost.alone().contains(&a.resource));
        let next = events::next(known, a, own, old, new)
            .or_else(|| events::lost_in_isolation(a, own, replicated?, new));
        (next.as_ref() != known).then(|| (a.id.clone(), next))
    }

    fn tracked(&self, resource: &str) -> Option<&Assignment> {
        let is_9 = self.mine.drbd_version.is_some_and(DrbdVersion::is_9);
        self.world.intent.assignment_of(resource).filter(|a| is_9 && !a.is_meta())
    }

    /// The daemon finds its kernel diskless, with a record of several copies. Unless all are connected and UpToDate, the record
    /// becomes unwitnessed.
    ///
    /// Prevents: while B's daemon is down, A goes down and C writes with B's vote. B's record still calls A current.
    pub fn on_unwatched_vote(&self, found: &Resource) -> Option<Update> {
        let a = self.world.intent.assignment_of(&found.name)?;
        let known = self.mine.missed_writes.get(&a.id).filter(|it| it.copies.len() > 1)?;

        let are_all_connected =
            known.copies.iter().all(|id| found.peers.get(id).is_some_and(Peer::has_good_copy));
        let is_due = found.disk_of(a.minor) == Some(DiskState::Diskless) && !are_all_connected;
        (is_due && rule::is_on("a record is in doubt after votes that no daemon saw"))
            .then(|| (a.id.clone(), Some(MissedWrites { unwitnessed: true, ..known.clone() })))
    }

    /// After a boot, a witnessed record keeps only the copies that [last had this box's vote](MissedWrites::voted_for).
    ///
    /// Prevents: A is down, and C writes with B's vote just before B loses power. B's record still calls A current.
    pub fn on_boot(&self) -> Vec<Update> {
        let narrow = |(id, known): (&VolumeId, &MissedWrites)| {
            let (up, a) = (self.mine.drbd.known()?, self.world.intent.assignments.get(id)?);
            let is_due = !known.voted_for.is_empty() && !known.unwitnessed && !up.contains_key(&a.resource);
            let (copies, voted_for) = (known.voted_for.clone(), BTreeSet::new());
            (is_due && rule::is_on("after a boot only the last copies with this vote count"))
                .then(|| (id.clone(), Some(MissedWrites { copies, voted_for, ..known.clone() })))
        };
        self.mine.missed_writes.iter().filter_map(narrow).collect()
    }

    /// This box should have a copy of the resource, and has no record of losing it.
    pub fn is_unaccounted(&self, found: &Resource) -> bool {
        self.tracked(&found.name).is_some_and(|a| {
            let has_copy = a.replicas().any(|on| on == self.me) && found.device_of(a.minor).is_some();
            a.born && has_copy && !self.mine.missed_writes.contains_key(&a.id)
        })
    }

    /// The daemon finds its kernel diskless, without a record. All other copies are listed, as unwitnessed. Of two copies, none
    /// is listed if the other is known to have failed first.
    ///
    /// Prevents: B loses its disk while its daemon is down, and C writes and fails. B's disk returns, and is taken for current.
    pub fn on_unwatched_loss(&self, found: &Resource) -> Option<Update> {
        let a = self.world.intent.assignment_of(&found.name)?;
        let all = self.world.intent.with_leaving(a);
        let others = all.legs.iter().filter(|(on, leg)| *on != self.me && leg.pool.is_some());
        let copies: BTreeSet<u8> = others.map(|(_, leg)| leg.node_id).collect();

        let may_be_stale = copies.len() > 1 || copies.iter().any(|id| !self.has_outlived(found, *id));
        let is_due = may_be_stale && found.disk_of(a.minor) == Some(DiskState::Diskless);
        let record = MissedWrites { copies, whole: true, unwitnessed: true, ..MissedWrites::default() };
        (is_due && rule::is_on("a loss that no daemon saw lists all other copies"))
            .then(|| (a.id.clone(), Some(record)))
    }

    /// The local store or the kernel knows that the copy here was lost after that peer.
    fn has_outlived(&self, found: &Resource, node_id: u8) -> bool {
        let disk = found.peers.get(&node_id).and_then(Peer::disk);
        self.mine.alone.contains(&found.name)
            || matches!(disk, Some(DiskState::Inconsistent | DiskState::Outdated))
    }

    /// A new LV replaces the lost one. The record stays, since a stale copy must not get this one's vote either.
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

    /// Resolves an unwitnessed record. The loss was covered if a listed copy has noticed it and has quorum with trusted votes,
    /// or if an UpToDate peer has stayed connected for long enough. The lost copy may be the newest if it is still detached, was
    /// not lost in isolation, and a listed one refuses a vote. None: no box can tell yet.
    ///
    /// Prevents: a diskless Primary has written only to the lost copy, and a stale one continues with this box's vote. Or the
    /// record stays in doubt, and the others never trust that vote.
    pub fn testimony(&self, a: &Assignment, known: &MissedWrites, now_ms: u64) -> Option<Testimony> {
        if !rule::is_on("other boxes resolve a record that is in doubt") {
            return None;
        }
        let listed = Vec::from_iter(
            Replica::copies(&self.world, a).filter(|it| known.copies.contains(&it.leg.node_id)),
        );
        let is_diskless =
            self.mine.resource(&a.resource).and_then(Resource::disk) == Some(DiskState::Diskless);

        // A box that still shows the lost copy as UpToDate may have died before the loss.
        let lost = Replica::of(&self.world, a, self.me).filter(|_| is_diskless);
        let has_outlived_loss = |copy: &Replica<'_>| {
            copy.has_quorum() && !copy.lacks_votes() && !lost.is_some_and(|it| copy.sees_good(&it))
        };
        if listed.iter().any(has_outlived_loss) || self.lost.is_surely_covered(&a.resource, now_ms) {
            return Some(Testimony::Covered);
        }
        (is_diskless && !known.apart && listed.iter().any(Replica::lacks_votes)).then_some(Testimony::Alone)
    }

    /// A listed copy has lost its disk too. The copies in its own witnessed record have all its data, so they are added.
    ///
    /// Prevents: B lists only C. A syncs from C, and then C's disk dies. B waits for C forever, although A is current.
    pub fn inherited(&self) -> Vec<Update> {
        if self.world.reports.iter().all(|(on, report)| on == self.me || report.missed_writes.is_empty()) {
            return Vec::new();
        }

        let extend = |(id, known): (&VolumeId, &MissedWrites)| {
            let heir = self
                .heir(id, known)
                .filter(|_| rule::is_on("a record inherits from a listed copy that is lost"))?;
            let copies = known.copies.iter().copied().chain([heir]).collect();
            Some((id.clone(), Some(MissedWrites { copies, ..known.clone() })))
        };
        self.mine.missed_writes.iter().filter_map(extend).collect()
    }

    /// The node id of the next copy that [`inherited`](Self::inherited) adds.
    fn heir(&self, id: &VolumeId, known: &MissedWrites) -> Option<u8> {
        let a = self.world.intent.assignments.get(id)?;
        let (all, own) = (self.world.intent.with_leaving(a), a.legs.get(self.me)?.node_id);
        let lost = Replica::copies(&self.world, &all).filter(|copy| {
            known.copies.contains(&copy.leg.node_id) && copy.disk() == Some(DiskState::Diskless)
        });

        let records = lost.filter_map(|copy| copy.missed_writes()).filter(|record| !record.unwitnessed);
        records.flat_map(|record| &record.copies).copied().find(|id| *id != own && !known.copies.contains(id))
    }
}
