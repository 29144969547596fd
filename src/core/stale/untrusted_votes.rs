//! DRBD 9: a copy that may have missed writes does not trust the vote of a peer that has lost its disk, until that peer's daemon
//! has cleared it.
//!
//! A running daemon keeps its own kernel from voting (`withhold_vote`, `stay_down`). This evidence covers a daemon that is down
//! or late, and `refuse_vote` acts on it.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{DiskState, DrbdVersion, Peer, Resource},
    rule::{self, Named},
    values::names::BoxName,
};

use crate::world::{World, replica::Replica};

/// The votes that this box's copies have received, and may not be able to trust.
#[derive(Clone, Debug, Default)]
pub struct UntrustedVotes {
    /// The resources that came up or were without quorum, and have met no UpToDate copy since.
    unmet: BTreeSet<String>,
    /// For those, the node ids of the connected peers that had already lost their disk when they connected.
    voters: BTreeMap<String, BTreeSet<u8>>,
}

impl UntrustedVotes {
    /// The kernel had this before the daemon saw it. A resource that has quorum keeps it.
    pub fn resource_found(&mut self, found: &Resource) {
        self.resource_changes(&found.name, Some(found).filter(|found| !found.lacks_quorum()), Some(found));
    }

    /// The kernel has `new` in place of `old`.
    pub fn resource_changes(&mut self, name: &str, old: Option<&Resource>, new: Option<&Resource>) {
        let known = self.voters.remove(name).unwrap_or_default();
        let Some(new) = new.filter(|new| !is_compared(new)) else {
            self.unmet.remove(name);
            return;
        };

        // A copy whose disk has just returned, or that a Primary refuses, starts over.
        let has_returned = |old: &Resource| !has_data(old) && has_data(new);
        let old = old.filter(|old| !has_returned(old) && !is_refused(new));
        if old.is_none() || new.lacks_quorum() {
            self.unmet.insert(name.to_owned());
        }

        let diskless = new.peers.iter().filter(|(_, peer)| peer.has_lost_disk()).map(|(id, _)| *id);
        let voters: BTreeSet<u8> =
            diskless.filter(|id| known.contains(id) || !had_seen_disk(old, *id)).collect();
        if !voters.is_empty() && self.unmet.contains(name) {
            self.voters.insert(name.to_owned(), voters);
        }
    }

    /// Forgets each peer that is no longer [`doubted`]. Returns the resources that still have one.
    pub fn left(&mut self, world: &World<'_>, me: &BoxName) -> BTreeSet<String> {
        self.voters.retain(|name, ids| {
            ids.retain(|id| doubted(world, me, name, *id).is_some());
            !ids.is_empty()
        });
        self.voters.keys().cloned().collect()
    }

    /// A box whose vote the copy on `me` refuses.
    pub fn voter<'a>(&self, world: &World<'a>, me: &BoxName, resource: &str) -> Option<&'a BoxName> {
        self.voters.get(resource)?.iter().find_map(|id| doubted(world, me, resource, *id))
    }
}

fn has_data(resource: &Resource) -> bool {
    resource.disk().is_some_and(DiskState::has_data)
}

/// DRBD has compared the copy with an UpToDate peer, or with the data generation of a Primary that it serves.
fn is_compared(resource: &Resource) -> bool {
    resource.has_up_to_date_peer()
        || resource.has_primary() && !resource.lacks_quorum() && !is_refused(resource)
}

/// Beside a diskless Primary, DRBD keeps a stale copy Consistent without recording why, and may later call it UpToDate.
fn is_refused(resource: &Resource) -> bool {
    resource.has_primary() && resource.disk() == Some(DiskState::Consistent)
}

/// That peer was already connected, with a known disk state.
fn had_seen_disk(old: Option<&Resource>, node_id: u8) -> bool {
    let peer = old.and_then(|old| old.peers.get(&node_id)).filter(|peer| peer.is_connected());
    peer.and_then(Peer::disk).is_some_and(|disk| disk != DiskState::DUnknown)
}

/// Of a diskless voter, and the copy that has its vote.
type Rule = fn(&Replica<'_>, &Replica<'_>) -> bool;

/// Any of these is a reason for doubt.
#[rustfmt::skip]
const DOUBTS: &[Named<Rule>] = &[
    (is_former_copy,   "the vote of a former copy is doubted"),
    (has_not_reported, "the vote of a box that has not reported its loss is doubted"),
    (may_be_newer,     "the vote of a lost copy that may be the newest is doubted"),
    (is_unwitnessed,   "the vote of a box that did not see its loss is doubted"),
    (has_voted_for_others, "the vote of a box that lists only other copies is doubted"),
];

/// The box with this node id, if its vote for the copy on `me` cannot be trusted.
pub fn doubted<'a>(world: &World<'a>, me: &BoxName, resource: &str, node_id: u8) -> Option<&'a BoxName> {
    let a = world.intent.assignment_of(resource).filter(|a| a.born && !a.is_meta())?;
    let own = Replica::of(world, a, me).filter(Replica::has_copy)?;
    let counts_votes = own.report()?.drbd_version.is_some_and(DrbdVersion::is_9)
        && own.file().is_none_or(|file| file.majority);

    let voter = Replica::all(world, a).find(|leg| counts_votes && leg.leg.node_id == node_id)?;
    rule::all(DOUBTS).any(|rule| rule(&voter, &own)).then_some(voter.on)
}

/// The voter has released its copy, and several copies remain.
///
/// Prevents: it votes for C while A is partitioned, and then for the stale A, before `shun_former_copy` has closed the link.
fn is_former_copy(voter: &Replica<'_>, _: &Replica<'_>) -> bool {
    !voter.has_copy() && voter.leg.had_copy && voter.a.replicas().count() > 1
}

/// The voter's daemon is unreachable, cannot read DRBD's state, or still reports its copy as attached and complete.
///
/// Prevents: B loses its disk and its daemon, and C writes with its vote and fails. The stale A gets the same vote.
fn has_not_reported(voter: &Replica<'_>, _: &Replica<'_>) -> bool {
    voter.has_copy()
        && (voter.report().is_none_or(|report| report.drbd.known().is_none()) || voter.has_data())
}

/// The voter reports that its copy was lost while no other had all its data.
///
/// Prevents: B is written alone, and loses its disk. The stale A returns, and has quorum before B has gone down.
fn may_be_newer(voter: &Replica<'_>, _: &Replica<'_>) -> bool {
    voter.has_copy() && voter.may_be_newest()
}

/// The voter's record is unwitnessed, so it cannot say which copies were written with its vote.
///
/// Prevents: B's daemon restarts after C has written with its vote. B lists both A and C, and gives the stale A a majority.
fn is_unwitnessed(voter: &Replica<'_>, _: &Replica<'_>) -> bool {
    voter.missed_writes().is_some_and(|record| record.unwitnessed)
}

/// The voter's record lists a copy that still exists, and does not list this one.
///
/// Prevents: C has written with B's vote. The stale A connects before B's daemon has closed that link, and has a majority.
fn has_voted_for_others(voter: &Replica<'_>, own: &Replica<'_>) -> bool {
    let Some(record) = voter.missed_writes().filter(|it| !it.copies.contains(&own.leg.node_id)) else {
        return false;
    };
    let all = own.world.intent.with_leaving(own.a);
    Replica::copies(&own.world, &all).any(|other| record.copies.contains(&other.leg.node_id))
}
