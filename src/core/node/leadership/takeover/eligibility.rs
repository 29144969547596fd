//! Whether this box may take over, and with which copy of the cluster store.
//!
//! A takeover risks two leaders and lost requests. So it is refused whenever a leader runs or can be elected, or a better copy
//! is reachable.

use holdfast_model::{
    drbd::{DiskState, Peer, Resource, Role, bitmaps::Peers, numbers::META_SIZE},
    intent::Assignment,
    report::Vg,
    rule::{self, Named},
    storage::lv::lv_size_for,
    values::names::{BoxName, PoolName},
};

use crate::{
    leader::replicas::leaving_copy,
    node::leadership::Context,
    world::{
        inactive_replicas::inactive,
        links::{can_win, may_win},
        replica::Replica,
    },
};

/// The copy of the cluster store with which this box would lead.
#[derive(Debug)]
pub(super) enum Means {
    /// Its own, which DRBD takes for current.
    Copy,
    /// Its own, which is Outdated or was being removed.
    OldCopy,
    /// A new one in this pool.
    NewCopy(PoolName),
}

/// Why this box may not take over.
pub(super) enum Obstacle<'a> {
    /// It was removed from the cluster, as this sentence says.
    Removed(String),
    Leader(&'a BoxName),
    /// Another box hears a leader.
    RemoteLeader {
        leader: &'a BoxName,
        heard_by: &'a BoxName,
    },
    /// The voters have only just lost their majority.
    TooSoon,
    Election,
    OnlyCandidate,
    /// That box has a copy that is down, for this reason.
    InactiveCopy(&'a BoxName, String),
    NoMember,
    /// No good copy is reachable, but that box is Primary.
    InUse(&'a BoxName),
    /// No good copy is reachable, and the one here is neither usable nor replaceable.
    UnusableCopy(DiskState),
    NoSpace,
    NoCopy,
    CopyDown,
    StaleCopy(DiskState),
    NoQuorum,
    /// That box is a connected Primary.
    OpenOnPeer(&'a BoxName),
}

/// This box, asked to take over.
pub(super) struct Candidate<'a> {
    pub(super) cx: &'a Context<'a>,
    pub(super) meta: &'a Assignment,
    /// See [`Context::has_lost_copies`].
    has_lost_copies: bool,
    /// See [`Context::has_lost_majority`].
    has_lost_majority: bool,
}

type Rule = for<'a> fn(&Candidate<'a>) -> Option<Obstacle<'a>>;

/// The first that applies refuses the takeover.
#[rustfmt::skip]
const RULES: &[Named<Rule>] = &[
    (was_removed,       "a removed box cannot take over"),
    (has_leader,        "no takeover beside a reachable leader"),
    (has_remote_leader, "no takeover while another box hears a leader"),
    (can_elect,         "no takeover while an election is possible"),
    (is_only_candidate, "the only candidate needs no takeover"),
    (has_inactive_copy, "no takeover while a reachable box has an inactive copy"),
    (is_leaving,        "a box that is being removed cannot take over"),
    (is_used_elsewhere, "no new store while another box is Primary"),
    (lacks_copy,        "a box without a copy cannot take over from one that has one"),
    (is_copy_down,      "a copy that is down cannot take over"),
    (is_copy_stale,     "a stale copy cannot take over from a better one"),
    (lacks_quorum,      "a copy without quorum waits before it takes over"),
    (is_open_on_peer,   "no takeover beside a connected Primary"),
];

impl<'a> Candidate<'a> {
    pub(super) fn new(cx: &'a Context<'a>, meta: &'a Assignment) -> Self {
        Self {
            cx,
            meta,
            has_lost_copies: cx.has_lost_copies(meta),
            has_lost_majority: cx.has_lost_majority(meta),
        }
    }

    pub(super) fn decide(&self) -> Result<Means, Obstacle<'a>> {
        match rule::all(RULES).find_map(|rule| rule(self)) {
            Some(obstacle) => Err(obstacle),
            None if self.has_lost_copies => self.replace_copy(),
            None => Ok(Means::Copy),
        }
    }

    /// The boxes that could also lead: those with a copy, or else after a loss the other legs, or else all members.
    pub(super) fn rivals(&self) -> Vec<&'a BoxName> {
        let is_other = |name: &&BoxName| *name != self.cx.me;
        let mut rivals = Vec::from_iter(self.meta.replicas().filter(is_other));
        if rivals.is_empty() && (self.has_lost_copies || self.has_lost_majority) {
            rivals.extend(self.meta.legs.keys().filter(is_other));
        }
        if rivals.is_empty() && self.has_lost_copies {
            rivals.extend(self.cx.intent.members.keys().filter(is_other));
        }
        rivals
    }

    fn other_reachable(&self) -> impl Iterator<Item = &'a BoxName> + use<'a> {
        let cx = self.cx;
        cx.world.alive.iter().filter(move |name| *name != cx.me)
    }

    /// The pool of this box's copy, if it is to have one.
    fn pool(&self) -> Option<&'a PoolName> {
        self.meta.legs.get(self.cx.me)?.pool.as_ref()
    }

    /// The store's resource here, if its copy is the one to lead with.
    fn own_copy(&self) -> Option<&'a Resource> {
        let resource = self.cx.mine.resource(&self.meta.resource);
        resource.filter(|it| !self.has_lost_copies && it.device_of(self.meta.minor).is_some())
    }

    /// No good copy is reachable. An Outdated copy here is used, and so is a linked one that is still up: it may be the newest that
    /// is left. An Inconsistent one is as good as none, unless it can still sync from a peer.
    fn replace_copy(&self) -> Result<Means, Obstacle<'a>> {
        let Self { cx, meta, .. } = *self;
        let mut peers = cx.mine.resource(&meta.resource).into_iter().flat_map(|it| it.peers.values());
        let has_source =
            peers.any(|peer| peer.is_connected() && peer.disk().is_some_and(DiskState::has_data));
        let is_being_removed = leaving_copy(cx.intent, meta, cx.me).is_some();

        match (self.pool(), cx.meta_disk(meta)) {
            (Some(pool), _) if !meta.born => Ok(Means::NewCopy(pool.clone())),
            (Some(_), Some(DiskState::Outdated)) => Ok(Means::OldCopy),
            (Some(pool), Some(DiskState::Inconsistent)) if !has_source => Ok(Means::NewCopy(pool.clone())),
            (Some(_), disk) => Err(Obstacle::UnusableCopy(disk.unwrap_or_default())),
            (None, Some(disk)) if disk.has_data() && is_being_removed => Ok(Means::OldCopy),
            (None, _) => self.pool_with_space().map(Means::NewCopy).ok_or(Obstacle::NoSpace),
        }
    }

    fn pool_with_space(&self) -> Option<PoolName> {
        let mine = self.cx.mine;
        let needed = lv_size_for(META_SIZE, mine.drbd_version?, Peers::USUAL);
        let fits = |vg: &Vg| vg.missing_pvs == 0 && vg.thick_free() >= needed;
        mine.vgs.known()?.iter().find(|(_, vg)| fits(vg)).map(|(pool, _)| pool.clone())
    }
}

