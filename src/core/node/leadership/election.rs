//! When this box opens the store on the meta resource, in order to lead.

use holdfast_model::{
    drbd::{ConnectionState, DiskState, Peer, Resource, Role, fence::linked_disk, vote::Verdict},
    intent::{Assignment, Cluster, Leg},
    report::Report,
    values::names::BoxName,
};

use super::{Context, Lead, Leadership, MetaVote, REOPEN_AFTER_MS};
use crate::{
    node::{Output, votes::would_lead_unasked},
    world::links::may_win,
};

/// How long each candidate waits for the one before it.
const TURN_MS: u64 = 300;
/// So much later while one that the leader before named is there: a slow box takes seconds for each program
/// of the way.
const HEIR_TURN_MS: u64 = 20_000;
/// Who was named and does not lead is waited for so long, where nobody else may take over at once.
const HEIR_MS: u64 = 30_000;
/// So much later while DRBD still sees a Primary.
const PRIMARY_MS: u64 = 1_000;
/// So much later where nothing says that this copy is the newest: the other one may be about to connect.
const CONSISTENT_MS: u64 = 2_000;
/// Without a leader for so long, none may come before boxes know what they lack of each other.
const ADRIFT_MS: u64 = 15_000;

impl Leadership {
    /// This box may lead, and its meta replica is good: open the store.
    pub(in crate::node) fn try_lead(&mut self, cx: &Context<'_>, vote: MetaVote) {
        match (cx.has_leader(), self.leaderless_ms) {
            (true, Some(_)) => self.leaderless_ms = None,
            (false, None) => self.leaderless_ms = Some(cx.now_ms),
            (true, None) | (false, Some(_)) => {}
        }
        self.give_back(cx, vote);
        if self.lead_due_ms(cx, vote).is_some_and(|due| cx.now_ms >= due) {
            self.lead = Lead::Opening { by_order: cx.is_ordered };
            self.output(Output::OpenStore { found: self.founding });
        }
    }

    /// When this box is to open the store, if nothing changes until then.
    pub(in crate::node) fn lead_due_ms(&self, cx: &Context<'_>, vote: MetaVote) -> Option<u64> {
        let again_ms = match &self.lead {
            Lead::No => 0,
            Lead::Failed { again_ms, .. } => *again_ms,
            Lead::Opening { .. } | Lead::Yes { .. } => return None,
        };
        let cluster = cx.intent.cluster.as_ref()?;
        // What is left here of a copy that others do without is nothing to lead with.
        let meta = cx.intent.meta().filter(|meta| meta.legs.contains_key(cx.me))?;
        let resource = cx.mine.resource(&meta.resource)?;
        if self.leaderless_ms.is_none() && resource.role != Role::Primary && !cx.is_ordered {
            return None;
        }
        // A takeover that was refused half-way leaves a Primary that stands alone.
        if cx.has_leader() && !resource.peers.values().any(Peer::is_connected) {
            return None;
        }
        let device = resource.device()?;
        // 8.4: votes about a single copy end only with a leader's next commit.
        let elects = cx.elects(meta) && cx.intent.with_leaving(meta).legs.len() > 1;
        let votes = elects && meta.is_fenced();
        let ordered = !elects && cx.is_ordered;
        // Whoever led on without its own copy has let go of it since; or an operator let go of the others.
        let only = meta.replicas().eq([cx.me]);
        // One that came back alone, whose kernel asks: the boxes, or as the operator orders.
        let unsure = (votes || only || ordered && meta.asks())
            && device.disk == DiskState::Consistent
            && resource.role != Role::Primary;
        let disk = device.disk == DiskState::UpToDate || unsure;
        let good = device.minor == meta.minor && disk && device.quorum != Some(false);
        if !good || resource.is_frozen_by("fencing") {
            return None;
        }
        // Where nobody elects, a copy that others went on without is not the one to lead with before it has
        // met theirs.
        let newest = !cx.lost.is_behind(&meta.resource);
        let named = cluster.leader == *cx.me && newest;
        let stays = |name| cx.intent.members.get(name).is_some_and(|member| !member.leaving);
        // Who led last and is leaving, or has no part of the store any more, never leads again.
        let is_vacant = cluster.named || !stays(&cluster.leader) || !meta.legs.contains_key(&cluster.leader);
        let succeeds = named && cx.succeeds_diskless(meta);
        // Who was named has lost its disk before it led.
        let takes_back = cluster.named && newest && cx.succeeds_diskless(meta);
        let is_next = named && !cluster.named || succeeds || takes_back || is_vacant && cx.meets_all(meta);
        let fit = elects || ordered || only || is_next;
        // One that others do not let in was taken out while it was away.
        if !fit || !stays(cx.me) || self.stopping || !ordered && cx.removed().is_some() {
            return None;
        }
        // It was Primary until a moment ago, and may see late that it is not any more: it waits for who was
        // named.
        let gave = self.handed_over.as_ref().is_some_and(|(_, at_ms)| cx.now_ms < at_ms + HEIR_TURN_MS);
        // Else a daemon before this one led, or its end was not clean. It may have held a commit back for the votes.
        if ordered || resource.role == Role::Primary && !gave && !vote.is_awaited {
            return Some(again_ms);
        }
        if votes && !cx.may_ask(vote, meta, resource) {
            return None;
        }
        let unsure_ms = if unsure { CONSISTENT_MS } else { 0 };
        // One that was named and cannot lead is not waited for by those whose copies are as good. And one
        // that comes back alone waits, too: an operator may have told another to lead meanwhile.
        let after_ms = if elects || only || succeeds || named && cx.meets_all(meta) {
            cx.turn_ms(meta, resource, cluster)
        } else {
            HEIR_MS
        };
        let due_ms = again_ms.max(self.leaderless_ms? + after_ms + unsure_ms);
        (!elects || cx.has_quorum_on(meta) && (votes || cx.is_backed(meta))).then_some(due_ms)
    }

