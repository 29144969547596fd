//! The leader's commits: from the queue to the store, and who is told when they count.

use std::sync::Arc;

use holdfast_model::{
    intent::{Change, Record, Stamp, Txn},
    message::Message,
    mutant,
};

use crate::node::{
    Lead, Node, Output,
    state::{Asker, Pending},
};

/// Commits that may be on their way to the disk at once; the store's thread takes them together.
const COMMITS_IN_FLIGHT: usize = 128;

impl Node {
    /// Queues a commit. An empty one waits for the last before it, or is one with a mere stamp: only who can
    /// still commit may say that it is so already.
    pub(in crate::node) fn commit(&mut self, mut txn: Txn, askers: Vec<Asker>) {
        let Lead::Yes { tip, queue, .. } = &mut self.lead else { return };
        if txn.is_empty()
            && let Some(last) = queue.back_mut()
        {
            return last.askers.extend(askers);
        }
        let Stamp { epoch, revision } = tip.intent.stamp;
        txn.push(Change::Put(Record::Stamp(Stamp { epoch, revision: revision.saturating_add(1) })));
        self.push_commit(txn, askers);
    }

    /// Queues a commit that has its stamp.
    pub(in crate::node) fn push_commit(&mut self, txn: Txn, askers: Vec<Asker>) {
        let Lead::Yes { tip, queue, .. } = &mut self.lead else { return };
        tip.apply(&txn);
        let seq = self.leadership.next_seq;
        self.leadership.next_seq += 1;
        let early = if mutant::is("answer before the commit") { askers.clone() } else { Vec::new() };
        queue.push_back(Pending { seq, txn: Arc::new(txn.clone()), askers, note: None });
        self.out.push(Output::Commit { seq, txn });
        early.into_iter().for_each(|asker| self.answer(asker, Ok(())));
    }

    pub(in crate::node) fn committed(&mut self, seq: u64, result: Result<(), String>) {
        let Lead::Yes { queue, durable, .. } = &mut self.lead else { return };
        // One of a store that was given up says nothing of the one that is open now.
        if !queue.iter().any(|p| p.seq == seq) {
            return;
        }
        if let Err(why) = result {
            return self.resign(why);
        }
        if let Some(held) = &mut self.leadership.held {
            return held.push(seq);
        }
        if queue.front().is_none_or(|p| p.seq != seq) {
            return;
        }
        let Some(done) = queue.pop_front() else { return };
        let first = !std::mem::replace(durable, true);
        let from = self.intent.stamp;
        self.apply(&done.txn);
        // An epoch that began within a leadership took another box's copy over.
        let newly = first || self.intent.stamp.epoch != from.epoch;
        let txn = if newly { self.intent.whole() } else { Txn::clone(&done.txn) };
        self.out.push(Output::Save { whole: newly, txn });
        if newly {
            self.became_leader();
        } else {
            self.tell_commit(from, &done.txn);
        }
        self.with_votes(|votes, _| votes.acknowledge(done.askers));
        done.note.into_iter().for_each(|text| self.note(text));
        self.facts_changed = true;
        self.publish_members();
        self.forward();
        // A refused one leaves no commit behind that would call for the next.
        self.grant_backlog();
        if let Lead::Yes { heir: Some(heir), queue, .. } = &self.lead
            && queue.is_empty()
        {
            let why = format!("it handed over leadership to {heir}");
            self.resign(why);
        }
    }

    /// Commits that were held back count as soon as the votes are in.
    pub(in crate::node) fn release_held(&mut self) {
        if self.leadership.held.is_some() && !self.awaits_votes() {
            for seq in self.leadership.held.take().into_iter().flatten() {
                self.committed(seq, Ok(()));
            }
        }
    }

    fn became_leader(&mut self) {
        if std::mem::replace(&mut self.founding, false) {
            self.out.push(Output::Founded);
        }
        // Before they are told what would take its place.
        let more = self.links.known.iter().filter(|(_, stamp)| self.lacks(**stamp));
        let asks: Vec<_> = more.map(|(name, _)| Output::Send(name.clone(), Message::Recall)).collect();
        self.out.extend(asks);
        self.tell_state();
        self.set_leader(Some(self.me.clone()));
    }

    pub(in crate::node) fn has_room(&self) -> bool {
        matches!(&self.lead, Lead::Yes { queue, heir: None, .. } if queue.len() < COMMITS_IN_FLIGHT)
            && !self.awaits_copy()
            && !self.awaits_votes()
    }

    /// Wishes that waited for a leader.
    pub(in crate::node) fn grant_backlog(&mut self) {
        while self.has_room()
            && let Some((asker, request, since)) = self.writes.backlog.pop_front()
        {
            self.grant(asker, &request, since);
        }
    }
}