/// This box has learnt that it was removed from the cluster.
///
/// Prevents: it leads its old state beside the real cluster, and builds volumes that were moved or removed since.
fn was_removed<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    it.cx.removed().map(Obstacle::Removed)
}

/// This box knows a leader, and reaches it.
///
/// Prevents: two leaders accept requests, and the cluster store has a split brain.
fn has_leader<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    it.cx.leader.map(Obstacle::Leader)
}

/// A reachable box reports a leader that this one cannot reach.
///
/// Prevents: one link fails, the operator takes the leader for dead, and there are two.
fn has_remote_leader<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    it.other_reachable().find_map(|heard_by| {
        let leader = it.cx.world.reports.get(heard_by)?.leader.as_ref()?;
        (leader != it.cx.me).then_some(Obstacle::RemoteLeader { leader, heard_by })
    })
}

/// The boxes elect their leader, and neither their majority nor their last good copy has been lost for 15 seconds.
///
/// Prevents: a takeover in a short outage forks the store, although a majority is about to elect a leader with all commits.
fn can_elect<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    let is_possible = it.cx.elects(it.meta) && !it.has_lost_copies && !it.has_lost_majority;
    is_possible.then(|| if it.cx.lacks_majority(it.meta) { Obstacle::TooSoon } else { Obstacle::Election })
}

/// No other box could lead, and this one has not lost its copy. It becomes the leader by itself.
///
/// Prevents: the operator is asked to accept risks that do not exist.
fn is_only_candidate<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    (!it.has_lost_copies && it.rivals().is_empty()).then_some(Obstacle::OnlyCandidate)
}

/// Another box is known to run, and may have the LV of its copy, but that is [not attached](inactive).
///
/// Prevents: that copy has the newest commits, and only fails to come up. The takeover discards it.
fn has_inactive_copy<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    let (on, why) = inactive(&it.cx.world, it.meta, Some(it.cx.me)).into_iter().next()?;
    Some(Obstacle::InactiveCopy(on, why))
}

/// By its own records, this box is no member, or is being removed.
///
/// Prevents: it leads with the only copy of the store, and then removes itself.
fn is_leaving<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    it.cx.intent.members.get(it.cx.me).is_none_or(|member| member.leaving).then_some(Obstacle::NoMember)
}

