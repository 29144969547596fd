//! Protection against stale copies.
//!
//! **A copy that may lack acknowledged writes must not gain quorum. One that provably has them all regains it.**
//!
//! DRBD 9 does not ensure this by itself: a box that has lost its disk still has a full vote, and a tie-breaker stores
//! nothing. A stale copy that still calls itself UpToDate can form a majority with either. So each daemon collects the
//! evidence below from its kernel's events and from the other boxes' reports. The rules in `plan::quorum` act on it: they
//! close links, delay an attach or drop the quorum until the copy has met a newer one. `node::stale` feeds this module,
//! and publishes and stores the results.
//!
//! | evidence | meaning | kept in | expires when |
//! |---|---|---|---|
//! | [`missed_writes`] | which copies were written while this one had no disk | own store, report | this copy is in sync again or serves a Primary without having missed a write, or the box has no leg of the volume |
//! | [`LostCopies::alone`] | the lost copy may be the newest | own store, report | a copy is attached here, or the box has nothing left of the volume |
//! | [`LostCopies::was_covered`] | another copy had all data of the lost one | memory | a copy is attached here, the lost one turns out to be alone, or DRBD events were lost |
//! | [`LostCopies::is_behind`] | another copy may have been written since the loss | memory | this copy is connected to a good one that has all its data |
//! | [`LostCopies::was_spared`] | a copy that is being removed was in sync when it went down | memory | it comes up again, its LV is removed, or DRBD events were lost |
//! | [`UntrustedVotes`] | a peer votes without its disk, which may have been newer | memory, report | this copy meets a good one, serves a Primary or goes down, or the peer's daemon clears the doubt |
//! | [`unnoticed_partition::primaries_by_tie`] | a box was last heard as Primary with only this tie-breaker's vote | report | that box is heard again, or is removed |
//! | [`LastLinks`] | a silent box last reported a link to this copy | memory | this copy meets a good one, is used, loses quorum or goes down |
//! | [`Evidence::unmet`] | a copy knows the others only from its metadata | memory | it meets a peer, or goes down |
//! | [`Evidence::unrivalled`] | the only other copy cannot be written: its box has left, or is off | memory | the two connect, the other is outdated, or this one goes down |
//! | [`vouching`] | which of two copies cannot have been left behind | a file, report | the other copy could be written alone, the legs change, or DRBD events were lost |
//! | [`dual_primary`] | which of two Primaries writes, and whether the other has stopped | memory, report | this box is the only Primary and not frozen, or is Secondary |
//!
//! All of it is recorded after the fact, so each piece leaves a short window: docs/internals/known-cases.md lists them.
//! DRBD 8.4 has no quorum. There, [`LostCopies`] feeds the votes of `node::votes` instead.

pub mod dual_primary;
pub mod lost_copies;
pub mod missed_writes;
pub mod unnoticed_partition;
pub mod untrusted_votes;
pub mod vouching;

use std::collections::BTreeSet;

use holdfast_model::drbd::{Peer, Resource, guard};

use dual_primary::DualPrimaries;
use lost_copies::LostCopies;
use unnoticed_partition::LastLinks;
use untrusted_votes::UntrustedVotes;
use vouching::Vouching;

/// The evidence that a daemon keeps outside its report.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// About copies on this box that lost their disk.
    pub lost: LostCopies,
    /// About peers that vote without their disk.
    pub votes: UntrustedVotes,
    /// About partitions that only the other side noticed.
    pub links: LastLinks,
    /// About which of two copies are current.
    pub vouching: Vouching,
    /// About volumes with two Primaries.
    pub dual: DualPrimaries,
    /// The resources that have come up here, and have met no peer since.
    pub unmet: BTreeSet<String>,
    /// The resources that may be opened here although the [guard] has closed them.
    pub unrivalled: BTreeSet<String>,
}

impl Evidence {
    /// The kernel has this resource, and its history is unknown. `unaccounted`: if its copy is lost, no record says
    /// which other copy has the data.
    pub fn resource_found(&mut self, found: &Resource, unaccounted: bool) {
        self.unrivalled.remove(&found.name);
        self.dual.resource_changes(&found.name, None, Some(found));
        self.votes.resource_found(found);
        self.lost.resource_found(found, unaccounted);
    }

    /// The kernel has `new` in place of `old`. None: the resource is down.
    pub fn resource_changes(
        &mut self,
        name: &str,
        old: Option<&Resource>,
        new: Option<&Resource>,
        now_ms: u64,
    ) {
        if new.is_none_or(|it| it.peers.values().any(Peer::is_connected)) {
            self.unmet.remove(name);
        } else if old.is_none() {
            self.unmet.insert(name.to_owned());
        }
        if !new.is_some_and(guard::is_closed) {
            self.unrivalled.remove(name);
        } else if old.zip(new).is_some_and(|(old, new)| guard::has_peer_left(old, new)) {
            self.unrivalled.insert(name.to_owned());
        }
        self.vouching.due.insert(name.to_owned());
        self.dual.resource_changes(name, old, new);
        self.votes.resource_changes(name, old, new);
        self.links.resource_changes(name, old, new);
        self.lost.resource_changes(name, old, new, now_ms);
    }
}
