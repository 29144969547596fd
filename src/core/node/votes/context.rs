//! What the votes read of the box and the cluster, and what follows from that alone.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{
        ConnectionState, Device, DiskState, DrbdVersion, Peer, Resource, Role, fence, numbers::META_NAME,
    },
    intent::{Assignment, Intent, Stamp},
    report::Report,
    step::{Step, lane},
    values::names::{BoxName, VolumeId},
};

use crate::{
    node::peers::silence::Silence,
    plan::queue::JobQueues,
    stale::{dual_primary::may_ask_for_votes, lost_copies::LostCopies},
    world::World,
};

/// What the votes may read. It stays the same during a call, so this box's report lacks the call's
/// [effects](super::Effect).
pub(in crate::node) struct Context<'a> {
    pub me: &'a BoxName,
    pub now_ms: u64,
    /// That of `world`.
    pub intent: &'a Intent,
    pub world: World<'a>,
    pub mine: &'a Report,
    /// The intent without the changes of a pending takeover.
    pub committed: &'a Intent,
    pub linked: &'a BTreeSet<BoxName>,
    pub silence: &'a Silence,
    pub lost: &'a LostCopies,
    pub lanes: &'a JobQueues,
    pub newest_look: u64,
    pub leader: Option<&'a BoxName>,
    pub adrift: bool,
    /// This box leads and takes writes.
    pub leads: bool,
    /// Commits are written here, and wait for the votes.
    pub holds_commits: bool,
    /// The meta resource, while a pending takeover replaces its votes.
    pub by_order: Option<&'a VolumeId>,
}

/// Whom a side counts, and since which commit.
pub(super) struct Counted {
    pub(super) members: BTreeSet<BoxName>,
    pub(super) stamp: Stamp,
}

/// What decides about one of this box's copies.
pub(super) struct OwnCopy<'a> {
    pub(super) other: &'a BoxName,
    pub(super) resource: Option<&'a Resource>,
    /// The other's box is given up, or about to be. Its copy is made elsewhere once it cannot win the votes any more.
    is_left: bool,
    /// It has commits that wait for the votes.
    pub(super) is_ahead: bool,
}

impl OwnCopy<'_> {
    pub(super) fn is_primary(&self) -> bool {
        self.resource.is_some_and(|r| r.role == Role::Primary)
    }

    pub(super) fn is_frozen(&self) -> bool {
        self.is_primary() && self.resource.is_some_and(|r| r.is_frozen_by("fencing"))
    }

    pub(super) fn disk(&self) -> Option<DiskState> {
        self.resource?.disk()
    }

    pub(super) fn is_partial(&self) -> bool {
        self.resource.and_then(Resource::device).is_some_and(Device::is_partial)
    }

    /// The state of the link, and the other copy's disk.
    fn peer(&self) -> Option<(ConnectionState, DiskState)> {
        let peer = self.resource?.peers.values().next()?;
        Some((peer.connection, peer.disk().unwrap_or_default()))
    }

    /// This is the only good copy that can be used. If all lose power and the other is there first, its own
    /// metadata will not say that it lacks something, unless it is Inconsistent or Outdated.
    pub(super) fn is_alone(&self) -> bool {
        if self.disk() != Some(DiskState::UpToDate) {
            return false;
        }
        match self.peer() {
            _ if self.is_ahead => true,
            Some((ConnectionState::Connected, _)) => self.has_peer_without_disk(),
            Some(_) | None => {
                self.is_left || self.is_primary() || self.resource.is_some_and(would_lead_unasked)
            }
        }
    }

    pub(super) fn has_peer_without_disk(&self) -> bool {
        use DiskState::{Detaching, Diskless, Failed};
        matches!(self.peer(), Some((ConnectionState::Connected, Diskless | Failed | Detaching)))
    }

    /// As far as DRBD's events have come.
    pub(super) fn has_met(&self) -> bool {
        self.resource.is_some_and(fence::has_met)
    }
}

/// The kernel remembers that the other copy of the cluster's own state was outdated, and so promotes this one
/// without asking. But its votes were given back if its disk was away.
pub(in crate::node) fn would_lead_unasked(resource: &Resource) -> bool {
    let is_outdated = |peer: &Peer| !peer.is_connected() && peer.disk() == Some(DiskState::Outdated);
    resource.name == META_NAME
        && resource.disk() == Some(DiskState::UpToDate)
        && resource.peers.values().any(is_outdated)
}

