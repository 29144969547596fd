//! A takeover: the operator makes this box the leader where no majority can elect one.
//!
//! The request is not stored. Its write waits for at most ten seconds, and only meanwhile may this box become the leader. Its
//! first commit then names it. After the loss of a majority or of all good copies, the box continues with a single copy of the
//! store. No other box learns of that before it leads, and it gives up if it hears a leader. [`eligibility`] has the rules.

mod eligibility;
mod wording;

use std::sync::Arc;

use holdfast_model::{
    drbd::DiskState,
    intent::{Assignment, Change, Check, Checking, Intent, Record},
    refusal::{Errno, Refusal},
    values::names::{BoxName, PoolName, VolumeId},
};

use crate::{
    leader::replicas,
    node::{Node, state::Lead},
};
use eligibility::{Candidate, Means};

impl Node {
    /// Whether the box `name` may take over, asked on this box.
    pub(in crate::node) fn may_take_over(&self, name: &BoxName) -> Result<(), Refusal> {
        let me = &self.me;
        if name != me {
            let text = format!(
                "this is {me}, not {name}: run `holdfast takeover` on the box that should become leader; \
                 running it here makes {me} the leader"
            );
            return Err(Refusal::new(Errno::Invalid, text));
        }
        self.takeover().map(drop)
    }

    /// What a takeover by this box would mean now, as lines for the operator, or why it is refused.
    pub(in crate::node) fn takeover(&self) -> Result<Vec<String>, Refusal> {
        let (Some(cluster), Some(meta)) = (&self.intent.cluster, self.intent.meta()) else {
            let text = format!("{} knows no cluster yet, so it cannot take over", self.me);
            return Err(Refusal::new(Errno::NotPermitted, text));
        };

        let candidate = Candidate::new(self, meta);
        let means = candidate.decide().map_err(|obstacle| candidate.refusal(obstacle))?;
        Ok(candidate.consequences(cluster, &means))
    }

    /// The copy with which this box would lead. None: a takeover is refused.
    fn means(&self, meta: &Assignment) -> Option<Means> {
        self.intent.cluster.as_ref().and_then(|_| Candidate::new(self, meta).decide().ok())
    }

    /// DRBD 8.4 without an election: a pending takeover replaces the votes for this box's copy of the store. The kernel asks
    /// when it is frozen, and before it promotes.
    pub(in crate::node) fn goes_on_by_order(&self, id: &VolumeId) -> bool {
        let meta = self.intent.meta().filter(|meta| &meta.id == id && !self.elects(meta));
        self.is_ordered() && meta.is_some_and(|meta| self.means(meta).is_some())
    }

    /// Acts on a pending takeover, so that a frozen store resumes at once.
    pub(in crate::node) fn check_order(&mut self) {
        self.continue_alone();
        if self.nobody_elects() {
            self.with_votes(|votes, cx| votes.judge(cx, &VolumeId::meta()));
        }
    }

    /// After the loss of a majority or of all good copies, reduces the store to this box's copy, in this box's intent only.
    fn continue_alone(&mut self) {
        let is_idle = matches!(self.lead, Lead::No | Lead::Failed { .. });
        let is_due = is_idle && self.is_ordered() && self.takeover.before_order.is_none();
        let is_lost = |meta: &&Assignment| self.has_lost_majority(meta) || self.has_lost_copies(meta);
        let Some(meta) = self.intent.meta().filter(|_| is_due).filter(is_lost) else { return };
        let Some(means) = self.means(meta) else { return };

        let (mut alone, mut txn) = match &means {
            Means::Copy | Means::OldCopy => replicas::lead_alone(&self.intent, meta, &self.me),
            Means::NewCopy(pool) => {
                replicas::recreate_alone(&self.intent, meta, &self.me, pool, self.new_life(meta, pool))
            }
        };
        if matches!(means, Means::OldCopy) {
            let what = Checking::Only(self.me.clone());
            alone.check = Some(Check::new(what, 0, self.now_s));
        }
        txn.push(Change::Put(Record::Assignment(alone)));

        self.takeover.before_order = Some(Arc::clone(&self.intent));
        self.founding = !matches!(means, Means::Copy);
        self.apply(&txn);
    }

    /// The life of a new copy of the store: the time in seconds since 1970, because another leader may assign this box a copy
    /// at the same moment. An LV that an earlier takeover has left is used again, since it has the name.
    fn new_life(&self, meta: &Assignment, pool: &PoolName) -> u32 {
        let vg = self.mine().vgs.known().and_then(|vgs| vgs.get(pool));
        let left = vg.and_then(|vg| vg.lvs.of(&meta.id).find(|lv| lv.life > meta.lives.saturating_add(1)));
        left.map_or(u32::try_from(self.now_s).unwrap_or(u32::MAX / 2), |lv| lv.life)
    }

    /// Abandons the takeover, because another box leads or has a newer state.
    pub(in crate::node) fn end_order(&mut self) {
        if let Some(before) = self.takeover.before_order.take() {
            self.founding = false;
            self.replace_intent(Arc::unwrap_or_clone(before));
        }
    }

    /// The committed intent, without the changes of a pending takeover.
    pub(in crate::node) fn known_intent(&self) -> &Intent {
        self.takeover.before_order.as_ref().unwrap_or(&self.intent)
    }

    /// Remembers when this box's copy was last in sync with all others.
    pub(in crate::node) fn note_meeting(&mut self) {
        let Some(meta) = self.intent.meta() else { return };
        if self.meta_disk(meta) == Some(DiskState::UpToDate) && self.meets_all(meta) {
            self.takeover.met_s = Some(self.now_s);
        }
    }

    /// The answer to a takeover that has not succeeded within its write's time.
    pub(in crate::node) fn why_not_taken_over(&self) -> Refusal {
        match (&self.lead, self.takeover()) {
            (Lead::Failed { why, .. }, _) => {
                Refusal::new(Errno::Failed, format!("{} tried to take over and could not: {why}", self.me))
            }
            (Lead::No, Err(refusal)) => refusal,
            (Lead::No | Lead::Opening { .. } | Lead::Yes { .. }, _) => Refusal::new(
                Errno::TimedOut,
                format!(
                    "{} does not lead yet, but the takeover may still succeed; check /cluster/leader \
                     before you retry",
                    self.me
                ),
            ),
        }
    }
}
