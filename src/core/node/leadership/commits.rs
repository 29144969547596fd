//! The leader's commits: from the queue to the store, and when they count.

use std::sync::Arc;

use holdfast_model::{
    intent::{Change, Cluster, Record, Stamp, Txn},
    mutant,
};

use super::{Context, Effect, Lead, Leadership, MetaVote};
use crate::node::{Output, state::Asker};

/// Commits that may be on their way to the disk at once; the store's thread takes them together.
const COMMITS_IN_FLIGHT: usize = 128;

/// A commit on its way to the store.
#[derive(Debug)]
pub(in crate::node) struct Pending {
    seq: u64,
    pub txn: Arc<Txn>,
    pub askers: Vec<Asker>,
    /// What `health` is to say once it is durable, and only then: one that leads no longer must not say it.
    pub note: Option<String>,
}

impl Leadership {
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
        self.push_commit(txn, askers, None);
    }

    /// Queues a commit that has its stamp.
    pub(super) fn push_commit(&mut self, txn: Txn, askers: Vec<Asker>, note: Option<String>) {
        let Lead::Yes { tip, .. } = &mut self.lead else { return };
        tip.apply(&txn);
        let early = mutant::is("answer before the commit").then(|| Effect::Answer(askers.clone()));
        let commit = Pending { note, ..self.send_to_store(txn, askers) };
        if let Lead::Yes { queue, .. } = &mut self.lead {
            queue.push_back(commit);
        }
        self.effects.extend(early);
    }

    pub(super) fn send_to_store(&mut self, txn: Txn, askers: Vec<Asker>) -> Pending {
        self.seq += 1;
        self.output(Output::Commit { seq: self.seq, txn: txn.clone() });
        Pending { seq: self.seq, txn: Arc::new(txn), askers, note: None }
    }

    /// A commit is durable, or the store failed.
    pub(in crate::node) fn committed(&mut self, cx: &Context<'_>, seq: u64, result: Result<(), String>) {
        let Lead::Yes { queue, durable, .. } = &mut self.lead else { return };
        // One of a store that was given up says nothing of the one that is open now.
        if !queue.iter().any(|p| p.seq == seq) {
            return;
        }
        if let Err(why) = result {
            return self.resign(cx, why);
        }
        if let Some(held) = &mut self.held {
            return held.push(seq);
        }
        if queue.front().is_some_and(|p| p.seq == seq)
            && let Some(commit) = queue.pop_front()
        {
            let is_first = !std::mem::replace(durable, true);
            self.effects.push(Effect::Committed { commit, is_first });
        }
    }

    /// 8.4: from now on, durable commits count only with the votes.
    pub(in crate::node) fn hold_commits(&mut self) {
        self.held.get_or_insert_default();
    }

    pub(in crate::node) fn holds_commits(&self) -> bool {
        self.held.is_some()
    }

    /// Commits that were held back count as soon as the votes are in.
    pub(super) fn release_held(&mut self, vote: MetaVote) {
        let released = self.held.take_if(|_| !vote.is_awaited);
        self.effects.extend(released.into_iter().flatten().map(Effect::Released));
    }

    /// Another request may be granted now.
    pub(in crate::node) fn has_room(&self, cx: &Context<'_>, vote: MetaVote) -> bool {
        matches!(&self.lead, Lead::Yes { queue, heir: None, .. } if queue.len() < COMMITS_IN_FLIGHT)
            && !self.awaits_copy(cx)
            && !vote.is_awaited
    }

    pub(in crate::node) fn needs_secret(&self) -> bool {
        self.next_secret.is_none()
    }

    pub(in crate::node) fn keep_secret(&mut self, secret: String) {
        self.next_secret = Some(secret);
    }

    /// To a commit of this leader that takes boxes out, adds that their token is worth nothing.
    pub(super) fn renew_token(&mut self, txn: &mut Txn) {
        let is_removal =
            |change: &Change| matches!(change, Change::Delete(key) if key.starts_with("member/"));
        let Lead::Yes { tip, .. } = &self.lead else { return };
        if let Some(cluster) = tip.intent.cluster.as_ref().filter(|_| txn.iter().any(is_removal))
            && let Some(join_secret) = self.next_secret.take()
        {
            txn.push(Change::Put(Record::Cluster(Cluster { join_secret, ..cluster.clone() })));
        }
    }
}
