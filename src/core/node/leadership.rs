//! Leadership: when this box opens the store on the meta resource, when it hands over, and when it gives up.

pub(super) mod commits;
mod services;
pub(super) mod store_copies;
pub(super) mod takeover;
pub(super) mod timers;

use std::{collections::VecDeque, sync::Arc};

use holdfast_model::{
    drbd::{ConnectionState, DiskState, Peer, PeerDevice, Resource, Role, fence::linked_disk, vote::Verdict},
    intent::{Assignment, Change, Cluster, Duty, Intent, Leg, Record, Stamp},
    message::Message,
    report::Report,
    values::names::BoxName,
};

use super::{Lead, Node, Output, state::Pending, votes::would_lead_unasked};
use crate::{
    leader::assign::{Tip, assign},
    world::{links::may_win, replica::Replica},
};

/// A store that did not open, or was given up, is tried again after so long.
const REOPEN_AFTER_MS: u64 = 3_000;
/// The same by who was named to be the next, where a majority elects: who led may still be giving it back.
const PROMOTE_AGAIN_MS: u64 = 1_000;
/// How long each candidate waits for the one before it.
const TURN_MS: u64 = 300;
/// So much later while one that the leader before named is there: a slow box takes seconds for each program
/// of the way.
const HEIR_TURN_MS: u64 = 20_000;
/// Who was named and does not lead is waited for so long, where nobody else may take over at once.
const HEIR_MS: u64 = 30_000;
/// A leader does not hand over twice to the same box in that time: it could not keep the lead.
const HAND_OVER_AGAIN_MS: u64 = 60_000;
/// So much later while DRBD still sees a Primary.
const PRIMARY_MS: u64 = 1_000;
/// So much later where nothing says that this copy is the newest: the other one may be about to connect.
const CONSISTENT_MS: u64 = 2_000;
/// Without a leader for so long, none may come before boxes know what they lack of each other.
const ADRIFT_MS: u64 = 15_000;
/// A leader that waits so long for votes (8.4) cannot commit, and gives up.
const UNVOTED_MS: u64 = 4_000;

impl Node {
    /// This box may lead, and its meta replica is good: open the store.
    pub(super) fn try_lead(&mut self) {
        match (self.has_leader(), self.leadership.leaderless_ms) {
            (true, Some(_)) => self.leadership.leaderless_ms = None,
            (false, None) => self.leadership.leaderless_ms = Some(self.now_ms),
            (true, None) | (false, Some(_)) => {}
        }
        self.give_back();
        if self.lead_due_ms().is_some_and(|due| self.now_ms >= due) {
            self.lead = Lead::Opening { by_order: self.is_ordered() };
            self.out.push(Output::OpenStore { found: self.founding });
        }
    }

    /// Nobody leads, and it takes longer than any election: the links may be in the way, since not all were
    /// told of a new address. So boxes tell each other.
    pub(super) fn check_adrift(&mut self) {
        let since_ms = self.leadership.leaderless_ms.filter(|_| self.leader.is_none());
        let adrift = since_ms.is_some_and(|ms| self.now_ms >= ms + ADRIFT_MS);
        if !std::mem::replace(&mut self.adrift, adrift) && adrift {
            self.tell_others(&self.hello());
        }
    }

    /// A daemon before this one led, the box is Primary still, and it is not fit to lead: it would keep
    /// others from it.
    fn give_back(&mut self) {
        let meta = self.intent.meta();
        let resource = meta.and_then(|meta| self.mine().resource(&meta.resource));
        let primary = resource.is_some_and(|r| r.role == Role::Primary);
        if !primary || !matches!(self.lead, Lead::No | Lead::Failed { .. }) {
            return;
        }
        let named = self.intent.cluster.as_ref().is_some_and(|cluster| cluster.leader == self.me);
        let diskless = resource.is_some_and(|r| r.devices.values().all(|d| d.disk == DiskState::Diskless));
        let leaves = self.intent.members.get(&self.me).is_none_or(|member| member.leaving);
        let others = !named || leaves || diskless || meta.is_some_and(|meta| self.elects(meta));
        let stale = others && self.lead_due_ms().is_none();
        // More than once: somebody who looks into it may hold it open.
        if stale && self.now_ms >= self.leadership.give_back_ms {
            self.out.push(Output::CloseStore);
            self.leadership.give_back_ms = self.now_ms + REOPEN_AFTER_MS;
        }
    }

