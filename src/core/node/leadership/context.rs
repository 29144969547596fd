//! What the leadership reads of the box and the cluster, and what follows from that alone.

use std::sync::Arc;

use holdfast_model::{
    drbd::{ConnectionState, DiskState, Peer, PeerDevice, vote::Verdict},
    intent::{Assignment, Intent},
    report::Report,
    values::names::BoxName,
};

use crate::{
    leader::assign::Tip,
    node::{peers::silence::Silence, state::Links},
    stale::lost_copies::LostCopies,
    world::{World, replica::Replica},
};

/// What the leadership may read. It stays the same during a call, so it lacks the call's [effects](super::Effect).
pub(in crate::node) struct Context<'a> {
    pub me: &'a BoxName,
    pub now_ms: u64,
    pub now_s: u64,
    /// That of `world`. A leader's tip may be ahead of it.
    pub intent: &'a Arc<Intent>,
    pub world: World<'a>,
    pub mine: &'a Report,
    pub links: &'a Links,
    pub silence: &'a Silence,
    pub lost: &'a LostCopies,
    pub leader: Option<&'a BoxName>,
    pub adrift: bool,
    /// A write waits here for this box to take over, and nobody else leads.
    pub is_ordered: bool,
}

/// DRBD 8.4: how the vote on this box's copy of the meta resource stands.
#[derive(Clone, Copy)]
pub(in crate::node) struct MetaVote {
    pub verdict: Option<Verdict>,
    /// Commits do not count before the votes are in.
    pub is_awaited: bool,
}

impl Context<'_> {
    /// The world with all commits that are on their way.
    pub(super) fn world_at<'a>(&'a self, tip: &'a Tip) -> World<'a> {
        World { intent: &tip.intent, ..self.world }
    }

    /// When this box does not lead, another will: DRBD's quorum sees to that.
    pub(in crate::node) fn may_succeed(&self) -> bool {
        self.intent.meta().is_some_and(|meta| self.elects(meta))
    }

    pub(in crate::node) fn nobody_elects(&self) -> bool {
        self.intent.meta().is_some_and(|meta| !self.elects(meta))
    }

    /// The cluster goes on without this box: what to do about it.
    pub(in crate::node) fn removed(&self) -> Option<String> {
        let cluster = self.intent.cluster.as_ref()?;
        let by = self.links.unwelcome.iter().next().filter(|_| self.links.linked.is_empty());
        let why = match by {
            _ if !self.intent.members.contains_key(self.me) => "it is no longer a member".to_owned(),
            Some((name, why)) => format!("{name} rejects its connection: {why}"),
            None => return None,
        };
        Some(format!(
            "{} was removed from cluster {} ({why}): its copies are stale, so do not use them; to rejoin: systemctl stop holdfast, \
             holdfast leave, and holdfast join TOKEN with the token of a member",
            self.me, cluster.name
        ))
    }

    pub(super) fn elects(&self, meta: &Assignment) -> bool {
        meta.elects(&self.intent.members, self.mine.drbd_version)
    }

    /// All other copies are connected: this one is as new as any.
    pub(super) fn meets_all(&self, meta: &Assignment) -> bool {
        let others = meta.legs.iter().filter(|(name, leg)| *name != self.me && leg.pool.is_some());
        let mut links = others.map(|(_, leg)| self.mine.peer(&meta.resource, leg.node_id));
        let has_data = |device: &PeerDevice| device.disk.has_data() || device.disk == DiskState::Inconsistent;
        links.all(|peer| peer.is_some_and(|peer| peer.is_connected() && peer.device().is_some_and(has_data)))
    }

    pub(super) fn meta_quorum(&self) -> Option<bool> {
        let meta = self.intent.meta()?;
        self.mine.resource(&meta.resource)?.device()?.quorum
    }

    pub(super) fn meta_disk(&self, meta: &Assignment) -> Option<DiskState> {
        self.mine.resource(&meta.resource)?.disk()
    }

    /// DRBD 9: all other copies are stale and not connected, as when addresses change, and one wants to come back.
    /// A Primary refuses that for ever: it would lose its quorum by `quorum-minimum-redundancy`. A peer with a lower node id
    /// does not learn of the refusal, and counts as connected.
    pub(super) fn keeps_others_out(&self, meta: &Assignment) -> bool {
        let Some(own) = Replica::of(&self.world, meta, self.me) else { return false };
        let others = || Replica::copies(&self.world, meta).filter(|copy| copy.on != own.on);
        let is_stale =
            |peer: &Peer| matches!(peer.disk(), Some(DiskState::Outdated | DiskState::Inconsistent));
        let has_left = |peer: &Peer| !peer.is_connected() && is_stale(peer);
        let knocks = |peer: &Peer| peer.connection == ConnectionState::Connecting || peer.is_connected();
        others().count() > 1
            && others().all(|copy| own.peer(&copy).is_some_and(has_left))
            && others().any(|copy| copy.peer(&own).is_some_and(knocks))
    }
}