    /// Nobody leads, and it takes longer than any election.
    pub(in crate::node) fn is_adrift(&self, cx: &Context<'_>) -> bool {
        cx.leader.is_none() && self.leaderless_ms.is_some_and(|ms| cx.now_ms >= ms + ADRIFT_MS)
    }

    /// A daemon before this one led, the box is Primary still, and it is not fit to lead: it would keep
    /// others from it.
    fn give_back(&mut self, cx: &Context<'_>, vote: MetaVote) {
        let meta = cx.intent.meta();
        let resource = meta.and_then(|meta| cx.mine.resource(&meta.resource));
        let primary = resource.is_some_and(|r| r.role == Role::Primary);
        if !primary || !matches!(self.lead, Lead::No | Lead::Failed { .. }) {
            return;
        }
        let named = cx.intent.cluster.as_ref().is_some_and(|cluster| cluster.leader == *cx.me);
        let diskless = resource.is_some_and(|r| r.devices.values().all(|d| d.disk == DiskState::Diskless));
        let leaves = cx.intent.members.get(cx.me).is_none_or(|member| member.leaving);
        let others = !named || leaves || diskless || meta.is_some_and(|meta| cx.elects(meta));
        let stale = others && self.lead_due_ms(cx, vote).is_none();
        // More than once: somebody who looks into it may hold it open.
        if stale && cx.now_ms >= self.give_back_ms {
            self.output(Output::CloseStore);
            self.give_back_ms = cx.now_ms + REOPEN_AFTER_MS;
        }
    }
}