    /// When this box is to open the store, if nothing changes until then.
    pub(super) fn lead_due_ms(&self) -> Option<u64> {
        let again_ms = match &self.lead {
            Lead::No => 0,
            Lead::Failed { again_ms, .. } => *again_ms,
            Lead::Opening { .. } | Lead::Yes { .. } => return None,
        };
        let cluster = self.intent.cluster.as_ref()?;
        // What is left here of a copy that others do without is nothing to lead with.
        let meta = self.intent.meta().filter(|meta| meta.legs.contains_key(&self.me))?;
        let resource = self.mine().resource(&meta.resource)?;
        if self.leadership.leaderless_ms.is_none() && resource.role != Role::Primary && !self.is_ordered() {
            return None;
        }
        // A takeover that was refused half-way leaves a Primary that stands alone.
        if self.has_leader() && !resource.peers.values().any(Peer::is_connected) {
            return None;
        }
        let device = resource.device()?;
        // 8.4: votes about a single copy end only with a leader's next commit.
        let elects = self.elects(meta) && self.intent.with_leaving(meta).legs.len() > 1;
        let votes = elects && meta.fenced;
        let ordered = !elects && self.is_ordered();
        // Whoever led on without its own copy has let go of it since; or an operator let go of the others.
        let only = meta.replicas().eq([&self.me]);
        // One that came back alone, whose kernel asks: the boxes, or as the operator orders.
        let unsure = (votes || only || ordered && meta.asks)
            && device.disk == DiskState::Consistent
            && resource.role != Role::Primary;
        let disk = device.disk == DiskState::UpToDate || unsure;
        let good = device.minor == meta.minor && disk && device.quorum != Some(false);
        if !good || resource.is_frozen_by("fencing") {
            return None;
        }
        // Where nobody elects, a copy that others went on without is not the one to lead with before it has
        // met theirs.
        let newest = !self.work.stale.lost.is_behind(&meta.resource);
        let named = cluster.leader == self.me && newest;
        let stays = |name| self.intent.members.get(name).is_some_and(|member| !member.leaving);
        // Who led last and is leaving, or has no part of the store any more, never leads again.
        let is_vacant = cluster.named || !stays(&cluster.leader) || !meta.legs.contains_key(&cluster.leader);
        let succeeds = named && self.succeeds_diskless(meta);
        // Who was named has lost its disk before it led.
        let takes_back = cluster.named && newest && self.succeeds_diskless(meta);
        let is_next = named && !cluster.named || succeeds || takes_back || is_vacant && self.meets_all(meta);
        let fit = elects || ordered || only || is_next;
        // One that others do not let in was taken out while it was away.
        if !fit || !stays(&self.me) || self.leadership.stopping || !ordered && self.removed().is_some() {
            return None;
        }
        // It was Primary until a moment ago, and may see late that it is not any more: it waits for who was
        // named.
        let gave =
            self.leadership.handed_over.as_ref().is_some_and(|(_, at_ms)| self.now_ms < at_ms + HEIR_TURN_MS);
        // Else a daemon before this one led, or its end was not clean. It may have held a commit back for the votes.
        if ordered || resource.role == Role::Primary && !gave && !self.awaits_votes() {
            return Some(again_ms);
        }
        if votes && !self.may_ask(meta, resource) {
            return None;
        }
        let unsure_ms = if unsure { CONSISTENT_MS } else { 0 };
        // One that was named and cannot lead is not waited for by those whose copies are as good. And one
        // that comes back alone waits, too: an operator may have told another to lead meanwhile.
        let after_ms = if elects || only || succeeds || named && self.meets_all(meta) {
            self.turn_ms(meta, resource, cluster)
        } else {
            HEIR_MS
        };
        let due_ms = again_ms.max(self.leadership.leaderless_ms? + after_ms + unsure_ms);
        (!elects || self.has_quorum_on(meta) && (votes || self.is_backed(meta))).then_some(due_ms)
    }

