//! The vote on DRBD 8.4: what this box grants, what it asks for, and what its kernel is told when it asks
//! about a peer. The rules are in model/drbd/vote.rs; which steps follow is the plan's.
//!
//! [`Votes`] reads a [`Context`], and changes the rest of the node only through [`Effect`]s.
//!
//! Nothing here is an operation in progress: an ask that came to nothing is given back and made again, a
//! grant that was left behind is found in its holder's report, and whatever a daemon forgot when it died is
//! found out by asking and looking again. What was said to a kernel counts until a look at the kernel that
//! began later shows both copies connected and UpToDate: DRBD's events may be older than its question.

mod context;
mod grants;
mod sweep;

pub(super) use context::{Context, would_lead_unasked};

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use holdfast_model::{
    drbd::{
        DiskState, Resource,
        fence::{self, FenceCode},
        numbers::META_NAME,
        vote::{Grant, Outcome, Tally, Verdict, Vote, VoteMessage},
    },
    message::Message,
    mutant,
    values::names::{BoxName, VolumeId},
};

use super::{Output, state::Asker};
use crate::world::replica::Replica;
use context::{Counted, OwnCopy};

/// A kernel is answered within that; `edge::drbd::fence_socket` gives up half a second later.
const ANSWER_WITHIN_MS: u64 = 6_500;
/// Who has not granted what goes on being asked for is asked again so often.
const AGAIN_MS: u64 = 1_000;
/// Two that ask against each other do not do so in step.
const APART_MS: u64 = 150;
/// A kernel that froze has asked by then, and what it was told shows in its facts.
const TOLD_MS: u64 = 1_500;

/// All about votes on one box.
#[derive(Debug, Default)]
pub(super) struct Votes {
    /// As they are to be kept: some of it may not be durable yet.
    kept: BTreeMap<VolumeId, Vote>,
    next_seq: u64,
    due: VecDeque<(u64, Due)>,
    campaigns: BTreeMap<VolumeId, Campaign>,
    verdicts: BTreeMap<VolumeId, Verdict>,
    /// Which sides need no older grant of what is not [`Vote::known`] yet.
    freed: BTreeMap<VolumeId, BTreeSet<BoxName>>,
    /// To whom this box, a side, has said so since they are linked, of those who still are unsure.
    told: BTreeSet<(BoxName, VolumeId)>,
    /// What the newest look found connected and UpToDate on both sides.
    met: BTreeSet<String>,
    sweep_ms: u64,
    minded_ms: u64,
    effects: Vec<Effect>,
}

/// What the node has to do for the votes, in order.
#[derive(Debug)]
#[allow(clippy::large_enum_variant)] // short-lived
pub(super) enum Effect {
    Output(Output),
    /// Report this as the box's vote about a resource.
    Grant(VolumeId, Option<Grant>),
    /// Report that the box does not know its votes about these.
    Unsure(BTreeSet<VolumeId>),
    /// Plan this resource again: it has another verdict.
    Replan(String),
    /// Ask the kernel which copies have met.
    LookAtLinks,
    /// Tell these writers that their commit is made.
    Answer(Vec<Asker>),
}

/// What happens when a change of a vote is durable.
#[derive(Debug)]
enum Due {
    /// Another box is answered.
    Send(BoxName, VoteMessage),
    /// The round may be used; and this box's own vote counts, if that is among what is durable then.
    Own { id: VolumeId, round: u64, mine: bool },
    /// Writers are told that their commit is made. The box's own store has taken it before this vote.
    Answer(Vec<Asker>),
}

/// What this box asks for, for one resource.
#[derive(Debug, Default)]
struct Campaign {
    /// The newest ask, until what it brought is given back.
    tally: Option<Tally>,
    /// Its round is durable here: others may hear of it.
    begun: bool,
    /// A kernel may have been told that the peer is outdated, or the only good copy is protected by it: only
    /// a look ends it.
    relied: bool,
    /// This daemon has seen a majority for what is relied on. Boxes that join later change nothing about that.
    won: bool,
    /// The kernels that wait for an answer, and until when.
    calls: Vec<(u64, u64)>,
    /// Looks up to this one began before the newest question.
    after_look: u64,
    /// When it was asked for first, or a kernel was told that its peer is outdated: what that does is seen a
    /// moment later.
    told_ms: u64,
    /// When whoever has not granted it is asked again.
    again_ms: u64,
}

impl Campaign {
    fn needs_grants(&self) -> bool {
        self.relied || self.tally.is_some() || !self.calls.is_empty()
    }
}

