//! Writes: from the one who waits for it to the leader, and the answer back. Every write is answered, once.

use std::sync::Arc;

use holdfast_model::{
    intent::{Change, DONE_KEPT, Done, Record, Txn, Volume, aliases::Aliases},
    message::Message,
    refusal::{Errno, Refusal},
    report::{ErrorLine, Known, Report},
    util::shared::Shared,
    values::{addresses::SEEK_FOR_S, names::BoxName},
    wish::{Request, SnapWish, Wish},
};

use super::{Asker, Node, Output, Waiting};
use crate::{
    leader::{
        admit::{admit_from, staging::is_held_up},
        voting::voted_for_away,
    },
    world::World,
};

/// A write waits for its commit so long.
const ANSWER_WITHIN_MS: u64 = 10_000;
/// A write waits so long for a leader to be there.
const LEADER_WITHIN_MS: u64 = 2_000;
/// So long where another takes over when one is gone: found within two seconds, and a store is to be opened.
const SUCCESSOR_WITHIN_MS: u64 = 6_000;
/// A snapshot, a rollback or the removal of a stopped service's volume is tried for so long before it is refused as busy.
/// The writer may know of an unmount or of the end of a sync before the leader has every box's report of it.
const RETRY_MS: u64 = 2_000;
/// A request that finds no space waits so long for daemons that have just started to read their pools.
/// Together with [`LEADER_WITHIN_MS`] and a second between retries, it stays below [`ANSWER_WITHIN_MS`].
const FIRST_SCAN_MS: u64 = 6_000;
/// Refusals that are kept for `errors`.
const ERRORS_KEPT: usize = 32;

/// It is for this box to carry out, not for a leader.
fn is_order(request: &Request) -> bool {
    matches!(request.wish, Wish::TakeOver(_))
}

impl Node {
    pub(super) fn wish(&mut self, ticket: u64, about: String, request: Request) {
        let outcome = if let (Wish::TakeOver(name), None) = (&request.wish, &self.leader) {
            self.leadership.may_take_over(&self.lead_context(), name).err().map(Err)
        } else if let Wish::ContinueWithout(name) = &request.wish {
            Some(self.continue_without(name))
        } else {
            None
        };
        // The writer may have just read here that the disk is blank.
        if self.links.report_dirty && matches!(request.wish, Wish::SetDiskPool(_, _, Some(_))) {
            self.send_report();
        }
        self.writes.waiting.push(Waiting {
            ticket,
            about,
            request,
            since_ms: self.now_ms,
            sent: false,
            asked_at: None,
            seeks: false,
        });
        self.writes.expire_ms = self.writes.expire_ms.min(self.now_ms + LEADER_WITHIN_MS);
        match outcome {
            Some(Ok(())) => self.answer(Asker::Here { ticket }, Ok(())),
            Some(Err(refusal)) => self.refuse_here(ticket, &refusal),
            None => self.forward(),
        }
    }

    /// Somebody waits here for this box to take the lead, and nobody else has it.
    pub(super) fn is_ordered(&self) -> bool {
        // What a leader was asked, which then went, was not looked at here.
        let mine = |w: &Waiting| w.asked_at.is_none() && w.request.wish == Wish::TakeOver(self.me.clone());
        self.leader.is_none() && self.writes.waiting.iter().any(mine)
    }

    /// Who leads, as far as is known here. Another is asked again what the one before it did not answer.
    pub(super) fn set_leader(&mut self, leader: Option<BoxName>) {
        if leader != self.leader {
            self.change_mine().leader.clone_from(&leader);
            self.leader = leader;
            self.facts_changed = true;
            self.writes.waiting.iter_mut().for_each(|w| w.sent = false);
            if self.leader.is_none() {
                // The next one may open a store that lacks what is known here.
                self.tell_others(&self.hello());
            }
        }
        self.forward();
    }

    /// Hands every waiting wish to the leader, be it this box or another.
    pub(super) fn forward(&mut self) {
        let Some(leader) = self.leader.clone() else { return };
        let revision = self.intent.stamp.revision;
        let mut asks = Vec::new();
        for w in self.writes.waiting.iter_mut().filter(|w| !w.sent) {
            w.sent = true;
            asks.push((w.ticket, w.request.clone(), w.asked_at.replace(w.asked_at.unwrap_or(revision))));
        }
        for (ticket, request, since) in asks {
            if self.leads() {
                self.admit(Asker::Here { ticket }, &request, since);
            } else {
                let message = match since {
                    Some(since) => Message::AskAgain { request, since },
                    None => Message::Ask(request),
                };
                self.out.push(Output::Send(leader.clone(), message));
            }
        }
    }

    /// The leader's answer to one request: refused now, or committed first. `since`: it was asked before.
    pub(super) fn admit(&mut self, asker: Asker, request: &Request, since: Option<u64>) {
        self.writes.retried.retain(|(_, other, _)| other.seed != request.seed);
        // Its writer has given up waiting for the answer.
        if let Wish::Unstage { token, keep: false } = request.wish {
            self.drop_lines(|_, other| other == token);
        }
        self.try_to_admit(asker, request, since, self.now_ms);
    }