    /// DRBD 9 gives a copy its quorum back at boot if it had one alone, also from when quorum was off. So it
    /// counts only with a link to some box, or where all other copies are known to be old.
    fn is_backed(&self, meta: &Assignment) -> bool {
        let others = || meta.legs.iter().filter(|(name, _)| *name != &self.me).map(|(_, leg)| leg);
        let peer = |leg: &Leg| self.mine().peer(&meta.resource, leg.node_id);
        let old = [DiskState::Outdated, DiskState::Inconsistent, DiskState::Diskless];
        let is_old = |leg| peer(leg).and_then(Peer::disk).is_some_and(|disk| old.contains(&disk));
        others().filter_map(peer).any(Peer::is_connected)
            || others().filter(|leg| leg.pool.is_some()).all(is_old)
    }

    /// Promoting may come to something (8.4). A copy that is connected to a box that has none is taken for
    /// UpToDate by its kernel, however old it is, and that kernel asks nobody: then the votes are to be there
    /// before.
    fn may_ask(&self, meta: &Assignment, resource: &Resource) -> bool {
        match linked_disk(resource) {
            Some(DiskState::UpToDate | DiskState::Inconsistent) => true,
            None if !would_lead_unasked(resource) => may_win(&self.world(), meta, &self.me),
            Some(_) | None => self.votes.verdicts().get(&meta.id) == Some(&Verdict::Won),
        }
    }

    /// All other copies are connected: this one is as new as any.
    pub(super) fn meets_all(&self, meta: &Assignment) -> bool {
        let others = meta.legs.iter().filter(|(name, leg)| *name != &self.me && leg.pool.is_some());
        let mut links = others.map(|(_, leg)| self.mine().peer(&meta.resource, leg.node_id));
        let has_data = |device: &PeerDevice| device.disk.has_data() || device.disk == DiskState::Inconsistent;
        links.all(|peer| peer.is_some_and(|peer| peer.is_connected() && peer.device().is_some_and(has_data)))
    }

    /// All other copies are connected and have lost their disks, and their daemons know of no commit that is
    /// missing here.
    fn succeeds_diskless(&self, meta: &Assignment) -> bool {
        let mut others = meta.legs.iter().filter(|(name, leg)| *name != &self.me && leg.pool.is_some());
        others.all(|(name, leg)| {
            self.links.known.get(name).is_some_and(|stamp| *stamp <= self.intent.stamp)
                && self.mine().peer(&meta.resource, leg.node_id).is_some_and(Peer::has_lost_disk)
        })
    }

    /// Somebody leads, as far as is known here. DRBD finds a dead box sooner than its link does; but a wire
    /// may be cut where another still sees it as Primary.
    fn has_leader(&self) -> bool {
        let Some(leader) = &self.leader else { return false };
        let meta = self.intent.meta().filter(|meta| leader != &self.me && self.elects(meta));
        let Some((meta, leg)) = meta.and_then(|meta| Some((meta, meta.legs.get(leader)?))) else {
            return true;
        };
        let sees = |report: &Report, wanted: fn(&Peer) -> bool| {
            report.peer(&meta.resource, leg.node_id).is_some_and(wanted)
        };
        let gone = sees(self.mine(), |peer| peer.connection != ConnectionState::Connected);
        let others = self.alive.iter().filter(|name| *name != &self.me && *name != leader);
        let mut others = others.filter_map(|name| self.reports.get(name));
        let voted = |report: &Report| report.votes.get(&meta.id).is_some_and(|grant| &grant.side == leader);
        !gone || others.any(|report| sees(report, |peer| peer.role == Role::Primary) || voted(report))
    }

    /// When this box does not lead, another will: DRBD's quorum sees to that.
    pub(super) fn may_succeed(&self) -> bool {
        self.intent.meta().is_some_and(|meta| self.elects(meta))
    }

    /// The kernel was brought to a file that turns quorum on: without it, it says `quorum:yes` to everybody.
    fn has_quorum_on(&self, meta: &Assignment) -> bool {
        let file = self.mine().conf.known().and_then(|files| files.get(&meta.resource));
        file.is_some_and(|file| file.adjusted && file.majority)
    }

    pub(super) fn elects(&self, meta: &Assignment) -> bool {
        meta.elects(&self.intent.members, self.mine().drbd_version)
    }

