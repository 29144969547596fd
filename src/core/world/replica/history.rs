//! Whether a copy may be the newest, or stale, although DRBD's states do not show it.

use holdfast_model::{
    drbd::{DiskState, DrbdVersion, Peer, Resource, Role, vote::majority},
    report::{Report, missed_writes::MissedWrites},
    rule::{self, Named},
    values::names::BoxName,
};

use super::Replica;

type Rule = fn(&Replica<'_>) -> bool;

/// Any of these makes an unreachable copy [possibly the newest](Replica::may_be_ahead).
#[rustfmt::skip]
const AHEAD: &[Named<Rule>] = &[
    (lost_its_disk_alone, "an absent copy that lost its disk alone may be the newest"),
    (had_empty_vote,      "an absent copy that ran on a lost disk's vote may be the newest"),
    (ran_on_tie_breaker,  "an absent Primary that ran on a tie-breaker's vote may be the newest"),
];

/// Its box last reported that the copy lost its disk while no other had all its data.
///
/// Prevents: A is written alone, loses its disk, and goes down. It is evicted in favour of the stale B, and its disk is
/// overwritten when it returns.
fn lost_its_disk_alone(copy: &Replica<'_>) -> bool {
    copy.was_lost_alone()
}

/// DRBD 9: by its last report, the copy had quorum without an UpToDate peer, and beside a peer that had lost its disk.
///
/// Prevents: C writes with the diskless B's vote, and goes down. B gives the same vote to the stale A, whose quorum then lets
/// the leader evict C.
fn had_empty_vote(copy: &Replica<'_>) -> bool {
    copy.last_seen_alone().is_some_and(|it| it.peers.values().any(Peer::has_lost_disk))
}

/// DRBD 9: the copy was last reported as Primary with only diskless peers. That report may have reached only a tie-breaker.
///
/// Prevents: B does not notice a short partition, and keeps its quorum through T. A has written with T's vote, goes down, and
/// is evicted.
fn ran_on_tie_breaker(copy: &Replica<'_>) -> bool {
    copy.was_primary_by_tie() || copy.is_reported_ahead()
}

impl<'a> Replica<'a> {
    /// Its box's report, even if that box is unreachable now.
    fn last_report(&self) -> Option<&'a Report> {
        self.world.reports.get(self.on).map(AsRef::as_ref)
    }

    /// Its box is unreachable, and the copy may have writes that no other has. It is then not evicted.
    pub fn may_be_ahead(&self) -> bool {
        !self.is_heard() && rule::all(AHEAD).any(|rule| rule(self))
    }

    /// By its box's last report, the copy lost its disk while no other had all its data. The cluster store is exempt: each box
    /// caches it in its local store, and offers that to the next leader.
    pub(in crate::world) fn was_lost_alone(&self) -> bool {
        !self.a.is_meta() && self.last_report().is_some_and(|report| report.alone.contains(&self.a.resource))
    }

    /// A tie-breaker names its box in [`Report::ahead`].
    pub fn is_reported_ahead(&self) -> bool {
        let mut reports = Self::all(&self.world, self.a).filter_map(|leg| leg.report());
        reports.any(|report| report.ahead.get(&self.a.id) == Some(self.on))
    }

    /// DRBD 9: by its box's last report, it was Primary with quorum, and connected only to diskless legs.
    pub fn was_primary_by_tie(&self) -> bool {
        self.last_seen_alone().filter(|it| it.role == Role::Primary).is_some_and(|resource| {
            let legs = self.a.legs.values();
            let mut connected =
                legs.filter(|leg| resource.peers.get(&leg.node_id).is_some_and(Peer::is_connected));
            connected.clone().next().is_some() && connected.all(|leg| leg.pool.is_none())
        })
    }

    /// The resource in its box's last report, if the copy was UpToDate with quorum, and no peer was.
    fn last_seen_alone(&self) -> Option<&'a Resource> {
        let resource = self.last_report()?.resource(&self.a.resource)?;
        let device = resource.device_of(self.a.minor)?;
        let was_usable = device.disk == DiskState::UpToDate && device.quorum == Some(true);
        (was_usable && !self.a.is_meta() && !resource.has_up_to_date_peer()).then_some(resource)
    }

    /// DRBD 9: its box is unreachable, its kernel may run without quorum, and no other kernel knows the copy to be connected or
    /// stale.
    pub fn may_be_written_unseen(&self) -> bool {
        let is_9 =
            Self::all(&self.world, self.a).any(|leg| self.world.drbd(leg.on).is_some_and(DrbdVersion::is_9));
        let mut links = Self::all(&self.world, self.a).filter_map(|by| by.peer(self));
        let is_accounted_for = links.any(|peer| {
            peer.is_connected() || matches!(peer.disk(), Some(DiskState::Outdated | DiskState::Inconsistent))
        });
        is_9 && !self.is_heard() && !is_accounted_for && self.may_need_no_quorum()
    }

    /// The volume has no third leg, or this box may not have learnt of it.
    fn may_need_no_quorum(&self) -> bool {
        self.a.legs.len() < 3
            || match self.last_report().and_then(|report| report.conf.known()) {
                Some(files) => {
                    files.get(&self.a.resource).is_some_and(|file| !file.majority || !file.adjusted)
                }
                None => self.a.replicas().count() < 3,
            }
    }

    /// DRBD 9: its box's record, if the copy has lost its disk and has not been in sync since.
    pub fn missed_writes(&self) -> Option<&'a MissedWrites> {
        self.report()?.missed_writes.get(&self.a.id).filter(|_| self.has_copy())
    }

    /// Its box reports the copy as attached, and the link from `other` does not contradict that. A link shows a lost disk or a
    /// dead box sooner than a report does.
    pub fn is_available_to(&self, other: &Replica<'_>) -> bool {
        let link = other.peer(self);
        let is_one_sided =
            self.peer(other).is_some_and(Peer::is_connected) && !link.is_some_and(Peer::is_connected);
        self.has_data() && !self.is_on_lost_disk() && !is_one_sided && !link.is_some_and(Peer::has_lost_disk)
    }

    /// Its disk is back, and its record lists `other` as newer. If each lists the other, both disks failed at once: neither
    /// waits, and DRBD compares them. But if only `other` has missed a use, that one has to wait.
    pub fn waits_for_copy(&self, other: &Replica<'_>) -> bool {
        let is_other_behind = other.missed_writes().is_some_and(|record| record.used);
        let record = self.missed_writes().filter(|_| self.has_disk());
        record.is_some_and(|it| it.copies.contains(&other.leg.node_id) && (it.used || !is_other_behind))
    }

    fn is_detached(&self) -> bool {
        matches!(self.disk(), Some(DiskState::Diskless) | None)
    }

    /// Its disk is back but detached, and no daemon saw which copy was written last. Returns the box of a listed copy whose
    /// data is unknown: without that one, this copy could form a stale majority with another. If only one is listed, the
    /// question is which of the two failed last.
    pub fn awaited_unknown_copy(&self) -> Option<BoxName> {
        let record = self.missed_writes().filter(|it| it.unwitnessed && !it.apart)?;
        if !self.has_disk() || !self.is_detached() {
            return None;
        }

        let all = self.world.intent.with_leaving(self.a);
        let listed = Vec::from_iter(
            Replica::copies(&self.world, &all).filter(|it| record.copies.contains(&it.leg.node_id)),
        );
        // A copy whose disk is also back may be waiting for this one.
        let unknown = listed
            .iter()
            .find(|it| it.has_unknown_data() && !(it.has_disk() && it.missed_writes().is_some()))?;

        let failed_first = unknown
            .missed_writes()
            .is_some_and(|it| !it.unwitnessed && it.copies.contains(&self.leg.node_id));
        (listed.len() > 1 || self.was_lost_alone() && !failed_first).then(|| unknown.on.clone())
    }

    /// Its disk is back, but stays detached until the copy on the returned box is available, since that may be newer. This is
    /// so if the volume was used meanwhile, or if a third copy may be stale too.
    pub fn awaited_newer_copy(&self) -> Option<BoxName> {
        if let Some(on) = self.awaited_unknown_copy() {
            return Some(on);
        }
        let record = self.missed_writes().filter(|_| self.has_disk() && self.is_detached())?;
        let all = self.world.intent.with_leaving(self.a);
        let others = Replica::copies(&self.world, &all).filter(|copy| copy.on != self.on);
        let (newer, stale): (Vec<_>, Vec<_>) =
            others.partition(|copy| record.copies.contains(&copy.leg.node_id));

        let is_behind = record.used && record.whole && !newer.iter().any(|copy| self.must_come_up_for(copy));
        let can_meet = newer.iter().any(|copy| copy.is_available_to(self) || copy.waits_for_copy(self));
        newer.first().filter(|_| (is_behind || !stale.is_empty()) && !can_meet).map(|copy| copy.on.clone())
    }

    /// Waiting for that newer copy is pointless if it was recreated empty. And if it may run without its daemon, only a link
    /// would show that.
    fn must_come_up_for(&self, newer: &Replica<'_>) -> bool {
        let is_recreated = newer.has_disk() && newer.disk() == Some(DiskState::Inconsistent);
        is_recreated || self.disk().is_none() && !newer.is_heard() && !newer.was_lost_alone()
    }

    /// DRBD 8.4: a majority has voted for this copy, or may have.
    pub fn may_have_votes(&self) -> bool {
        let members = &self.world.intent.members;
        self.a.is_fenced()
            && members.keys().filter(|voter| self.may_have_vote_of(voter)).count() >= majority(members.len())
    }

    fn may_have_vote_of(&self, voter: &BoxName) -> bool {
        let report = self.world.reports.get(voter);
        let is_unknown =
            !self.world.alive.contains(voter) || report.is_some_and(|it| it.unsure.contains(&self.a.id));
        report.and_then(|it| it.votes.get(&self.a.id)).map_or(is_unknown, |grant| &grant.side == self.on)
    }

    /// DRBD 8.4: a majority reports that it has voted for the other copy.
    pub fn is_outvoted(&self) -> bool {
        let members = &self.world.intent.members;
        let votes = members.keys().filter_map(|voter| self.world.current(voter)?.votes.get(&self.a.id));
        votes.filter(|grant| &grant.side != self.on).count() >= majority(members.len())
    }

    /// This lost copy may be the newest, whatever DRBD says of the others.
    pub fn may_be_newest(&self) -> bool {
        self.was_lost_alone() && !self.is_written_off() || self.may_have_votes()
    }

    /// The copy is gone for good, and another is Primary and usable. Nothing is left to wait for or to choose.
    fn is_written_off(&self) -> bool {
        let is_serving = |copy: Self| {
            copy.is_usable() && copy.resource().is_some_and(|it| it.role == Role::Primary && !it.is_frozen())
        };
        self.is_gone_for_good() && Self::copies(&self.world, self.a).any(is_serving)
    }
}