impl Context<'_> {
    /// DRBD 9 gives a copy its quorum back at boot if it had one alone, also from when quorum was off. So it
    /// counts only with a link to some box, or where all other copies are known to be old.
    fn is_backed(&self, meta: &Assignment) -> bool {
        let others = || meta.legs.iter().filter(|(name, _)| *name != self.me).map(|(_, leg)| leg);
        let peer = |leg: &Leg| self.mine.peer(&meta.resource, leg.node_id);
        let old = [DiskState::Outdated, DiskState::Inconsistent, DiskState::Diskless];
        let is_old = |leg| peer(leg).and_then(Peer::disk).is_some_and(|disk| old.contains(&disk));
        others().filter_map(peer).any(Peer::is_connected)
            || others().filter(|leg| leg.pool.is_some()).all(is_old)
    }

    /// Promoting may come to something (8.4). A copy that is connected to a box that has none is taken for
    /// UpToDate by its kernel, however old it is, and that kernel asks nobody: then the votes are to be there
    /// before.
    fn may_ask(&self, vote: MetaVote, meta: &Assignment, resource: &Resource) -> bool {
        match linked_disk(resource) {
            Some(DiskState::UpToDate | DiskState::Inconsistent) => true,
            None if !would_lead_unasked(resource) => may_win(&self.world, meta, self.me),
            Some(_) | None => vote.verdict == Some(Verdict::Won),
        }
    }

    /// All other copies are connected and have lost their disks, and their daemons know of no commit that is
    /// missing here.
    fn succeeds_diskless(&self, meta: &Assignment) -> bool {
        let mut others = meta.legs.iter().filter(|(name, leg)| *name != self.me && leg.pool.is_some());
        others.all(|(name, leg)| {
            self.links.known.get(name).is_some_and(|stamp| *stamp <= self.intent.stamp)
                && self.mine.peer(&meta.resource, leg.node_id).is_some_and(Peer::has_lost_disk)
        })
    }

    /// Somebody leads, as far as is known here. DRBD finds a dead box sooner than its link does; but a wire
    /// may be cut where another still sees it as Primary.
    fn has_leader(&self) -> bool {
        let Some(leader) = self.leader else { return false };
        let meta = self.intent.meta().filter(|meta| leader != self.me && self.elects(meta));
        let Some((meta, leg)) = meta.and_then(|meta| Some((meta, meta.legs.get(leader)?))) else {
            return true;
        };
        let sees = |report: &Report, wanted: fn(&Peer) -> bool| {
            report.peer(&meta.resource, leg.node_id).is_some_and(wanted)
        };
        let gone = sees(self.mine, |peer| peer.connection != ConnectionState::Connected);
        let others = self.world.alive.iter().filter(|name| *name != self.me && *name != leader);
        let mut others = others.filter_map(|name| self.world.reports.get(name));
        let voted = |report: &Report| report.votes.get(&meta.id).is_some_and(|grant| &grant.side == leader);
        !gone || others.any(|report| sees(report, |peer| peer.role == Role::Primary) || voted(report))
    }

    /// The kernel was brought to a file that turns quorum on: without it, it says `quorum:yes` to everybody.
    fn has_quorum_on(&self, meta: &Assignment) -> bool {
        let file = self.mine.conf.known().and_then(|files| files.get(&meta.resource));
        file.is_some_and(|file| file.adjusted && file.majority)
    }

    /// Boxes with a good replica take turns, so that they do not get into each other's way: first who was
    /// named to be the next. Where DRBD still sees a Primary, that box's daemon may only be starting anew, or
    /// giving it back.
    fn turn_ms(&self, meta: &Assignment, resource: &Resource, cluster: &Cluster) -> u64 {
        let peer = |leg: &Leg| self.mine.peer(&meta.resource, leg.node_id);
        let good = |(name, leg): &(&BoxName, &Leg)| {
            let disk = peer(leg).and_then(Peer::disk);
            *name == self.me || self.links.linked.contains(*name) && disk == Some(DiskState::UpToDate)
        };
        let candidates = meta.legs.iter().filter(|(_, leg)| leg.pool.is_some()).filter(good);
        let mut candidates: Vec<_> = candidates.map(|(name, _)| name).collect();
        candidates.sort_by_key(|name| **name != cluster.leader);
        // It knows that it is to lead, and is there.
        let heir =
            cluster.named && candidates.first() == Some(&&cluster.leader) && cluster.leader != *self.me;
        let before = candidates.into_iter().take_while(|name| *name != self.me).count() as u64;
        let primary = resource.peers.values().any(|p| p.role == Role::Primary);
        before * TURN_MS + if primary { PRIMARY_MS } else { 0 } + if heir { HEIR_TURN_MS } else { 0 }
    }
}