    /// Boxes with a good replica take turns, so that they do not get into each other's way: first who was
    /// named to be the next. Where DRBD still sees a Primary, that box's daemon may only be starting anew, or
    /// giving it back.
    fn turn_ms(&self, meta: &Assignment, resource: &Resource, cluster: &Cluster) -> u64 {
        let peer = |leg: &Leg| self.mine().peer(&meta.resource, leg.node_id);
        let good = |(name, leg): &(&BoxName, &Leg)| {
            let disk = peer(leg).and_then(Peer::disk);
            *name == &self.me || self.links.linked.contains(*name) && disk == Some(DiskState::UpToDate)
        };
        let candidates = meta.legs.iter().filter(|(_, leg)| leg.pool.is_some()).filter(good);
        let mut candidates: Vec<_> = candidates.map(|(name, _)| name).collect();
        candidates.sort_by_key(|name| **name != cluster.leader);
        // It knows that it is to lead, and is there.
        let heir = cluster.named && candidates.first() == Some(&&cluster.leader) && cluster.leader != self.me;
        let before = candidates.into_iter().take_while(|name| *name != &self.me).count() as u64;
        let primary = resource.peers.values().any(|p| p.role == Role::Primary);
        before * TURN_MS + if primary { PRIMARY_MS } else { 0 } + if heir { HEIR_TURN_MS } else { 0 }
    }

    /// DRBD says that this box is cut off from the majority: whatever is written to the meta resource now
    /// fails. Or the other copy is lost (8.4), and no majority lets this one go on.
    pub(super) fn check_quorum(&mut self) {
        let meta = self.intent.meta();
        let resource = meta.and_then(|meta| self.mine().resource(&meta.resource));
        let frozen = resource.is_some_and(|r| r.is_frozen_by("fencing"));
        let gone = resource.is_some_and(lost_all_data);
        let lost = meta.is_some_and(|meta| self.votes.verdicts().get(&meta.id) == Some(&Verdict::Lost));
        let waits = frozen || self.awaits_votes();
        let waited_ms = self.leadership.unvoted_ms;
        self.leadership.unvoted_ms = waits.then_some(waited_ms.unwrap_or(self.now_ms));
        let for_long = self.leadership.unvoted_ms.is_some_and(|ms| self.now_ms >= ms + UNVOTED_MS);
        if !matches!(self.lead, Lead::Yes { .. }) {
            return;
        }
        let why = if self.meta_quorum() == Some(false) {
            "the cluster store lost quorum"
        } else if meta.is_some_and(|meta| self.keeps_others_out(meta)) {
            "the other copies of the cluster store cannot connect while this box's copy is Primary"
        } else if !self.intent.members.contains_key(&self.me) {
            "the cluster store shows that this box was removed"
        } else if gone {
            "no copy of the cluster store is reachable"
        } else if frozen && lost {
            "the majority chose to continue with the other copy of the cluster store"
        } else if frozen && for_long {
            "the cluster store is frozen: the other copy is lost, and too few boxes are reachable to \
             continue without it"
        } else if for_long {
            "the other copy of the cluster store has lost its disk, and too few boxes have voted to \
             continue without it"
        } else {
            self.release_held();
            if waited_ms.is_some() && !waits {
                self.facts_changed = true;
                self.grant_backlog();
            }
            return;
        };
        self.resign(why.to_owned());
    }

    /// DRBD 9: both other copies have left in good order, as when addresses change, and one wants to come back.
    /// A Primary refuses that for ever: it would lose its quorum by `quorum-minimum-redundancy`.
    fn keeps_others_out(&self, meta: &Assignment) -> bool {
        let world = self.world();
        let Some(own) = Replica::of(&world, meta, &self.me) else { return false };
        let others = || Replica::copies(&world, meta).filter(|copy| copy.on != own.on);
        let has_left = |peer: &Peer| !peer.is_connected() && peer.disk() == Some(DiskState::Outdated);
        let knocks = |peer: &Peer| peer.connection == ConnectionState::Connecting;
        others().count() > 1
            && others().all(|copy| own.peer(&copy).is_some_and(has_left))
            && others().any(|copy| copy.peer(&own).is_some_and(knocks))
    }

    /// Another leads, and began later, or in the same second and goes first by name: by an operator's order,
    /// so that DRBD is apart and stops neither.
    pub(super) fn is_outdone(&self, by: &BoxName, with: Stamp) -> bool {
        let Lead::Yes { tip, .. } = &self.lead else { return false };
        (with.epoch, &self.me) > (tip.intent.stamp.epoch, by)
    }