impl Context<'_> {
    /// The boxes with a copy, also one that leaves.
    pub(super) fn sides<'a>(&'a self, a: &'a Assignment) -> impl Iterator<Item = &'a BoxName> {
        let removals =
            self.intent.removals_of(&a.id).map(|(_, removal)| removal).filter(|removal| removal.is_linked());
        let leaving = removals.map(|removal| &removal.on).filter(|on| !a.legs.contains_key(*on));
        a.replicas().chain(leaving)
    }

    /// One of this box's copies, of a resource that has two (8.4).
    pub(super) fn copy(&self, id: &VolumeId) -> Option<OwnCopy<'_>> {
        let a = self.intent.assignments.get(id)?;
        if self.mine.drbd_version.is_none_or(DrbdVersion::is_9) || !self.sides(a).any(|on| on == self.me) {
            return None;
        }
        let other = self.sides(a).find(|name| *name != self.me)?;
        let resource = self.mine.resource(&a.resource);
        let resource = resource.filter(|r| r.device().is_none_or(|d| d.minor == a.minor));
        let is_ahead = a.is_meta() && self.holds_commits;
        let is_left = self.silence.is_about_to_be_evicted(&self.world, other, self.now_ms);
        Some(OwnCopy { other, resource, is_left, is_ahead })
    }

    /// The same, if boxes vote about it.
    pub(super) fn voted_copy(&self, id: &VolumeId) -> Option<OwnCopy<'_>> {
        self.copy(id).filter(|_| self.intent.assignments.get(id).is_some_and(|a| a.is_fenced()))
    }

    /// This copy may be one of two Primaries, and must not ask for votes yet.
    pub(super) fn awaits_rival(&self, id: &VolumeId) -> bool {
        let is_primary = || self.copy(id).is_some_and(|copy| copy.is_primary());
        let a = self.intent.assignments.get(id).filter(|a| a.two_primaries && is_primary());
        a.is_some_and(|a| !may_ask_for_votes(&self.world, a, self.me, self.now_ms))
    }

    pub(super) fn counted(&self) -> Counted {
        Counted { members: self.intent.members.keys().cloned().collect(), stamp: self.intent.stamp }
    }

    /// This box's copy was to go, and is down and without its file: the other had all of it. The votes for it
    /// are of no use, and without a leader nobody else could end them.
    pub(super) fn is_let_go(&self, id: &VolumeId) -> bool {
        let Some(a) = self.intent.assignments.get(id) else { return false };
        !a.legs.contains_key(self.me)
            && self.mine.drbd.known().is_some_and(|all| !all.contains_key(&a.resource))
            && self.mine.conf.known().is_some_and(|all| !all.contains_key(&a.resource))
    }

    /// This copy is frozen under a Primary, and the other one is or was in use: it became Primary after the two had
    /// parted, which takes a majority, even if not all of that can be asked any more. Of the cluster's
    /// own state it is enough that the other led last, once nobody has for long.
    pub(super) fn runs_elsewhere(&self, id: &VolumeId, copy: &OwnCopy<'_>) -> bool {
        let Some(there) = self.world.current(copy.other).filter(|_| copy.is_frozen()) else { return false };
        let Some(a) = self.intent.assignments.get(id) else { return false };
        let led_last = self
            .intent
            .cluster
            .as_ref()
            .is_some_and(|cluster| &cluster.leader == copy.other && !cluster.named);
        if a.is_meta() && led_last && self.adrift {
            return true;
        }
        // It may have lost its own store since.
        let for_itself = there.votes.get(id).is_some_and(|grant| &grant.side == copy.other);
        let for_itself = for_itself || there.unsure.contains(id) || a.is_meta() && led_last;
        let good = |r: &Resource| r.disk_of(a.minor) == Some(DiskState::UpToDate);
        let parted = |r: &Resource| !r.peers.values().any(Peer::is_connected);
        let outdates = |r: &Resource| r.peers.values().any(|peer| peer.disk() == Some(DiskState::Outdated));
        let runs =
            |r: &Resource| (r.role == Role::Primary || outdates(r)) && !r.is_frozen() && good(r) && parted(r);
        for_itself && there.resource(&a.resource).is_some_and(runs)
    }

    /// Its copy is being let go of by force, since the other one had the majority: what its kernel is told to
    /// go on with meanwhile could be gone a moment later. It asks again.
    pub(super) fn is_taken_apart(&self, id: &VolumeId) -> bool {
        let detaches = |step: &Step| matches!(step, Step::DetachByForce { .. });
        let a = self.intent.assignments.get(id);
        a.is_some_and(|a| self.lanes.takes(&lane(&a.resource), detaches))
    }

    /// It knows less than this box of who belongs to the cluster: of boxes that joined, or of those that were
    /// removed, which may know as little, and make a majority with it.
    pub(super) fn is_behind(&self, counted: &Counted) -> bool {
        counted.stamp < self.intent.stamp && !self.intent.members.keys().eq(&counted.members)
    }

    /// That box has not heard yet that the resource does without its copy.
    pub(super) fn is_former_side(&self, id: &VolumeId, on: &BoxName, stamp: Stamp) -> bool {
        let a = self.intent.assignments.get(id).filter(|_| stamp < self.intent.stamp);
        a.is_some_and(|a| !self.sides(a).any(|side| side == on))
    }

    /// This box has not heard yet that the resource does without one of its copies, and would vote for that one.
    pub(super) fn counts_a_former_side(
        &self,
        id: &VolumeId,
        sides: &BTreeSet<BoxName>,
        stamp: Stamp,
    ) -> bool {
        let a = self.intent.assignments.get(id).filter(|_| self.intent.stamp < stamp);
        a.is_some_and(|a| self.sides(a).any(|side| !sides.contains(side)))
    }
}