    /// Forgets requests that wait to be staged, by their asker and token.
    pub(super) fn drop_lines(&mut self, is_given_up: impl Fn(&Asker, u64) -> bool) {
        let stays = |asker: &Asker, request: &Request| !matches!(request.wish, Wish::Stage(token, _) if is_given_up(asker, token));
        self.writes.retried.retain(|(asker, request, _)| stays(asker, request));
        self.writes.backlog.retain(|(asker, request, _)| stays(asker, request));
    }

    fn has_room(&self) -> bool {
        self.leadership.has_room(&self.lead_context(), self.meta_vote())
    }

    fn is_held_up(&self, request: &Request) -> bool {
        self.leadership.tip().is_some_and(|tip| is_held_up(&tip.intent, &request.wish))
    }

    /// Wishes that waited for a leader, or for the end of a staged one.
    pub(super) fn admit_backlog(&mut self) {
        while let Some(at) = self.writes.backlog.iter().position(|(_, request, _)| !self.is_held_up(request))
            && self.has_room()
            && let Some((asker, request, since)) = self.writes.backlog.remove(at)
        {
            self.admit(asker, &request, since);
        }
    }

    /// See [`Self::patience_ms`].
    pub(super) fn retry(&mut self) {
        for (asker, request, first_ms) in std::mem::take(&mut self.writes.retried) {
            self.try_to_admit(asker, &request, None, first_ms);
        }
    }

    /// How long a request is retried before it gets this refusal, which a report that is on its way may disprove.
    fn patience_ms(&self, wish: &Wish, refusal: &Refusal) -> u64 {
        let is_stopped = |volume: &Volume| volume.service.is_some() && volume.wanted_service().is_none();
        let is_starting = |name| self.reports.get(name).is_some_and(|report| report.vgs == Known::default());
        match (refusal.errno, wish) {
            (
                Errno::Busy,
                Wish::Snap(SnapWish::Make(..) | SnapWish::SetFrom(..) | SnapWish::RollBackWithoutUndo(..)),
            ) => RETRY_MS,
            (Errno::Busy, Wish::RemoveVolume(name))
                if self.intent.volumes.get(name).is_some_and(is_stopped) =>
            {
                RETRY_MS
            }
            (Errno::NoSpace, _) if self.alive.iter().any(is_starting) => FIRST_SCAN_MS,
            _ => 0,
        }
    }

    fn try_to_admit(&mut self, asker: Asker, request: &Request, since: Option<u64>, first_ms: u64) {
        let Some(tip) = self.leadership.tip() else { return };
        if !self.has_room() || self.is_held_up(request) {
            self.writes.backlog.push_back((asker, request.clone(), since));
            return;
        }
        let intent = &tip.intent;
        let revision = intent.stamp.revision;
        if intent.done.values().any(|seed| seed == &request.seed) {
            return self.with_lead(|lead, _| lead.commit(Txn::new(), vec![asker]));
        }
        if since.is_some_and(|since| revision.saturating_sub(since) >= DONE_KEPT) {
            let text = "too much was changed since the first attempt, so it is unknown whether this request was \
                 applied; read the file that you wrote to before you retry";
            return self.answer(asker, Err(Refusal::new(Errno::TimedOut, text)));
        }
        let world = World { intent, reports: &self.reports, alive: &self.alive };
        let by = if let Asker::There { name, .. } = &asker { name } else { &self.me };
        match admit_from(&world, &self.me, by, request) {
            Err(refusal) if self.now_ms < first_ms + self.patience_ms(request.wish.asked(), &refusal) => {
                self.writes.retried.push((asker, request.clone(), first_ms));
            }
            Err(refusal) => self.answer(asker, Err(refusal)),
            Ok(mut txn) => {
                // Who was ordered to lead has granted nothing by that.
                if !is_order(request) {
                    self.leadership.note_granted();
                }
                if !txn.is_empty() {
                    txn.push(Change::Put(Record::Done(Done::new(revision.saturating_add(1), &request.seed))));
                }
                self.with_lead(|lead, _| lead.commit(txn, vec![asker]));
            }
        }
    }

    pub(super) fn answer(&mut self, asker: Asker, result: Result<(), Refusal>) {
        match asker {
            Asker::Here { ticket } => {
                let Some(at) = self.writes.waiting.iter().position(|w| w.ticket == ticket) else { return };
                let waiting = self.writes.waiting.remove(at);
                match &result {
                    // The value was answered when it was staged.
                    _ if matches!(waiting.request.wish, Wish::Unstage { .. }) => {}
                    Ok(()) => self.settle_refusals(&waiting.about),
                    Err(refusal) => self.keep_refusal(waiting.about, refusal),
                }
                self.out.extend((!waiting.seeks).then_some(Output::Answer { ticket, result }));
            }
            Asker::There { name, seed } => {
                self.out.push(Output::Send(name, Message::Answer { seed, result }))
            }
        }
    }

    /// This box's own refusal, with boxes under the names that people see.
    fn refuse_here(&mut self, ticket: u64, refusal: &Refusal) {
        let text = Aliases::of(&self.intent).text(&refusal.text);
        self.answer(Asker::Here { ticket }, Err(refusal.reworded(text)));
    }