impl Votes {
    /// Restores what this box's own store says that it has granted and asked.
    pub(super) fn remember(&mut self, kept: BTreeMap<VolumeId, Vote>) {
        for (id, vote) in &kept {
            // The daemon before this one may have told the kernel that the peer is outdated.
            let relied = vote.asked > 0;
            self.campaigns.insert(id.clone(), Campaign { relied, ..Campaign::default() });
            self.effects.push(Effect::Grant(id.clone(), vote.grant.clone()));
        }
        self.kept = kept;
    }

    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// What the plan is told, by resource.
    pub(super) fn verdicts(&self) -> &BTreeMap<VolumeId, Verdict> {
        &self.verdicts
    }

    fn output(&mut self, output: Output) {
        self.effects.push(Effect::Output(output));
    }

    fn send(&mut self, to: BoxName, message: VoteMessage) {
        self.output(Output::Send(to, Message::Vote(message)));
    }

    /// The other copy of the cluster's own state has lost its disk, and the kernel goes on unasked. But most boxes
    /// have not voted for this one: the old copy could come back and win without what is committed now.
    pub(super) fn awaits_votes(&self, cx: &Context<'_>) -> bool {
        let needs_votes =
            |copy: OwnCopy<'_>| copy.is_ahead || copy.is_alone() && copy.has_peer_without_disk();
        cx.intent.meta().is_some_and(|meta| {
            cx.voted_copy(&meta.id).is_some_and(needs_votes)
                && !self.campaigns.get(&meta.id).is_some_and(|campaign| campaign.won)
                && cx.by_order != Some(&meta.id)
        })
    }

    /// The commits that are answered next may be on this copy only. DRBD's events tell of that too late. True: they
    /// have to wait for the votes.
    pub(super) fn written_alone(&mut self, cx: &Context<'_>) -> bool {
        let id = VolumeId::meta();
        let is_voted = cx.voted_copy(&id).is_some();
        if is_voted {
            self.campaigns.entry(id).or_default().after_look = cx.newest_look;
            self.sweep_ms = cx.now_ms;
        }
        is_voted
    }

    /// Answers those who wait for a commit that counts. A copy that holds the votes [returns them](Self::left_behind) if
    /// its disk goes, and the old copy leads. So they wait until the box's own store has the commit, too.
    pub(super) fn acknowledge(&mut self, askers: Vec<Asker>) {
        let id = VolumeId::meta();
        if !askers.is_empty() && self.campaigns.get(&id).is_some_and(|campaign| campaign.relied) {
            self.keep(&id, Some(Due::Answer(askers)));
        } else {
            self.effects.push(Effect::Answer(askers));
        }
    }

    /// This box knows what it has granted of it, and may grant it.
    fn is_known(&self, id: &VolumeId) -> bool {
        self.kept.get(id).is_some_and(|vote| vote.known) || mutant::is("grant what is not known")
    }

    // ---- what is kept

    /// Writes a vote down; what is due is done when it is durable.
    fn keep(&mut self, id: &VolumeId, due: Option<Due>) {
        self.next_seq += 1;
        let seq = self.next_seq;
        self.due.extend(due.map(|due| (seq, due)));
        let vote = self.kept.get(id).cloned();
        self.effects.push(Effect::Grant(id.clone(), vote.as_ref().and_then(|vote| vote.grant.clone())));
        self.output(Output::KeepVote { seq, id: id.clone(), vote });
    }

    /// A change of a vote is durable, or the box's store failed: then nothing is said, as if it had never
    /// been asked.
    pub(super) fn vote_kept(&mut self, cx: &Context<'_>, seq: u64, durable: bool) {
        while self.due.front().is_some_and(|(at, _)| *at <= seq)
            && let Some((at, due)) = self.due.pop_front()
        {
            match due {
                // The commit is on the meta resource, whatever the box's own store says.
                Due::Answer(askers) => self.effects.push(Effect::Answer(askers)),
                _ if !durable || at < seq => {
                    if let Due::Own { id, round, .. } = due {
                        self.fails(cx, &id, FenceCode::NotKnown);
                        if let Some(campaign) = self.campaigns.get_mut(&id) {
                            campaign.tally.take_if(|tally| tally.round == round);
                        }
                    }
                }
                Due::Send(to, message) if cx.linked.contains(&to) => self.send(to, message),
                Due::Send(..) => {}
                Due::Own { id, round, mine } => self.begun(cx, &id, round, mine),
            }
        }
    }

    // ---- what this box asks for