    /// This box gives up for one that outdoes it. What it alone was told since is shown to that one, as of an
    /// epoch before: in one epoch, the newer revision would be taken for all that there is.
    pub(super) fn yield_to(&mut self, leader: &BoxName, with: Stamp) {
        let tie = self.intent.stamp.epoch == with.epoch;
        let which = if tie {
            "the same election term; the tie was decided by box name"
        } else {
            "a newer election term"
        };
        self.resign(format!("{leader} leads in {which}"));
        if tie {
            let stamp = Stamp { epoch: with.epoch.saturating_sub(1), ..self.intent.stamp };
            let txn = vec![Change::Put(Record::Stamp(stamp))];
            self.apply(&txn);
            self.out.push(Output::Save { whole: false, txn });
        }
    }

    pub(super) fn nobody_elects(&self) -> bool {
        self.intent.meta().is_some_and(|meta| !self.elects(meta))
    }

    pub(super) fn meta_quorum(&self) -> Option<bool> {
        let meta = self.intent.meta()?;
        self.mine().resource(&meta.resource)?.device()?.quorum
    }

    pub(super) fn store_opened(&mut self, result: Result<Vec<Record>, String>) {
        let records = match result {
            Ok(records) => records,
            Err(why) => {
                self.resign(why);
                let named = self.intent.cluster.as_ref().is_some_and(|cluster| cluster.leader == self.me);
                if named
                    && self.may_succeed()
                    && let Lead::Failed { again_ms, .. } = &mut self.lead
                {
                    *again_ms = self.now_ms + PROMOTE_AGAIN_MS;
                }
                return;
            }
        };
        // It came to lead while the store was being opened; nothing else keeps two from it where nobody
        // elects, or where one of them goes on without the other's copy by an operator's order.
        let has_part = self.intent.meta().is_some_and(|meta| meta.legs.contains_key(&self.me));
        let is_apart = matches!(self.lead, Lead::Opening { by_order: true }) || !has_part;
        if let Some(leader) = self.leader.clone().filter(|_| self.nobody_elects() || is_apart) {
            return self.resign(format!("{leader} leads already"));
        }
        let (tip, txn, begun) = match self.begin_with(Intent::from_records(records)) {
            Ok(beginning) => beginning,
            Err(why) => return self.resign(why),
        };
        let seq = self.leadership.next_seq;
        self.leadership.next_seq += 1;
        let queue =
            VecDeque::from([Pending { seq, txn: Arc::new(txn.clone()), askers: Vec::new(), note: None }]);
        self.lead = Lead::Yes { tip: Tip::new(tip), queue, durable: false, begun, heir: None };
        self.out.push(Output::Commit { seq, txn });
    }

    /// Gives up all rights first, then the store. Who waits here or elsewhere asks the next leader again.
    pub(super) fn resign(&mut self, why: String) {
        let again_ms = self.now_ms + REOPEN_AFTER_MS;
        let old = std::mem::replace(&mut self.lead, Lead::Failed { why, again_ms });
        self.writes.backlog.clear();
        self.writes.retried.clear();
        self.leadership.held = None;
        self.out.push(Output::CloseStore);
        if self.leader.as_ref() == Some(&self.me) {
            self.set_leader(None);
        }
        if matches!(old, Lead::Yes { .. }) {
            self.tell_others(&Message::Resigned);
        }
    }

    /// The daemon is to end: another leads from now on, if one can.
    pub(super) fn stop(&mut self) {
        self.leadership.stopping = true;
        self.facts_changed = true;
    }

    /// The daemon may end once another leads, or none can, and everybody who waits here was answered.
    pub(super) fn check_stop(&mut self) {
        let hands_over = match &self.lead {
            Lead::Yes { heir: Some(_), .. } => true,
            Lead::Yes { durable: true, heir: None, .. } => self.successor().is_some(),
            // One that was named is waited for, in case that it was not told.
            Lead::Failed { .. } => self.leadership.handed_over.is_some() && self.leader.is_none(),
            Lead::Yes { .. } | Lead::No | Lead::Opening { .. } => false,
        };
        if self.leadership.stopping && !hands_over && self.writes.waiting.iter().all(|w| w.seeks) {
            self.out.push(Output::Stopped);
        }
    }