    /// A leader answered a request that was made here. What one of before refuses, the next may have granted.
    pub(super) fn answered(&mut self, by: &BoxName, seed: &str, result: Result<(), Refusal>) {
        if result.is_err() && self.leader.as_ref() != Some(by) {
            return;
        }
        if let Some(ticket) = self.writes.waiting.iter().find(|w| w.request.seed == seed).map(|w| w.ticket) {
            self.answer(Asker::Here { ticket }, result);
        }
    }

    pub(super) fn keep_refusal(&mut self, about: String, refusal: &Refusal) {
        let reports = self.reports.values();
        let numbers =
            |r: &Report| r.errors.iter().map(|line| line.number).chain(r.answered.values().copied()).max();
        let newest = reports.filter_map(|report| numbers(report)).max().unwrap_or(0);
        let line = ErrorLine {
            at_s: self.now_s,
            number: newest.saturating_add(1),
            about,
            text: refusal.text.clone(),
            kinds: refusal.kinds.clone(),
        };
        let errors = Arc::make_mut(&mut self.change_mine().errors);
        errors.push(line);
        let surplus = errors.len().saturating_sub(ERRORS_KEPT);
        errors.drain(..surplus);
    }

    /// A write was granted: what was refused about the same thing before is said no more.
    fn settle_refusals(&mut self, about: &str) {
        let newest = |about: &str| {
            let lines = self.reports.values().flat_map(|report| report.errors.iter());
            lines.filter(|line| line.about == about).map(|line| line.number).max()
        };
        let Some(number) = newest(about).filter(|n| self.mine().answered.get(about) != Some(n)) else {
            return;
        };
        // Lines go with time, and what answers them with them.
        let kept = self.mine().answered.iter().filter(|(about, _)| newest(about).is_some());
        let mut answered: Shared<_, _> = kept.map(|(about, number)| (about.clone(), *number)).collect();
        answered.insert(about.to_owned(), number);
        self.change_mine().answered = answered;
    }

    /// Writes that waited too long for a leader or for an answer.
    pub(super) fn expire(&mut self) {
        if self.now_ms < self.writes.expire_ms {
            return;
        }
        let leader_within_ms =
            if self.lead_context().may_succeed() { SUCCESSOR_WITHIN_MS } else { LEADER_WITHIN_MS };
        let has_time = |w: &Waiting| w.asked_at.is_some() || is_order(&w.request);
        let within_ms = |w: &Waiting| if has_time(w) { ANSWER_WITHIN_MS } else { leader_within_ms };
        let ends_ms = |w: &Waiting| w.since_ms + if w.seeks { SEEK_FOR_S * 1_000 } else { within_ms(w) };
        let late = |w: &&Waiting| self.now_ms >= ends_ms(w);
        let expired: Vec<_> = self
            .writes
            .waiting
            .iter()
            .filter(late)
            .map(|w| (w.ticket, w.asked_at.is_some(), is_order(&w.request)))
            .collect();
        self.writes.expire_ms =
            self.writes.waiting.iter().filter(|w| !late(w)).map(ends_ms).min().unwrap_or(u64::MAX);
        for (ticket, asked, order) in expired {
            if !asked && self.seek(ticket) {
                continue;
            }
            let refusal = if order && !asked {
                self.leadership.why_not_taken_over(&self.lead_context())
            } else if asked {
                Refusal::new(
                    Errno::TimedOut,
                    "no leader answered in time, so the request may or may not have been applied; read the \
                     file that you wrote to before you retry",
                )
            } else {
                Refusal::new(
                    Errno::ReadOnly,
                    format!("there is no leader to accept the request: {}", self.why_no_leader()),
                )
            };
            self.refuse_here(ticket, &refusal);
        }
    }

    fn why_no_leader(&self) -> String {
        let leader = self.intent.cluster.as_ref().map(|c| &c.leader);
        let bound = self.intent.meta().and_then(|meta| voted_for_away(&self.world(), meta));
        if let Some((side, _)) = bound {
            return format!(
                "too many boxes voted for the copy of the cluster store on {side}, so no other copy can be \
                 used; bring {side} back; if it is permanently lost, run holdfast takeover on a box with a \
                 copy"
            );
        }
        let cx = self.lead_context();
        let lacks_majority = self.intent.meta().is_some_and(|meta| cx.lacks_majority(meta));
        match (self.leadership.failure(), leader) {
            (Some(why), _) if !lacks_majority => why.to_owned(),
            _ if cx.may_succeed() => format!(
                "{} cannot reach a leader; an election needs a majority of the boxes that hold the cluster \
                 store",
                self.me
            ),
            (_, Some(name)) if name == &self.me => {
                "this box is the designated leader, but its copy of the cluster store is not up yet"
                    .to_owned()
            }
            (_, Some(name)) => {
                format!("{name} was the last leader, and cannot be reached from {}: see health", self.me)
            }
            (_, None) => "this box belongs to no cluster".to_owned(),
        }
    }
}
