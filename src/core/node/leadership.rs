//! Leadership: whether this box leads, when it hands over, and when it gives up.
//!
//! [`Leadership`] reads a [`Context`], and changes the rest of the node only through [`Effect`]s.

mod commits;
mod context;
mod election;
mod store_copies;
mod takeover;
mod timers;

pub(super) use commits::Pending;
pub(super) use context::{Context, MetaVote};

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use holdfast_model::{
    drbd::{DiskState, Peer, Resource, fence::linked_disk, vote::Verdict},
    intent::{Change, Cluster, Duty, Intent, Record, Stamp, Txn},
    message::Message,
    values::names::BoxName,
};

use super::{Output, state::Asker};
use crate::{
    leader::assign::{self, Tip, assign},
    world::replica::Replica,
};
use store_copies::{Begun, Offer};
use timers::Timers;

/// A store that did not open, or was given up, is tried again after so long.
const REOPEN_AFTER_MS: u64 = 3_000;
/// The same by who was named to be the next, where a majority elects: who led may still be giving it back.
const PROMOTE_AGAIN_MS: u64 = 1_000;
/// A leader does not hand over twice to the same box in that time: it could not keep the lead.
const HAND_OVER_AGAIN_MS: u64 = 60_000;
/// DRBD 9: stale copies of the store connect only to a Secondary. A leader that resigns for them waits this long.
const LET_IN_MS: u64 = 10_000;
/// Their links may be blocked, so a leader resigns for them only this often.
const LET_IN_EVERY_MS: u64 = 60_000;
/// A leader that waits so long for votes (8.4) cannot commit, and gives up.
const UNVOTED_MS: u64 = 4_000;

/// This box's part in leading the cluster.
#[derive(Debug, Default)]
pub(super) struct Leadership {
    lead: Lead,
    /// The store is made anew when it is opened.
    founding: bool,
    /// Since when no leader is known.
    leaderless_ms: Option<u64>,
    /// When a meta resource that this box keeps from others is given back again.
    give_back_ms: u64,
    /// To whom this box handed the lead over, and when, for some time.
    handed_over: Option<(BoxName, u64)>,
    /// When this box last resigned to let stale copies connect.
    let_in_ms: Option<u64>,
    /// The daemon is to end.
    stopping: bool,
    /// Of the newest commit.
    seq: u64,
    /// Since when the meta resource here has waited for votes (8.4).
    unvoted_ms: Option<u64>,
    /// The other copy may lack a commit (8.4): the numbers of those that are written, and count with the votes.
    held: Option<Vec<u64>>,
    /// By order it goes on with its own copy of the cluster's state alone, as the intent says, and does not
    /// lead yet: what it knew before that, which is what others are shown.
    before_order: Option<Arc<Intent>>,
    /// When this box's copy of the store was last connected to all others, in seconds since 1970.
    met_s: Option<u64>,
    offer: Option<Offer>,
    /// Of the token after the next removal.
    next_secret: Option<String>,
    /// What the last decision could not do, for `health`.
    refusals: BTreeMap<String, String>,
    timers: Timers,
    effects: Vec<Effect>,
}

#[derive(Debug, Default)]
#[allow(clippy::large_enum_variant)] // one a box
enum Lead {
    /// Another box leads, or none.
    #[default]
    No,
    /// The store is being opened. `by_order`: for a takeover.
    Opening { by_order: bool },
    /// It did not open: why, and when it is tried again.
    Failed { why: String, again_ms: u64 },
    /// This box leads, once the epoch's first commit is durable.
    Yes {
        tip: Tip,
        queue: VecDeque<Pending>,
        durable: bool,
        begun: Begun,
        /// Who leads next: nothing more is granted.
        heir: Option<BoxName>,
    },
}

impl Lead {
    fn tip(&self) -> Option<&Tip> {
        if let Self::Yes { tip, .. } = self { Some(tip) } else { None }
    }

    /// The tip, while this box leads and has named no successor.
    fn deciding(&self) -> Option<&Tip> {
        self.tip().filter(|_| matches!(self, Self::Yes { durable: true, heir: None, .. }))
    }
}

