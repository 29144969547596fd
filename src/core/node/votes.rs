//! The vote on DRBD 8.4: what this box grants, what it asks for, and what its kernel is told when it asks
//! about a peer. The rules are in core/model/drbd/vote.rs; which steps follow is the plan's.
//!
//! Nothing here is an operation in progress: an ask that came to nothing is given back and made again, a
//! grant that was left behind is found in its holder's report, and whatever a daemon forgot when it died is
//! found out by asking and looking again. What was said to a kernel counts until a look at the kernel that
//! began later shows both copies connected and UpToDate: DRBD's events may be older than its question.

pub(super) mod contested;
mod grants;
mod sweep;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{
        ConnectionState, Device, DiskState, DrbdVersion, Peer, Resource, Role,
        fence::{self, FenceCode},
        numbers::META_NAME,
        vote::{Outcome, Tally, Verdict, Vote, VoteMessage},
    },
    intent::{Assignment, Stamp},
    message::Message,
    mutant,
    step::{Step, lane},
    values::names::{BoxName, VolumeId},
};

use super::{
    Node, Output,
    state::{Asker, Campaign, Due},
};
use crate::{stale::dual_primary::may_ask_for_votes, world::replica::Replica};

/// A kernel is answered within that; `edge::drbd::fence_socket` gives up half a second later.
const ANSWER_WITHIN_MS: u64 = 6_500;
/// Who has not granted what goes on being asked for is asked again so often.
const AGAIN_MS: u64 = 1_000;
/// Two that ask against each other do not do so in step.
const APART_MS: u64 = 150;
/// A kernel that froze has asked by then, and what it was told shows in its facts.
const TOLD_MS: u64 = 1_500;

/// Whom a side counts, and since which commit.
struct Counted {
    members: BTreeSet<BoxName>,
    stamp: Stamp,
}

/// What decides about one of this box's copies.
struct OwnCopy<'a> {
    other: &'a BoxName,
    resource: Option<&'a Resource>,
    /// The other's box is given up, or about to be. Its copy is made elsewhere once it cannot win the votes any more.
    is_left: bool,
    /// It has commits that wait for the votes.
    is_ahead: bool,
}

impl OwnCopy<'_> {
    fn is_primary(&self) -> bool {
        self.resource.is_some_and(|r| r.role == Role::Primary)
    }

    fn is_frozen(&self) -> bool {
        self.is_primary() && self.resource.is_some_and(|r| r.is_frozen_by("fencing"))
    }

    fn disk(&self) -> Option<DiskState> {
        self.resource?.disk()
    }

    fn is_partial(&self) -> bool {
        self.resource.and_then(Resource::device).is_some_and(Device::is_partial)
    }

    /// The state of the link, and the other copy's disk.
    fn peer(&self) -> Option<(ConnectionState, DiskState)> {
        let peer = self.resource?.peers.values().next()?;
        Some((peer.connection, peer.disk().unwrap_or_default()))
    }

    /// This is the only good copy that can be used. If all lose power and the other is there first, its own
    /// metadata will not say that it lacks something, unless it is Inconsistent or Outdated.
    fn is_alone(&self) -> bool {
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

    fn has_peer_without_disk(&self) -> bool {
        use DiskState::{Detaching, Diskless, Failed};
        matches!(self.peer(), Some((ConnectionState::Connected, Diskless | Failed | Detaching)))
    }

    /// As far as DRBD's events have come.
    fn has_met(&self) -> bool {
        self.resource.is_some_and(fence::has_met)
    }
}

/// The kernel remembers that the other copy of the cluster's own state was outdated, and so promotes this one
/// without asking. But its votes were given back if its disk was away.
pub(super) fn would_lead_unasked(resource: &Resource) -> bool {
    let is_outdated = |peer: &Peer| !peer.is_connected() && peer.disk() == Some(DiskState::Outdated);
    resource.name == META_NAME
        && resource.disk() == Some(DiskState::UpToDate)
        && resource.peers.values().any(is_outdated)
}