    /// Who is to lead instead of this box, and can: its copy of the store is good, also in the eyes of this
    /// box's DRBD, and it would be heard. One that was cut off while it led calls its copy UpToDate until it
    /// has met the others' again.
    fn successor(&self) -> Option<BoxName> {
        let meta = self.intent.meta()?;
        // Its part was taken away while its daemon was dead: others may have no link to it any more.
        let none = !meta.legs.contains_key(&self.me);
        let world = self.world();
        let fit = |copy: &Replica<'_>| {
            let peer = self.mine().peer(&meta.resource, copy.leg.node_id);
            let stays = self.intent.members.get(copy.on).is_some_and(|member| !member.leaving);
            copy.on != &self.me
                && stays
                && copy.disk_by_name() == Some(DiskState::UpToDate)
                && (none || peer.is_some_and(Peer::has_good_copy))
        };
        let is_active = |name: &BoxName| self.world().duty(name) == Duty::Active;
        let preferred = self.intent.cluster.as_ref().and_then(|cluster| cluster.preferred.as_ref());
        let preferred = preferred.filter(|name| is_active(name));
        // It learned from the store that it opened that it is to go: nothing more would come of that.
        let removals = self.intent.members.get(&self.me).is_some_and(|member| member.leaving);
        // Its disk is gone: it leads on what others have, and each wish goes over the network twice.
        let bare = self.mine().resource(&meta.resource).and_then(Resource::disk) == Some(DiskState::Diskless);
        let goes = self.leadership.stopping || removals || bare || none;
        let wanted =
            |name: &BoxName| goes || !is_active(&self.me) && is_active(name) || preferred == Some(name);
        let fit = Replica::copies(&world, meta).filter(|copy| wanted(copy.on)).filter(fit);
        let mut fit: Vec<_> = fit.map(|copy| copy.on).collect();
        fit.sort_by_key(|name| (!is_active(name), preferred != Some(*name)));
        fit.first().map(|name| (*name).clone())
    }

    /// This box is to hand over, and will.
    pub(super) fn owes_hand_over(&self) -> bool {
        matches!(self.lead, Lead::Yes { durable: true, .. }) && self.successor().is_some()
    }

    /// After some time one to whom this box handed over before may be tried again.
    pub(super) fn forget_heir(&mut self) {
        if self
            .leadership
            .handed_over
            .as_ref()
            .is_some_and(|(_, at_ms)| self.now_ms >= at_ms + HAND_OVER_AGAIN_MS)
        {
            (self.leadership.handed_over, self.facts_changed) = (None, true);
        }
    }

    /// The last commit of a leader that goes names the next one.
    fn hand_over(&mut self) {
        let Lead::Yes { tip, heir: None, durable: true, .. } = &self.lead else { return };
        if self.leadership.handed_over.is_some() && !self.leadership.stopping {
            return; // who was named did not keep the lead: not again at once
        }
        let cluster = tip.intent.cluster.clone();
        let Some((next, cluster)) = self.successor().zip(cluster) else { return };
        if let Lead::Yes { heir, .. } = &mut self.lead {
            *heir = Some(next.clone());
            self.leadership.handed_over = Some((next.clone(), self.now_ms));
        }
        self.commit(
            vec![Change::Put(Record::Cluster(Cluster { leader: next, named: true, ..cluster }))],
            Vec::new(),
        );
    }

    pub(super) fn decide(&mut self) {
        if self.awaits_copy() || self.awaits_votes() {
            return;
        }
        let Lead::Yes { tip, durable: true, heir: None, .. } = &mut self.lead else { return };
        let (mut txn, refusals) = assign(tip, &self.reports, &self.alive, &self.me);
        self.refusals = refusals;
        self.renew_token(&mut txn);
        if !txn.is_empty() {
            self.commit(txn, Vec::new());
        }
        self.hand_over();
    }
}

/// 8.4: it has no disk here and none at the other end, so whatever is written fails.
fn lost_all_data(resource: &Resource) -> bool {
    let here = resource.disk();
    here == Some(DiskState::Diskless) && linked_disk(resource) != Some(DiskState::UpToDate)
}