/// What the node has to do for the leadership, in order.
#[derive(Debug)]
#[allow(clippy::large_enum_variant)] // short-lived
pub(super) enum Effect {
    Output(Output),
    TellOthers(Message),
    /// A line for `health`.
    Note(String),
    /// Tell these writers that their commit is made.
    Answer(Vec<Asker>),
    /// Change the intent, in memory only.
    Apply(Txn),
    /// Replace the intent, in memory only.
    Replace(Intent),
    /// Replace the intent, also in the box's own store.
    Adopt(Intent),
    /// This commit counts. `is_first`: with it, this box begins to lead.
    Committed {
        commit: Pending,
        is_first: bool,
    },
    /// Report this commit as durable once more: it was held back for the votes.
    Released(u64),
    /// The votes are in, so requests are granted again.
    Resumed,
    /// That box has this commit, and none that the leader lacks.
    NotAhead(BoxName, Stamp),
    /// This box has given up the store, and grants no request that waits.
    Resigned,
}

impl Leadership {
    pub(super) fn new(founding: bool, now_ms: u64) -> Self {
        Self { founding, timers: Timers::new(now_ms), ..Self::default() }
    }

    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    fn output(&mut self, output: Output) {
        self.effects.push(Effect::Output(output));
    }

    /// This box leads and takes writes.
    pub(super) fn leads(&self) -> bool {
        matches!(self.lead, Lead::Yes { durable: true, .. })
    }

    /// It leads, or will once its first commit is durable: what it has is newer than what others say.
    pub(super) fn has_begun(&self) -> bool {
        self.tip().is_some()
    }

    /// The intent with all commits that are on their way, once it [has begun](Self::has_begun).
    pub(super) fn tip(&self) -> Option<&Tip> {
        self.lead.tip()
    }

    /// Why the store did not open, or was given up.
    pub(super) fn failure(&self) -> Option<&str> {
        if let Lead::Failed { why, .. } = &self.lead { Some(why) } else { None }
    }

    /// Moves the next try after a failure.
    pub(super) fn retry_at(&mut self, at_ms: u64) {
        if let Lead::Failed { again_ms, .. } = &mut self.lead {
            *again_ms = at_ms;
        }
    }

    pub(super) fn refusals(&self) -> impl Iterator<Item = &String> {
        self.refusals.values()
    }

    /// For tests: what was decided as things changed is what would be from nothing.
    pub(super) fn is_right(&self, cx: &Context<'_>) -> bool {
        self.tip().is_none_or(|tip| assign::is_right(tip, cx.world.reports, cx.world.alive, cx.me))
    }

    /// DRBD says that this box is cut off from the majority: whatever is written to the meta resource now
    /// fails. Or the other copy is lost (8.4), and no majority lets this one go on.
    pub(super) fn check_quorum(&mut self, cx: &Context<'_>, vote: MetaVote) {
        let meta = cx.intent.meta();
        let resource = meta.and_then(|meta| cx.mine.resource(&meta.resource));
        let frozen = resource.is_some_and(|r| r.is_frozen_by("fencing"));
        let gone = resource.is_some_and(lost_all_data);
        let lost = vote.verdict == Some(Verdict::Lost);
        let waits = frozen || vote.is_awaited;
        let waited_ms = self.unvoted_ms;
        self.unvoted_ms = waits.then_some(waited_ms.unwrap_or(cx.now_ms));
        let for_long = self.unvoted_ms.is_some_and(|ms| cx.now_ms >= ms + UNVOTED_MS);
        if !self.has_begun() {
            return;
        }
        let may_let_in = self.let_in_ms.is_none_or(|ms| cx.now_ms >= ms + LET_IN_EVERY_MS);
        let why = if cx.meta_quorum() == Some(false) {
            "the cluster store lost quorum"
        } else if may_let_in && meta.is_some_and(|meta| cx.keeps_others_out(meta)) {
            self.let_in_ms = Some(cx.now_ms);
            "the other copies of the cluster store cannot connect while this box's copy is Primary"
        } else if !cx.intent.members.contains_key(cx.me) {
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
            self.release_held(vote);
            if waited_ms.is_some() && !waits {
                self.effects.push(Effect::Resumed);
            }
            return;
        };
        self.resign(cx, why.to_owned());
    }