impl Node {
    /// What this box's own store says that it has granted and asked.
    pub fn remember_votes(&mut self, kept: BTreeMap<VolumeId, Vote>) {
        for (id, vote) in &kept {
            // The daemon before this one may have told the kernel that the peer is outdated.
            let relied = vote.asked > 0;
            self.votes.campaigns.insert(id.clone(), Campaign { relied, ..Campaign::default() });
        }
        self.votes.kept = kept;
        self.report_votes();
    }

    /// The boxes with a copy, also one that leaves.
    fn sides<'a>(&'a self, a: &'a Assignment) -> impl Iterator<Item = &'a BoxName> {
        let removals =
            self.intent.removals_of(&a.id).map(|(_, removal)| removal).filter(|removal| removal.is_linked());
        let leaving = removals.map(|removal| &removal.on).filter(|on| !a.legs.contains_key(*on));
        a.replicas().chain(leaving)
    }

    /// One of this box's copies, of a resource that has two (8.4).
    fn copy(&self, id: &VolumeId) -> Option<OwnCopy<'_>> {
        let a = self.intent.assignments.get(id)?;
        if self.mine().drbd_version.is_none_or(DrbdVersion::is_9) || !self.sides(a).any(|on| on == &self.me) {
            return None;
        }
        let other = self.sides(a).find(|name| *name != &self.me)?;
        let resource = self.mine().resource(&a.resource);
        let resource = resource.filter(|r| r.device().is_none_or(|d| d.minor == a.minor));
        let is_ahead = a.is_meta() && self.leadership.held.is_some();
        Some(OwnCopy { other, resource, is_left: self.is_about_given_up(other), is_ahead })
    }

    /// The same, if boxes vote about it.
    fn voted_copy(&self, id: &VolumeId) -> Option<OwnCopy<'_>> {
        self.copy(id).filter(|_| self.is_voted(id))
    }

    fn is_voted(&self, id: &VolumeId) -> bool {
        self.intent.assignments.get(id).is_some_and(|a| a.fenced)
    }

    /// The other copy of the cluster's own state has lost its disk, and the kernel goes on unasked. But most boxes
    /// have not voted for this one: the old copy could come back and win without what is committed now.
    pub(super) fn awaits_votes(&self) -> bool {
        let needs_votes =
            |copy: OwnCopy<'_>| copy.is_ahead || copy.is_alone() && copy.has_peer_without_disk();
        self.intent.meta().is_some_and(|meta| {
            self.voted_copy(&meta.id).is_some_and(needs_votes)
                && !self.votes.campaigns.get(&meta.id).is_some_and(|campaign| campaign.won)
                && !self.goes_on_by_order(&meta.id)
        })
    }

    /// The commits that are answered next may be on this copy only. DRBD's events tell of that too late.
    pub(super) fn written_alone(&mut self) {
        let id = VolumeId::meta();
        if self.has_begun() && self.voted_copy(&id).is_some() {
            self.votes.campaigns.entry(id).or_default().after_look = self.newest_look;
            self.leadership.held.get_or_insert_default();
            self.votes.sweep_ms = self.now_ms;
        }
    }

    /// Answers those who wait for a commit that counts. A copy that holds the votes [returns them](Self::left_behind) if
    /// its disk goes, and the old copy leads. So they wait until the box's own store has the commit, too.
    pub(super) fn acknowledge(&mut self, askers: Vec<Asker>) {
        let id = VolumeId::meta();
        if !askers.is_empty() && self.votes.campaigns.get(&id).is_some_and(|campaign| campaign.relied) {
            self.keep(&id, Some(Due::Answer(askers)));
        } else {
            askers.into_iter().for_each(|asker| self.answer(asker, Ok(())));
        }
    }

    /// This box knows what it has granted of it, and may grant it.
    fn is_known(&self, id: &VolumeId) -> bool {
        self.votes.kept.get(id).is_some_and(|vote| vote.known) || mutant::is("grant what is not known")
    }

    // ---- what is kept

    /// Writes a vote down; what is due is done when it is durable.
    fn keep(&mut self, id: &VolumeId, due: Option<Due>) {
        self.votes.next_seq += 1;
        let seq = self.votes.next_seq;
        self.votes.due.extend(due.map(|due| (seq, due)));
        let vote = self.votes.kept.get(id).cloned();
        self.out.push(Output::KeepVote { seq, id: id.clone(), vote });
        self.report_votes();
    }

    fn report_votes(&mut self) {
        let kept = self.votes.kept.iter();
        let granted: BTreeMap<_, _> =
            kept.filter_map(|(id, vote)| Some((id.clone(), vote.grant.clone()?))).collect();
        if self.mine().votes != granted {
            self.change_mine().votes = granted;
        }
    }

    /// A change of a vote is durable, or the box's store failed: then nothing is said, as if it had never
    /// been asked.
    pub(super) fn vote_kept(&mut self, seq: u64, durable: bool) {
        while self.votes.due.front().is_some_and(|(at, _)| *at <= seq)
            && let Some((at, due)) = self.votes.due.pop_front()
        {
            match due {
                // The commit is on the meta resource, whatever the box's own store says.
                Due::Answer(askers) => askers.into_iter().for_each(|asker| self.answer(asker, Ok(()))),
                _ if !durable || at < seq => {
                    if let Due::Own { id, round, .. } = due {
                        self.fails(&id, FenceCode::NotKnown);
                        if let Some(campaign) = self.votes.campaigns.get_mut(&id) {
                            campaign.tally.take_if(|tally| tally.round == round);
                        }
                    }
                }
                Due::Send(to, message) => {
                    if self.links.linked.contains(&to) {
                        self.out.push(Output::Send(to, Message::Vote(message)));
                    }
                }
                Due::Own { id, round, mine } => self.begun(&id, round, mine),
            }
        }
    }

    // ---- what this box asks for

    /// Answers with [`Output::FenceAnswer`], now or at a later input; who asked gives up by itself after some
    /// seconds.
    pub(super) fn fence_peer(&mut self, ticket: u64, resource: &str) {
        let id = self.intent.assignment_of(resource).map(|a| a.id.clone());
        if id.as_ref().is_some_and(|id| self.goes_on_by_order(id)) {
            return self.out.push(Output::FenceAnswer { ticket, code: FenceCode::PeerOutdated });
        }
        let whole = |copy: OwnCopy<'_>| !copy.is_partial();
        let Some(id) = id.filter(|id| self.voted_copy(id).is_some_and(whole) && !self.awaits_rival(id))
        else {
            return self.out.push(Output::FenceAnswer { ticket, code: FenceCode::NotKnown });
        };
        let (until_ms, newest_look) = (self.now_ms + ANSWER_WITHIN_MS, self.newest_look);
        let campaign = self.votes.campaigns.entry(id.clone()).or_default();
        campaign.calls.push((ticket, until_ms));
        campaign.after_look = newest_look;
        // Who said no before may say otherwise now.
        campaign.tally.iter_mut().for_each(|tally| tally.denied.clear());
        self.ask_all(&id);
        self.count_votes(&id);
    }

    /// This copy may be one of two Primaries, and must not ask for votes yet.
    fn awaits_rival(&self, id: &VolumeId) -> bool {
        let is_primary = || self.copy(id).is_some_and(|copy| copy.is_primary());
        let a = self.intent.assignments.get(id).filter(|a| a.two_primaries && is_primary());
        a.is_some_and(|a| !may_ask_for_votes(&self.world(), a, &self.me, self.now_ms))
    }

    fn counted(&self) -> Counted {
        Counted { members: self.intent.members.keys().cloned().collect(), stamp: self.intent.stamp }
    }

    fn is_copy_behind(&self, id: &VolumeId) -> bool {
        self.votes.kept.get(id).is_some_and(|vote| vote.behind)
    }

    /// The copies may part again before the next sweep.
    pub(super) fn note_met(&mut self, resource: &Resource) {
        let a = self.intent.assignment_of(&resource.name).filter(|a| resource.device_of(a.minor).is_some());
        if let Some(a) = a.filter(|a| self.is_copy_behind(&a.id) && fence::has_met(resource)) {
            self.catch_up(&a.id.clone());
        }
    }

    fn catch_up(&mut self, id: &VolumeId) {
        self.votes.kept.entry(id.clone()).or_default().behind = false;
        self.keep(id, None);
    }

    /// Resources whose copy here was lost while the other one went on, if that is not kept yet, or votes are
    /// held for it still. Of the cluster's own state each box has a copy in its own store, too, and shows it
    /// to whoever leads next.
    fn left_behind(&self) -> Vec<VolumeId> {
        let alone = self.work.stale.lost.alone().iter().filter(|resource| resource.as_str() == META_NAME);
        let lost = self.work.stale.lost.passed().chain(alone);
        let lost = lost.filter_map(|resource| self.intent.assignment_of(resource));
        let due = lost.map(|a| &a.id).filter(|id| {
            let gone = self.voted_copy(id).is_some_and(|copy| copy.disk() == Some(DiskState::Diskless));
            let held =
                || self.votes.campaigns.get(*id).is_some_and(|c| c.calls.is_empty() && c.needs_grants());
            gone && (!self.is_copy_behind(id) || held())
        });
        due.cloned().collect()
    }

    /// Copies that are kept as left behind, and have met the other one since. Of the cluster's own state
    /// also one that this box leads with or is about to, and one that will never meet the other while nobody leads: both may
    /// have been left behind in turn.
    fn caught_up(&self) -> Vec<VolumeId> {
        let behind = self.votes.kept.iter().filter(|(_, vote)| vote.behind).map(|(id, _)| id);
        let counts = |copy: &OwnCopy<'_>| {
            let is_apart = matches!(copy.disk(), Some(DiskState::UpToDate | DiskState::Consistent))
                || copy.resource.is_some_and(|r| !r.split.is_empty());
            self.leads() && copy.disk() == Some(DiskState::UpToDate)
                || self.adrift && is_apart
                || self.leader.is_none() && copy.resource.is_some_and(would_lead_unasked)
        };
        let is_new = |id: &&VolumeId| {
            self.copy(id).is_some_and(|copy| copy.has_met() || id.as_str() == VolumeId::META && counts(&copy))
        };
        behind.filter(is_new).cloned().collect()
    }

    /// This box's copy was to go, and is down and without its file: the other had all of it. The votes for it
    /// are of no use, and without a leader nobody else could end them.
    fn is_let_go(&self, id: &VolumeId) -> bool {
        let Some(a) = self.intent.assignments.get(id) else { return false };
        let mine = self.mine();
        !a.legs.contains_key(&self.me)
            && mine.drbd.known().is_some_and(|all| !all.contains_key(&a.resource))
            && mine.conf.known().is_some_and(|all| !all.contains_key(&a.resource))
    }

    /// Asks whoever has not granted it; under a new number if nothing is being asked for.
    fn ask_all(&mut self, id: &VolumeId) {
        let is_frozen = self.copy(id).is_some_and(|copy| copy.is_frozen());
        if self.is_copy_behind(id) || is_frozen && self.awaits_rival(id) {
            return;
        }
        let now_ms = self.now_ms;
        let place = self.intent.members.keys().take_while(|name| *name != &self.me).count() as u64;
        let Some(copy) = self.voted_copy(id) else { return };
        let primary = copy.is_primary();
        let own = !self.may_not_grant(id, &self.me, &self.counted(), primary);
        let vote = self.votes.kept.entry(id.clone()).or_default();
        let campaign = self.votes.campaigns.entry(id.clone()).or_default();
        campaign.again_ms = now_ms + AGAIN_MS + APART_MS * place;
        let fresh = campaign.tally.is_none();
        if fresh {
            (campaign.begun, campaign.told_ms) = (false, now_ms);
        }
        let tally = campaign.tally.get_or_insert_with(|| Tally::new(vote.next_round()));
        let round = tally.round;
        if fresh || campaign.begun && !tally.granted.contains(&self.me) {
            let denied = match own {
                true => vote.ask(&self.me, round).err(),
                false => {
                    vote.grant.as_ref().filter(|held| held.side != self.me).map(|held| held.side.clone())
                }
            };
            let granted = vote.grant.as_ref().is_some_and(|held| held.side == self.me);
            vote.known |= granted;
            if granted {
                tally.denied.remove(&self.me);
            } else {
                tally.denies(self.me.clone(), denied);
            }
            if fresh || granted {
                self.keep(id, Some(Due::Own { id: id.clone(), round, mine: granted }));
            }
        }
        self.send_asks(id);
    }

    fn send_asks(&mut self, id: &VolumeId) {
        let Some(primary) = self.voted_copy(id).map(|copy| copy.is_primary()) else { return };
        let Some(campaign) = self.votes.campaigns.get(id).filter(|campaign| campaign.begun) else { return };
        let Some(tally) = &campaign.tally else { return };
        let Counted { members, stamp } = self.counted();
        let ask = VoteMessage::Ask { id: id.clone(), round: tally.round, members, stamp, primary };
        let lacking = self.intent.members.keys().filter(|name| *name != &self.me);
        let lacking =
            lacking.filter(|name| self.links.linked.contains(*name) && !tally.granted.contains(*name));
        self.out.extend(lacking.map(|name| Output::Send(name.clone(), Message::Vote(ask.clone()))));
    }

    /// The round is durable here.
    fn begun(&mut self, id: &VolumeId, round: u64, mine: bool) {
        let Some(campaign) = self.votes.campaigns.get_mut(id) else { return };
        let Some(tally) = campaign.tally.as_mut().filter(|tally| tally.round == round) else { return };
        if mine {
            tally.grants(self.me.clone());
        }
        if !std::mem::replace(&mut campaign.begun, true) {
            self.send_asks(id);
        }
        self.count_votes(id);
    }

    fn vote_answered(
        &mut self,
        from: BoxName,
        id: &VolumeId,
        round: u64,
        answer: Result<(), Option<BoxName>>,
    ) {
        if !self.intent.members.contains_key(&from) {
            return;
        }
        let tally = self.votes.campaigns.get_mut(id).and_then(|campaign| campaign.tally.as_mut());
        let Some(tally) = tally.filter(|tally| tally.round == round) else { return };
        match answer {
            Ok(()) => tally.grants(from),
            Err(holder) => tally.denies(from, holder),
        }
        self.count_votes(id);
    }

    fn outcome(&self, id: &VolumeId) -> Outcome {
        let Some(copy) = self.voted_copy(id) else { return Outcome::Failed };
        let Some(campaign) = self.votes.campaigns.get(id) else { return Outcome::Failed };
        let may_answer = |name: &BoxName| match name == &self.me {
            true => true, // on its way to the box's store
            false => self.links.linked.contains(name),
        };
        let outcome = campaign.tally.as_ref().map_or(Outcome::Failed, |tally| {
            tally.outcome(self.intent.members.keys(), may_answer, copy.other)
        });
        let is_lost = || self.runs_elsewhere(id, &copy) || self.is_outvoted_unasked(id, &copy);
        if outcome != Outcome::Won && is_lost() { Outcome::Lost } else { outcome }
    }

    /// A copy that is behind asks nobody, so no answer would end its freeze.
    fn is_outvoted_unasked(&self, id: &VolumeId, copy: &OwnCopy<'_>) -> bool {
        let own = || Replica::of(&self.world(), self.intent.assignments.get(id)?, &self.me);
        copy.is_frozen() && self.is_copy_behind(id) && own().is_some_and(|own| own.is_outvoted())
    }

    /// This copy is frozen under a Primary, and the other one is or was in use: it became Primary after the two had
    /// parted, which takes a majority, even if not all of that can be asked any more. Of the cluster's
    /// own state it is enough that the other led last, once nobody has for long.
    fn runs_elsewhere(&self, id: &VolumeId, copy: &OwnCopy<'_>) -> bool {
        let is_heard = self.alive.contains(copy.other);
        let Some(there) = self.reports.get(copy.other).filter(|_| copy.is_frozen() && is_heard) else {
            return false;
        };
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

    /// What the answers come to, so far.
    fn count_votes(&mut self, id: &VolumeId) {
        let Some(copy) = self.voted_copy(id) else { return self.fails(id, FenceCode::NotKnown) };
        let (alone, primary) = (copy.is_alone(), copy.is_primary());
        let (outcome, apart) = (self.outcome(id), self.is_taken_apart(id));
        // A copy that leaves may still have votes while its box removes it, and counts on this one.
        let is_last = self.intent.assignments.get(id).is_some_and(|a| a.replicas().eq([&self.me]));
        let Some(campaign) = self.votes.campaigns.get_mut(id) else { return };
        match outcome {
            Outcome::Won if apart => self.fails(id, FenceCode::NotKnown),
            Outcome::Won => {
                campaign.relied |= alone || !campaign.calls.is_empty();
                campaign.won = campaign.relied;
                let calls = std::mem::take(&mut campaign.calls);
                if !calls.is_empty() {
                    campaign.told_ms = self.now_ms;
                }
                self.tell_kernels(calls, FenceCode::PeerOutdated);
            }
            Outcome::Lost if primary || is_last => self.fails(id, FenceCode::NotKnown),
            Outcome::Lost => self.fails(id, FenceCode::PeerActive),
            Outcome::Failed => self.fails(id, FenceCode::NotKnown),
            Outcome::Open => {}
        }
        self.judge(id);
    }

    /// Its copy is being let go of by force, since the other one had the majority: what its kernel is told to
    /// go on with meanwhile could be gone a moment later. It asks again.
    fn is_taken_apart(&self, id: &VolumeId) -> bool {
        let detaches = |step: &Step| matches!(step, Step::DetachByForce { .. });
        let a = self.intent.assignments.get(id);
        a.is_some_and(|a| self.work.lanes.takes(&lane(&a.resource), detaches))
    }

    fn tell_kernels(&mut self, calls: Vec<(u64, u64)>, code: FenceCode) {
        self.out.extend(calls.into_iter().map(|(ticket, _)| Output::FenceAnswer { ticket, code }));
    }

    /// The kernels are not told that the peer is outdated; what was granted is given back, unless it is asked
    /// for all the same.
    fn fails(&mut self, id: &VolumeId, code: FenceCode) {
        let alone = self.voted_copy(id).is_some_and(|copy| copy.is_alone());
        let Some(campaign) = self.votes.campaigns.get_mut(id) else { return };
        let calls = std::mem::take(&mut campaign.calls);
        let asked = !calls.is_empty();
        let gives_back = !campaign.relied && !alone;
        self.tell_kernels(calls, code);
        if asked && gives_back {
            self.give_votes_back(id);
        }
    }

    /// Nothing of what was asked for is needed any more.
    fn give_votes_back(&mut self, id: &VolumeId) {
        let Some(campaign) = self.votes.campaigns.get_mut(id) else { return };
        (campaign.tally, campaign.relied, campaign.won, campaign.begun) = (None, false, false, false);
        if !self.is_known(id) {
            self.freed(id, self.me.clone());
        }
        let round = self.votes.kept.get(id).map_or(0, |vote| vote.asked);
        self.release(id, &self.me.clone(), round);
        for name in self.links.linked.clone() {
            self.send_release(name, id, round);
        }
        self.judge(id);
    }

    fn send_release(&mut self, to: BoxName, id: &VolumeId, round: u64) {
        let sides =
            self.intent.assignments.get(id).into_iter().flat_map(|a| self.sides(a)).cloned().collect();
        let release = VoteMessage::Release { id: id.clone(), round, sides, stamp: self.intent.stamp };
        self.out.push(Output::Send(to, Message::Vote(release)));
    }

    /// The other copy counts from now on: this one asks for no votes before it has met that.
    fn stay_behind(&mut self, id: &VolumeId) {
        self.votes.kept.entry(id.clone()).or_default().behind = true;
        self.keep(id, None);
        self.give_votes_back(id);
    }

    /// What the plan is told.
    pub(super) fn judge(&mut self, id: &VolumeId) {
        let told = self.votes.campaigns.get(id).is_some_and(|c| self.now_ms < c.told_ms + TOLD_MS);
        let verdict = match self.outcome(id) {
            _ if self.goes_on_by_order(id) => Some(Verdict::Won),
            Outcome::Won if !told => Some(Verdict::Won),
            Outcome::Lost => Some(Verdict::Lost),
            Outcome::Won | Outcome::Failed | Outcome::Open => None,
        };
        let old = match verdict {
            Some(verdict) => self.votes.verdicts.insert(id.clone(), verdict),
            None => self.votes.verdicts.remove(id),
        };
        if old != verdict
            && let Some(a) = self.intent.assignments.get(id)
        {
            self.work.planned.resource_changed(&a.resource);
        }
    }
}