    /// Answers with [`Output::FenceAnswer`], now or at a later input; who asked gives up by itself after some
    /// seconds.
    pub(super) fn fence_peer(&mut self, cx: &Context<'_>, ticket: u64, resource: &str) {
        let id = cx.intent.assignment_of(resource).map(|a| a.id.clone());
        if id.is_some() && id.as_ref() == cx.by_order {
            return self.output(Output::FenceAnswer { ticket, code: FenceCode::PeerOutdated });
        }
        let whole = |copy: OwnCopy<'_>| !copy.is_partial();
        let Some(id) = id.filter(|id| cx.voted_copy(id).is_some_and(whole) && !cx.awaits_rival(id)) else {
            return self.output(Output::FenceAnswer { ticket, code: FenceCode::NotKnown });
        };
        let campaign = self.campaigns.entry(id.clone()).or_default();
        campaign.calls.push((ticket, cx.now_ms + ANSWER_WITHIN_MS));
        campaign.after_look = cx.newest_look;
        // Who said no before may say otherwise now.
        campaign.tally.iter_mut().for_each(|tally| tally.denied.clear());
        self.ask_all(cx, &id);
        self.count_votes(cx, &id);
    }

    fn is_copy_behind(&self, id: &VolumeId) -> bool {
        self.kept.get(id).is_some_and(|vote| vote.behind)
    }

    /// The copies may part again before the next sweep.
    pub(super) fn note_met(&mut self, cx: &Context<'_>, resource: &Resource) {
        let a = cx.intent.assignment_of(&resource.name).filter(|a| resource.device_of(a.minor).is_some());
        if let Some(a) = a.filter(|a| self.is_copy_behind(&a.id) && fence::has_met(resource)) {
            self.catch_up(&a.id);
        }
    }

    fn catch_up(&mut self, id: &VolumeId) {
        self.kept.entry(id.clone()).or_default().behind = false;
        self.keep(id, None);
    }

    /// Resources whose copy here was lost while the other one went on, if that is not kept yet, or votes are
    /// held for it still. Of the cluster's own state each box has a copy in its own store, too, and shows it
    /// to whoever leads next.
    fn left_behind(&self, cx: &Context<'_>) -> Vec<VolumeId> {
        let alone = cx.lost.alone().iter().filter(|resource| resource.as_str() == META_NAME);
        let lost = cx.lost.passed().chain(alone);
        let lost = lost.filter_map(|resource| cx.intent.assignment_of(resource));
        let due = lost.map(|a| &a.id).filter(|id| {
            let gone = cx.voted_copy(id).is_some_and(|copy| copy.disk() == Some(DiskState::Diskless));
            let held = || self.campaigns.get(*id).is_some_and(|c| c.calls.is_empty() && c.needs_grants());
            gone && (!self.is_copy_behind(id) || held())
        });
        due.cloned().collect()
    }