    /// Another leads, and began later, or in the same second and goes first by name: by an operator's order,
    /// so that DRBD is apart and stops neither.
    pub(super) fn is_outdone(&self, cx: &Context<'_>, by: &BoxName, with: Stamp) -> bool {
        self.tip().is_some_and(|tip| (with.epoch, cx.me) > (tip.intent.stamp.epoch, by))
    }

    /// This box gives up for one that outdoes it. What it alone was told since is shown to that one, as of an
    /// epoch before: in one epoch, the newer revision would be taken for all that there is.
    pub(super) fn yield_to(&mut self, cx: &Context<'_>, leader: &BoxName, with: Stamp) {
        let tie = cx.intent.stamp.epoch == with.epoch;
        let which = if tie {
            "the same election term; the tie was decided by box name"
        } else {
            "a newer election term"
        };
        self.resign(cx, format!("{leader} leads in {which}"));
        if tie {
            let stamp = Stamp { epoch: with.epoch.saturating_sub(1), ..cx.intent.stamp };
            let txn = vec![Change::Put(Record::Stamp(stamp))];
            self.effects.push(Effect::Apply(txn.clone()));
            self.output(Output::Save { whole: false, txn });
        }
    }

    /// Begins to lead with these records, if nothing speaks against it.
    pub(super) fn store_opened(&mut self, cx: &Context<'_>, result: Result<Vec<Record>, String>) {
        let records = match result {
            Ok(records) => records,
            Err(why) => {
                self.resign(cx, why);
                let named = cx.intent.cluster.as_ref().is_some_and(|cluster| cluster.leader == *cx.me);
                if named && cx.may_succeed() {
                    self.retry_at(cx.now_ms + PROMOTE_AGAIN_MS);
                }
                return;
            }
        };
        // It came to lead while the store was being opened; nothing else keeps two from it where nobody
        // elects, or where one of them goes on without the other's copy by an operator's order.
        let has_part = cx.intent.meta().is_some_and(|meta| meta.legs.contains_key(cx.me));
        let is_apart = matches!(self.lead, Lead::Opening { by_order: true }) || !has_part;
        if let Some(leader) = cx.leader.filter(|_| cx.nobody_elects() || is_apart) {
            return self.resign(cx, format!("{leader} leads already"));
        }
        let (tip, txn, begun) = match self.begin_with(cx, Intent::from_records(records)) {
            Ok(beginning) => beginning,
            Err(why) => return self.resign(cx, why),
        };
        let queue = VecDeque::from([self.send_to_store(txn, Vec::new())]);
        self.lead = Lead::Yes { tip: Tip::new(tip), queue, durable: false, begun, heir: None };
    }

    /// Gives up all rights first, then the store. Who waits here or elsewhere asks the next leader again.
    fn resign(&mut self, cx: &Context<'_>, why: String) {
        let again_ms = (cx.now_ms + REOPEN_AFTER_MS).max(self.let_in_ms.map_or(0, |ms| ms + LET_IN_MS));
        let old = std::mem::replace(&mut self.lead, Lead::Failed { why, again_ms });
        self.held = None;
        self.output(Output::CloseStore);
        self.effects.push(Effect::Resigned);
        if matches!(old, Lead::Yes { .. }) {
            self.effects.push(Effect::TellOthers(Message::Resigned));
        }
    }

    /// The daemon is to end: another leads from now on, if one can.
    pub(super) fn stop(&mut self) {
        self.stopping = true;
    }

    /// The daemon may end once another leads, or none can.
    pub(super) fn may_stop(&self, cx: &Context<'_>) -> bool {
        let hands_over = match &self.lead {
            Lead::Yes { heir: Some(_), .. } => true,
            Lead::Yes { durable: true, heir: None, .. } => self.successor(cx).is_some(),
            // One that was named is waited for, in case that it was not told.
            Lead::Failed { .. } => self.handed_over.is_some() && cx.leader.is_none(),
            Lead::Yes { .. } | Lead::No | Lead::Opening { .. } => false,
        };
        self.stopping && !hands_over
    }

