//! DRBD 9: a copy that was away takes no vote from a kernel that has lost its disk, until that box's daemon
//! has had its say.
//!
//! What was on the lost disk may be newer than the copy here. Where a daemon runs, it keeps its kernel from
//! voting (`withhold_vote`, `stay_down`). Where none does, this box gives up the quorum that it got so. To close
//! the link would not do: who has a quorum keeps it when a peer leaves in order.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::{
    model::{
        drbd::{DiskState, DrbdVersion, Peer, Resource},
        report::missed_writes::MissedWrites,
        values::names::BoxName,
    },
    world::{World, replica::Replica},
};

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct UntrustedVotes {
    /// Resources that came up or were without a quorum, and have met no good copy since.
    unmet: BTreeSet<String>,
    /// For these, the node ids of connected peers that had no disk when they were met.
    voters: BTreeMap<String, BTreeSet<u8>>,
}

impl UntrustedVotes {
    /// The kernel had this before the daemon saw it. What has its quorum keeps it.
    pub fn resource_found(&mut self, found: &Resource) {
        self.resource_changes(&found.name, Some(found).filter(|found| !found.lacks_quorum()), Some(found));
    }

    /// The kernel has `new` in the place of `old`.
    pub fn resource_changes(&mut self, name: &str, old: Option<&Resource>, new: Option<&Resource>) {
        let known = self.voters.remove(name).unwrap_or_default();
        // A Primary is served already, and DRBD compares what it has written with what it meets.
        // Unless it has no disk, and has left the copy here Consistent: DRBD does not keep in mind that this is old.
        let is_refused = |r: &Resource| r.has_primary() && r.disk() == Some(DiskState::Consistent);
        let is_served = |r: &Resource| r.has_primary() && !r.lacks_quorum() && !is_refused(r);
        let is_settled = |r: &Resource| r.peers.values().any(Peer::has_good_copy) || is_served(r);
        let Some(new) = new.filter(|new| !is_settled(new)) else {
            self.unmet.remove(name);
            return;
        };
        let has_data = |r: &Resource| r.disk().is_some_and(DiskState::has_data);
        // A copy whose disk is back has met nobody yet.
        let old = old.filter(|old| (has_data(old) || !has_data(new)) && !is_refused(new));
        if old.is_none() || new.lacks_quorum() {
            self.unmet.insert(name.to_owned());
        }
        let was_seen = |id: &u8| {
            let before = old.and_then(|old| old.peers.get(id)).filter(|peer| peer.is_connected());
            before.and_then(Peer::disk).is_some_and(|disk| disk != DiskState::DUnknown)
        };
        let lost = new.peers.iter().filter(|(_, peer)| peer.has_lost_disk()).map(|(id, _)| *id);
        let voters: BTreeSet<u8> = lost.filter(|id| known.contains(id) || !was_seen(id)).collect();
        if !voters.is_empty() && self.unmet.contains(name) {
            self.voters.insert(name.to_owned(), voters);
        }
    }

    /// Ends the doubt about each peer whose daemon knows that its lost copy is not the newest.
    /// Returns the resources about which some is left.
    pub fn left(&mut self, world: &World<'_>, me: &BoxName) -> BTreeSet<String> {
        self.voters.retain(|name, ids| {
            ids.retain(|id| doubted(world, me, name, *id).is_some());
            !ids.is_empty()
        });
        self.voters.keys().cloned().collect()
    }

    /// A box whose vote the copy on `me` does not take.
    pub fn voter<'a>(&self, world: &World<'a>, me: &BoxName, resource: &str) -> Option<&'a BoxName> {
        self.voters.get(resource)?.iter().find_map(|id| doubted(world, me, resource, *id))
    }
}

/// The box with this node id, if there is reason to doubt its vote for the copy on `me`.
pub fn doubted<'a>(world: &World<'a>, me: &BoxName, resource: &str, node_id: u8) -> Option<&'a BoxName> {
    let a = world.intent.assignment_of(resource).filter(|a| a.born && !a.is_meta())?;
    let own = Replica::of(world, a, me).filter(Replica::has_copy)?;
    let mine = own.report()?;
    let file = mine.conf.known().and_then(|files| files.get(resource));
    let votes = mine.drbd_version.is_some_and(DrbdVersion::is_9) && file.is_none_or(|file| file.majority);
    let copy = Replica::all(world, a).find(|copy| votes && copy.leg.node_id == node_id)?;
    if !copy.has_copy() {
        // See `former_copy`.
        return (copy.leg.had_copy && a.replicas().count() > 1).then_some(copy.on);
    }
    // The link knows of a lost disk before that box's report does.
    let is_silent = copy.report().is_none_or(|report| report.drbd.known().is_none()) || copy.has_data();
    let is_for_others = |known: &MissedWrites| {
        let all = world.intent.with_leaving(a);
        !known.copies.contains(&own.leg.node_id)
            && Replica::copies(world, &all).any(|other| known.copies.contains(&other.leg.node_id))
    };
    let is_unsure = copy.missed_writes().is_some_and(|known| known.unwitnessed || is_for_others(known));
    (is_silent || copy.may_be_newest() || is_unsure).then_some(copy.on)
}
