//! The other boxes: what they say, what they are told, and whose word on the intent counts.

pub(super) mod keys;
pub(super) mod outbox;
pub(super) mod readdress;
pub(super) mod silence;
pub(super) mod token;

use std::sync::Arc;

use holdfast_model::{
    drbd::vote::VoteMessage,
    intent::{Change, Intent, Record, Stamp, Txn},
    message::Message,
    values::names::BoxName,
    wish::Request,
};

use super::{Node, Output, state::Asker};

/// So far ahead of what is known here no commit can be: epochs are seconds since 1970, and a thousand commits
/// a second make fewer in thirty years.
const AHEAD_MAX: u64 = 1 << 40;

fn stamp_of(record: &Record) -> Option<Stamp> {
    if let Record::Stamp(stamp) = record { Some(*stamp) } else { None }
}

/// Which commits a message tells of.
fn stamps_of(message: &Message) -> Vec<Stamp> {
    match message {
        Message::Hello { stamp, .. } | Message::Current(stamp) => vec![*stamp],
        Message::Vote(VoteMessage::Ask { stamp, .. }) => vec![*stamp],
        Message::State(records) | Message::Named(records) | Message::Copy(records) => {
            records.iter().filter_map(stamp_of).collect()
        }
        Message::Commit { from, txn } => {
            let within = txn.iter().filter_map(|change| match change {
                Change::Put(record) => stamp_of(record),
                Change::Delete(_) => None,
            });
            within.chain([*from]).collect()
        }
        Message::Behind
        | Message::Recall
        | Message::Resigned
        | Message::Report(_)
        | Message::Changes(_)
        | Message::Ask(_)
        | Message::AskAgain { .. }
        | Message::Vote(_)
        | Message::Answer { .. } => Vec::new(),
    }
}

/// Who says this leads, and knows this.
fn led_with(message: &Message) -> Option<Stamp> {
    match message {
        Message::Hello { stamp, leads } => leads.then_some(*stamp),
        Message::Current(stamp) | Message::Commit { from: stamp, .. } => Some(*stamp),
        Message::State(records) => records.iter().find_map(stamp_of),
        Message::Behind
        | Message::Named(_)
        | Message::Recall
        | Message::Copy(_)
        | Message::Resigned
        | Message::Report(_)
        | Message::Changes(_)
        | Message::Ask(_)
        | Message::AskAgain { .. }
        | Message::Vote(_)
        | Message::Answer { .. } => None,
    }
}

impl Node {
    pub(super) fn link_up(&mut self, name: BoxName) {
        // Links come up one by one at the start, when there is much else to report.
        let is_news = !self.recent.has_just_started(self.now_ms) || self.links.gone_s.contains_key(&name);
        self.links.report_dirty |= is_news;
        Arc::make_mut(self.reports.entry(self.me.clone()).or_default()).hears.insert(name.clone());
        self.out.push(Output::Send(name.clone(), self.hello()));
        self.out.push(Output::Send(name.clone(), Message::Report(Arc::clone(&self.reports[&self.me]))));
        self.links.unwelcome.remove(&name);
        self.votes.untold(&name);
        self.links.linked.insert(name);
    }

    pub(super) fn link_down(&mut self, name: &BoxName) {
        self.links.linked.remove(name);
        self.change_mine().hears.remove(name);
        self.links.known.remove(name);
        self.links.out.remove(name);
        if self.alive.remove(name) {
            self.note_ahead(name);
        }
        self.links.gone_s.insert(name.clone(), self.now_s);
        self.work.planned.others_changed();
        if self.leader.as_ref() == Some(name) {
            self.set_leader(None);
        }
        // Who kept this box from leading may be the one that is gone.
        self.leadership.retry_at(self.now_ms);
        self.facts_changed = true;
        // Nobody would end them. If its daemon lives, it asks again.
        self.drop_lines(|asker, _| matches!(asker, Asker::There { name: by, .. } if by == name));
        self.admit_backlog();
    }