    /// Copies that are kept as left behind, and have met the other one since. Of the cluster's own state
    /// also one that this box leads with or is about to, and one that will never meet the other while nobody leads: both may
    /// have been left behind in turn.
    fn caught_up(&self, cx: &Context<'_>) -> Vec<VolumeId> {
        let behind = self.kept.iter().filter(|(_, vote)| vote.behind).map(|(id, _)| id);
        let counts = |copy: &OwnCopy<'_>| {
            let is_apart = matches!(copy.disk(), Some(DiskState::UpToDate | DiskState::Consistent))
                || copy.resource.is_some_and(|r| !r.split.is_empty());
            cx.leads && copy.disk() == Some(DiskState::UpToDate)
                || cx.adrift && is_apart
                || cx.leader.is_none() && copy.resource.is_some_and(would_lead_unasked)
        };
        let is_new = |id: &&VolumeId| {
            cx.copy(id).is_some_and(|copy| copy.has_met() || id.as_str() == VolumeId::META && counts(&copy))
        };
        behind.filter(is_new).cloned().collect()
    }

    /// Asks whoever has not granted it; under a new number if nothing is being asked for.
    fn ask_all(&mut self, cx: &Context<'_>, id: &VolumeId) {
        let is_frozen = cx.copy(id).is_some_and(|copy| copy.is_frozen());
        if self.is_copy_behind(id) || is_frozen && cx.awaits_rival(id) {
            return;
        }
        let place = cx.intent.members.keys().take_while(|name| *name != cx.me).count() as u64;
        let Some(copy) = cx.voted_copy(id) else { return };
        let primary = copy.is_primary();
        let own = !self.may_not_grant(cx, id, cx.me, &cx.counted(), primary);
        let vote = self.kept.entry(id.clone()).or_default();
        let campaign = self.campaigns.entry(id.clone()).or_default();
        campaign.again_ms = cx.now_ms + AGAIN_MS + APART_MS * place;
        let fresh = campaign.tally.is_none();
        if fresh {
            (campaign.begun, campaign.told_ms) = (false, cx.now_ms);
        }
        let tally = campaign.tally.get_or_insert_with(|| Tally::new(vote.next_round()));
        let round = tally.round;
        if fresh || campaign.begun && !tally.granted.contains(cx.me) {
            let denied = match own {
                true => vote.ask(cx.me, round).err(),
                false => vote.grant.as_ref().filter(|held| held.side != *cx.me).map(|held| held.side.clone()),
            };
            let granted = vote.grant.as_ref().is_some_and(|held| held.side == *cx.me);
            vote.known |= granted;
            if granted {
                tally.denied.remove(cx.me);
            } else {
                tally.denies(cx.me.clone(), denied);
            }
            if fresh || granted {
                self.keep(id, Some(Due::Own { id: id.clone(), round, mine: granted }));
            }
        }
        self.send_asks(cx, id);
    }

    fn send_asks(&mut self, cx: &Context<'_>, id: &VolumeId) {
        let Some(primary) = cx.voted_copy(id).map(|copy| copy.is_primary()) else { return };
        let Some(campaign) = self.campaigns.get(id).filter(|campaign| campaign.begun) else { return };
        let Some(tally) = &campaign.tally else { return };
        let Counted { members, stamp } = cx.counted();
        let ask = VoteMessage::Ask { id: id.clone(), round: tally.round, members, stamp, primary };
        let lacking = cx.intent.members.keys().filter(|name| *name != cx.me);
        let lacking = lacking.filter(|name| cx.linked.contains(*name) && !tally.granted.contains(*name));
        let asks = lacking.map(|name| Output::Send(name.clone(), Message::Vote(ask.clone())));
        self.effects.extend(asks.map(Effect::Output));
    }

    /// The round is durable here.
    fn begun(&mut self, cx: &Context<'_>, id: &VolumeId, round: u64, mine: bool) {
        let Some(campaign) = self.campaigns.get_mut(id) else { return };
        let Some(tally) = campaign.tally.as_mut().filter(|tally| tally.round == round) else { return };
        if mine {
            tally.grants(cx.me.clone());
        }
        if !std::mem::replace(&mut campaign.begun, true) {
            self.send_asks(cx, id);
        }
        self.count_votes(cx, id);
    }

    fn vote_answered(
        &mut self,
        cx: &Context<'_>,
        from: BoxName,
        id: &VolumeId,
        round: u64,
        answer: Result<(), Option<BoxName>>,
    ) {
        if !cx.intent.members.contains_key(&from) {
            return;
        }
        let tally = self.campaigns.get_mut(id).and_then(|campaign| campaign.tally.as_mut());
        let Some(tally) = tally.filter(|tally| tally.round == round) else { return };
        match answer {
            Ok(()) => tally.grants(from),
            Err(holder) => tally.denies(from, holder),
        }
        self.count_votes(cx, id);
    }

    fn outcome(&self, cx: &Context<'_>, id: &VolumeId) -> Outcome {
        let Some(copy) = cx.voted_copy(id) else { return Outcome::Failed };
        let Some(campaign) = self.campaigns.get(id) else { return Outcome::Failed };
        let may_answer = |name: &BoxName| match name == cx.me {
            true => true, // on its way to the box's store
            false => cx.linked.contains(name),
        };
        let outcome = campaign
            .tally
            .as_ref()
            .map_or(Outcome::Failed, |tally| tally.outcome(cx.intent.members.keys(), may_answer, copy.other));
        let is_lost = || cx.runs_elsewhere(id, &copy) || self.is_outvoted_unasked(cx, id, &copy);
        if outcome != Outcome::Won && is_lost() { Outcome::Lost } else { outcome }
    }

    /// A copy that is behind asks nobody, so no answer would end its freeze.
    fn is_outvoted_unasked(&self, cx: &Context<'_>, id: &VolumeId, copy: &OwnCopy<'_>) -> bool {
        let own = || Replica::of(&cx.world, cx.intent.assignments.get(id)?, cx.me);
        copy.is_frozen() && self.is_copy_behind(id) && own().is_some_and(|own| own.is_outvoted())
    }

    /// What the answers come to, so far.
    fn count_votes(&mut self, cx: &Context<'_>, id: &VolumeId) {
        let Some(copy) = cx.voted_copy(id) else { return self.fails(cx, id, FenceCode::NotKnown) };
        let (alone, primary) = (copy.is_alone(), copy.is_primary());
        let (outcome, apart) = (self.outcome(cx, id), cx.is_taken_apart(id));
        // A copy that leaves may still have votes while its box removes it, and counts on this one.
        let is_last = cx.intent.assignments.get(id).is_some_and(|a| a.replicas().eq([cx.me]));
        let Some(campaign) = self.campaigns.get_mut(id) else { return };
        match outcome {
            Outcome::Won if apart => self.fails(cx, id, FenceCode::NotKnown),
            Outcome::Won => {
                campaign.relied |= alone || !campaign.calls.is_empty();
                campaign.won = campaign.relied;
                let calls = std::mem::take(&mut campaign.calls);
                if !calls.is_empty() {
                    campaign.told_ms = cx.now_ms;
                }
                self.tell_kernels(calls, FenceCode::PeerOutdated);
            }
            Outcome::Lost if primary || is_last => self.fails(cx, id, FenceCode::NotKnown),
            Outcome::Lost => self.fails(cx, id, FenceCode::PeerActive),
            Outcome::Failed => self.fails(cx, id, FenceCode::NotKnown),
            Outcome::Open => {}
        }
        self.judge(cx, id);
    }

    fn tell_kernels(&mut self, calls: Vec<(u64, u64)>, code: FenceCode) {
        calls.into_iter().for_each(|(ticket, _)| self.output(Output::FenceAnswer { ticket, code }));
    }

    /// The kernels are not told that the peer is outdated; what was granted is given back, unless it is asked
    /// for all the same.
    fn fails(&mut self, cx: &Context<'_>, id: &VolumeId, code: FenceCode) {
        let alone = cx.voted_copy(id).is_some_and(|copy| copy.is_alone());
        let Some(campaign) = self.campaigns.get_mut(id) else { return };
        let calls = std::mem::take(&mut campaign.calls);
        let asked = !calls.is_empty();
        let gives_back = !campaign.relied && !alone;
        self.tell_kernels(calls, code);
        if asked && gives_back {
            self.give_votes_back(cx, id);
        }
    }

    /// Nothing of what was asked for is needed any more.
    fn give_votes_back(&mut self, cx: &Context<'_>, id: &VolumeId) {
        let Some(campaign) = self.campaigns.get_mut(id) else { return };
        (campaign.tally, campaign.relied, campaign.won, campaign.begun) = (None, false, false, false);
        if !self.is_known(id) {
            self.freed(cx, id, cx.me.clone());
        }
        let round = self.kept.get(id).map_or(0, |vote| vote.asked);
        self.release(id, cx.me, round);
        for name in cx.linked {
            self.send_release(cx, name.clone(), id, round);
        }
        self.judge(cx, id);
    }

    fn send_release(&mut self, cx: &Context<'_>, to: BoxName, id: &VolumeId, round: u64) {
        let sides = cx.intent.assignments.get(id).into_iter().flat_map(|a| cx.sides(a)).cloned().collect();
        self.send(to, VoteMessage::Release { id: id.clone(), round, sides, stamp: cx.intent.stamp });
    }

    /// The other copy counts from now on: this one asks for no votes before it has met that.
    fn stay_behind(&mut self, cx: &Context<'_>, id: &VolumeId) {
        self.kept.entry(id.clone()).or_default().behind = true;
        self.keep(id, None);
        self.give_votes_back(cx, id);
    }

    /// Renews the verdict on a resource.
    pub(super) fn judge(&mut self, cx: &Context<'_>, id: &VolumeId) {
        let told = self.campaigns.get(id).is_some_and(|c| cx.now_ms < c.told_ms + TOLD_MS);
        let verdict = match self.outcome(cx, id) {
            _ if cx.by_order == Some(id) => Some(Verdict::Won),
            Outcome::Won if !told => Some(Verdict::Won),
            Outcome::Lost => Some(Verdict::Lost),
            Outcome::Won | Outcome::Failed | Outcome::Open => None,
        };
        let old = match verdict {
            Some(verdict) => self.verdicts.insert(id.clone(), verdict),
            None => self.verdicts.remove(id),
        };
        if old != verdict
            && let Some(a) = cx.intent.assignments.get(id)
        {
            self.effects.push(Effect::Replan(a.resource.clone()));
        }
    }
}