    /// Who is to lead instead of this box, and can: its copy of the store is good, also in the eyes of this
    /// box's DRBD, and it would be heard. One that was cut off while it led calls its copy UpToDate until it
    /// has met the others' again.
    fn successor(&self, cx: &Context<'_>) -> Option<BoxName> {
        let meta = cx.intent.meta()?;
        // Its part was taken away while its daemon was dead: others may have no link to it any more.
        let none = !meta.legs.contains_key(cx.me);
        let fit = |copy: &Replica<'_>| {
            let peer = cx.mine.peer(&meta.resource, copy.leg.node_id);
            let stays = cx.intent.members.get(copy.on).is_some_and(|member| !member.leaving);
            copy.on != cx.me
                && stays
                && copy.disk_by_name() == Some(DiskState::UpToDate)
                && (none || peer.is_some_and(Peer::has_good_copy))
        };
        let is_active = |name: &BoxName| cx.world.duty(name) == Duty::Active;
        let preferred = cx.intent.cluster.as_ref().and_then(|cluster| cluster.preferred.as_ref());
        let preferred = preferred.filter(|name| is_active(name));
        // It learned from the store that it opened that it is to go: nothing more would come of that.
        let removals = cx.intent.members.get(cx.me).is_some_and(|member| member.leaving);
        // Its disk is gone: it leads on what others have, and each wish goes over the network twice.
        let bare = cx.mine.resource(&meta.resource).and_then(Resource::disk) == Some(DiskState::Diskless);
        let goes = self.stopping || removals || bare || none;
        let wanted = |name: &BoxName| goes || !is_active(cx.me) && is_active(name) || preferred == Some(name);
        let fit = Replica::copies(&cx.world, meta).filter(|copy| wanted(copy.on)).filter(fit);
        let mut fit: Vec<_> = fit.map(|copy| copy.on).collect();
        fit.sort_by_key(|name| (!is_active(name), preferred != Some(*name)));
        fit.first().map(|name| (*name).clone())
    }

    /// This box is to hand over, and will.
    pub(super) fn owes_hand_over(&self, cx: &Context<'_>) -> bool {
        self.leads() && self.successor(cx).is_some()
    }

    /// After some time one to whom this box handed over before may be tried again. True: that time has just passed.
    pub(super) fn forget_heir(&mut self, now_ms: u64) -> bool {
        self.handed_over.take_if(|(_, at_ms)| now_ms >= *at_ms + HAND_OVER_AGAIN_MS).is_some()
    }

    /// A leader that has named the next one resigns once all its commits count.
    pub(super) fn finish_hand_over(&mut self, cx: &Context<'_>) {
        if let Lead::Yes { heir: Some(heir), queue, .. } = &self.lead
            && queue.is_empty()
        {
            self.resign(cx, format!("it handed over leadership to {heir}"));
        }
    }

    /// The last commit of a leader that goes names the next one.
    fn hand_over(&mut self, cx: &Context<'_>) {
        let Some(tip) = self.lead.deciding() else { return };
        if self.handed_over.is_some() && !self.stopping {
            return; // who was named did not keep the lead: not again at once
        }
        let cluster = tip.intent.cluster.clone();
        let Some((next, cluster)) = self.successor(cx).zip(cluster) else { return };
        if let Lead::Yes { heir, .. } = &mut self.lead {
            *heir = Some(next.clone());
            self.handed_over = Some((next.clone(), cx.now_ms));
        }
        self.commit(
            vec![Change::Put(Record::Cluster(Cluster { leader: next, named: true, ..cluster }))],
            Vec::new(),
        );
    }

    /// Commits what follows from the wishes and reports.
    pub(super) fn decide(&mut self, cx: &Context<'_>, vote: MetaVote) {
        if self.awaits_copy(cx) || vote.is_awaited {
            return;
        }
        let Lead::Yes { tip, durable: true, heir: None, .. } = &mut self.lead else { return };
        let (mut txn, refusals) = assign(tip, cx.world.reports, cx.world.alive, cx.me);
        self.refusals = refusals;
        self.renew_token(&mut txn);
        if !txn.is_empty() {
            self.commit(txn, Vec::new());
        }
        self.hand_over(cx);
    }
}

/// 8.4: it has no disk here and none at the other end, so whatever is written fails.
fn lost_all_data(resource: &Resource) -> bool {
    let here = resource.disk();
    here == Some(DiskState::Diskless) && linked_disk(resource) != Some(DiskState::UpToDate)
}