    pub(super) fn message(&mut self, from: BoxName, message: Message) {
        // Its successor would be the last that can be counted: nothing could be written any more.
        let mine = self.intent.stamp;
        let is_ahead = |theirs: u64, mine: u64| theirs.saturating_sub(mine) > AHEAD_MAX;
        let cannot_be = |s: &Stamp| is_ahead(s.epoch, mine.epoch) || is_ahead(s.revision, mine.revision);
        if stamps_of(&message).iter().any(cannot_be) {
            return self.note(format!(
                "{from} tells of an impossibly high revision of the cluster store: its message is ignored"
            ));
        }
        let is_outdone = |stamp: &Stamp| self.leadership.is_outdone(&self.lead_context(), &from, *stamp);
        if let Some(stamp) = led_with(&message).filter(is_outdone) {
            self.with_lead(|lead, cx| lead.yield_to(cx, &from, stamp));
        }
        if led_with(&message).is_some() && !self.leadership.has_begun() {
            self.with_lead(|lead, _| lead.end_order());
        }
        match message {
            Message::Hello { stamp, leads } => {
                self.links.known.insert(from.clone(), stamp);
                if self.leadership.lacks(&self.lead_context(), stamp) {
                    self.out.push(Output::Send(from, Message::Recall));
                } else if self.leads() {
                    let same = stamp == self.intent.stamp;
                    let answer = if same { Message::Current(stamp) } else { self.state() };
                    self.out.push(Output::Send(from, answer));
                } else if leads && self.has_commit_of(&from, stamp) {
                    self.follow(from);
                } else if stamp < self.intent.stamp
                    && (self.adrift || self.names(&self.intent, &from) || self.lacks_keys(&from))
                {
                    let records = Arc::new(self.known_intent().records());
                    self.out.push(Output::Send(from, Message::Named(records)));
                } else if stamp > self.intent.stamp && !leads && self.adrift {
                    self.out.push(Output::Send(from, self.hello()));
                }
            }
            // Two lead: the one that began earlier gives up when it hears of the other.
            Message::State(_) if self.leads() => self.out.push(Output::Send(from, self.hello())),
            Message::Current(_) | Message::Commit { .. } if self.leadership.has_begun() => {}
            Message::Current(stamp) if self.has_commit_of(&from, stamp) => self.follow(from),
            Message::Current(_) => self.out.push(Output::Send(from, Message::Behind)),
            Message::Named(records) => {
                let new = Intent::from_records(Arc::unwrap_or_clone(records));
                // Nobody leads for long: who votes about a copy has to know the newest of which copies there
                // are.
                let other = self.leader.is_none() && (self.adrift || new.members != self.intent.members);
                let minds = other || self.names(&new, &self.me);
                // A box that was taken out was not told all of that commit.
                if !new.members.contains_key(&from) {
                    self.links.out.insert(from, new.stamp);
                } else if new.stamp > self.intent.stamp && minds && !self.leadership.has_begun() {
                    self.take_over(new);
                }
            }
            Message::State(records) => self.take_state(from, Arc::unwrap_or_clone(records)),
            Message::Commit { from: base, txn } => self.take_commit(from, base, &txn),
            Message::Behind if self.leads() => {
                self.out.push(Output::Send(from, self.state()));
            }
            Message::Behind => {}
            // It led, too, and would not hear of this box.
            Message::Resigned if self.leads() => self.out.push(Output::Send(from, self.state())),
            Message::Recall => self.with_lead(|lead, cx| lead.offer(cx, &from)),
            Message::Copy(records) => {
                let copy = Intent::from_records(Arc::unwrap_or_clone(records));
                self.with_lead(|lead, cx| lead.take_copy(cx, from, copy));
            }
            Message::Resigned => {
                if self.leader.as_ref() == Some(&from) {
                    self.set_leader(None);
                }
            }
            Message::Report(report) => {
                if self.links.linked.contains(&from) && self.alive.insert(from.clone()) {
                    self.forget_ahead(&from);
                    self.review_all_vouches();
                }
                self.note_contested(&from, &report);
                self.hear_ahead(&from, &report);
                self.hear_of_copies(&from, &report);
                self.reports.insert(from, report);
                self.work.planned.others_changed();
                self.facts_changed = true;
            }
            Message::Changes(changes) => {
                if let Some(old) = self.world().current(&from) {
                    self.message(from, Message::Report(Arc::new(changes.onto(old))));
                }
            }
            Message::Ask(request) => self.asked(from, &request, None),
            Message::AskAgain { request, since } => self.asked(from, &request, Some(since)),
            Message::Vote(message) => self.with_votes(|votes, cx| votes.vote_message(cx, from, message)),
            Message::Answer { seed, result } => self.answered(&from, &seed, result),
        }
    }