/// No good copy is reachable, but another reachable box reports that it is Primary of the store.
///
/// Prevents: that box still writes to a copy that is out of this one's reach, and there are two stores.
fn is_used_elsewhere<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    let is_primary = |name: &&BoxName| {
        let resource = it.cx.world.reports.get(*name).and_then(|report| report.resource(&it.meta.resource));
        resource.is_some_and(|resource| resource.role == Role::Primary)
    };
    it.other_reachable().filter(|_| it.has_lost_copies).find(is_primary).map(Obstacle::InUse)
}

/// This box has no copy, and the good ones are not [lost](Context::has_lost_copies).
///
/// Prevents: the store is rebuilt from cached records, and loses commits that a reachable copy has.
fn lacks_copy<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    (!it.has_lost_copies && it.pool().is_none()).then_some(Obstacle::NoCopy)
}

/// This box's copy is down or in an unknown state, and the good ones are not lost.
///
/// Prevents: the box is told to lead with a copy whose content nobody knows.
fn is_copy_down<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    (!it.has_lost_copies && it.own_copy().is_none()).then_some(Obstacle::CopyDown)
}

/// This box's copy is not UpToDate, and the good ones are not lost. Consistent is enough with fencing (8.4) or after a
/// lost majority, since a copy that came up alone stays so until the takeover promotes it.
///
/// Prevents: an Outdated or incomplete copy replaces one with newer commits.
fn is_copy_stale<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    let disk = it.own_copy()?.disk()?;
    let came_up_alone = disk == DiskState::Consistent && (it.meta.asks() || it.has_lost_majority);
    (disk != DiskState::UpToDate && !came_up_alone).then_some(Obstacle::StaleCopy(disk))
}

/// DRBD 9: this box's copy has no quorum, but the majority has not been lost for 15 seconds.
///
/// Prevents: the box is told to lead with a copy that DRBD refuses to promote, while the other boxes may have quorum.
fn lacks_quorum<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    (it.own_copy()?.lacks_quorum() && !it.has_lost_majority).then_some(Obstacle::NoQuorum)
}

/// This box's copy is Secondary, and connected to a Primary.
///
/// Prevents: the leader's daemon hangs or dies with the store open. DRBD refuses a second Primary, so the takeover would only
/// time out.
fn is_open_on_peer<'a>(it: &Candidate<'a>) -> Option<Obstacle<'a>> {
    let Candidate { cx, meta, .. } = *it;
    it.own_copy().filter(|resource| resource.role != Role::Primary)?;

    let is_primary = |peer: &Peer| peer.is_connected() && peer.role == Role::Primary;
    let mut others = meta.legs.iter().filter(|(name, _)| *name != cx.me);
    let (on, _) =
        others.find(|(_, leg)| cx.mine.peer(&meta.resource, leg.node_id).is_some_and(is_primary))?;
    Some(Obstacle::OpenOnPeer(on))
}

impl Context<'_> {
    /// There has been no leader for 15 seconds, and no reachable box that could lead has a good copy of the store.
    pub(super) fn has_lost_copies(&self, meta: &Assignment) -> bool {
        self.adrift && Replica::copies(&self.world, meta).all(|copy| self.is_lost(&copy))
    }

    /// Unknown facts of a reachable box never make its copy lost.
    fn is_lost(&self, copy: &Replica<'_>) -> bool {
        use DiskState::{Diskless, Failed, Inconsistent, Outdated};
        let was_removed = self.links.out.get(copy.on).is_some_and(|stamp| *stamp > self.intent.stamp);
        let Some(report) = copy.report().filter(|_| !was_removed) else { return true };

        match copy.resource() {
            Some(up) => {
                up.devices.values().all(|it| matches!(it.disk, Outdated | Inconsistent | Diskless | Failed))
            }
            None => report.drbd.known().is_some() && report.vgs.known().is_some() && !copy.has_disk(),
        }
    }

    /// The boxes elect their leader, and have had no majority for 15 seconds.
    pub(super) fn has_lost_majority(&self, meta: &Assignment) -> bool {
        self.adrift && self.lacks_majority(meta)
    }

    /// This box's side has no majority now: too many boxes are away, or (8.4) have voted for the other copy, or have lost
    /// their votes.
    pub(in crate::node) fn lacks_majority(&self, meta: &Assignment) -> bool {
        let elects = self.elects(meta);
        // A takeover that failed before this daemon started has left the kernel without quorum enabled.
        let file = self.mine.conf.known().and_then(|files| files.get(&meta.resource));
        let is_alone =
            elects && !meta.is_fenced() && file.is_some_and(|file| file.adjusted && !file.majority);
        // A box that has just started will soon know its votes.
        let wins = if self.adrift { can_win } else { may_win };

        self.meta_quorum() == Some(false)
            || is_alone
            || elects && meta.is_fenced() && !wins(&self.world, meta, self.me)
    }
}