    fn asked(&mut self, from: BoxName, request: &Request, since: Option<u64>) {
        if self.leads() {
            self.admit(Asker::There { name: from, seed: request.seed.clone() }, request, since);
        } else {
            self.out.push(Output::Send(from, Message::Resigned));
        }
    }

    /// The newest commit here is that one of this leader's. Two sides of a takeover that began in the same second
    /// have the same stamps.
    fn has_commit_of(&self, leader: &BoxName, stamp: Stamp) -> bool {
        let is_named = self.intent.cluster.as_ref().is_some_and(|cluster| &cluster.leader == leader);
        stamp == self.intent.stamp && (is_named || self.leader.as_ref() == Some(leader))
    }

    fn follow(&mut self, leader: BoxName) {
        self.facts_changed = true;
        self.set_leader(Some(leader));
    }

    /// Takes everything over from a leader, unless what is known here is newer.
    fn take_state(&mut self, from: BoxName, records: Vec<Record>) {
        let new = Intent::from_records(records);
        if self.leadership.has_begun() || self.with_lead(|lead, cx| lead.check_older(cx, &from, new.stamp)) {
            return;
        }
        // In one epoch the newer revision has all that the older one has: this one may have been read from
        // the store.
        let stale = new.stamp < self.intent.stamp;
        if stale {
            return;
        }
        self.take_over(new);
        self.follow(from);
    }

    /// Everything that was known is replaced.
    pub(super) fn take_over(&mut self, new: Intent) {
        self.with_lead(|lead, _| lead.end_order());
        self.out.push(Output::Save { whole: true, txn: new.whole() });
        self.replace_intent(new);
        self.publish_members();
        self.facts_changed = true;
    }

    /// It may have been off when the leader joined, and then does not let that in.
    fn lacks_keys(&self, name: &BoxName) -> bool {
        self.world().current(name).is_some_and(|report| report.known_keys != self.intent.keys_crc())
    }

    /// `name` is to lead, as far as `intent` says, and nobody is known to lead.
    fn names(&self, intent: &Intent, name: &BoxName) -> bool {
        self.leader.is_none() && intent.cluster.as_ref().is_some_and(|cluster| &cluster.leader == name)
    }

    fn take_commit(&mut self, from: BoxName, base: Stamp, txn: &Txn) {
        if !self.has_commit_of(&from, base) {
            if base.epoch >= self.intent.stamp.epoch {
                self.out.push(Output::Send(from, Message::Behind));
            }
            return;
        }
        self.apply(txn);
        self.out.push(Output::Save { whole: false, txn: txn.clone() });
        self.publish_members();
        self.follow(from);
    }

    /// What is known here, and who says it.
    pub(super) fn hello(&self) -> Message {
        Message::Hello { stamp: self.intent.stamp, leads: self.leads() }
    }

    /// Everything that is wanted.
    pub(super) fn state(&self) -> Message {
        Message::State(Arc::new(self.intent.records()))
    }

    pub(super) fn tell_others(&mut self, message: &Message) {
        self.out.extend(self.links.linked.iter().map(|name| Output::Send(name.clone(), message.clone())));
    }

    pub(super) fn send_report(&mut self) {
        self.links.report_dirty = false;
        self.links.report_sent_ms = self.now_ms.max(1);
        self.tell_others(&Message::Report(Arc::clone(&self.reports[&self.me])));
    }
}
