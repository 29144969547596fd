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

use super::{Context, Effect, Lead, Leadership};
use crate::leader::replicas;
use eligibility::{Candidate, Means};

impl Leadership {
    /// Whether the box `name` may take over, asked on this box.
    pub(in crate::node) fn may_take_over(&self, cx: &Context<'_>, name: &BoxName) -> Result<(), Refusal> {
        let me = cx.me;
        if name != me {
            let text = format!(
                "this is {me}, not {name}: run `holdfast takeover` on the box that should become leader; \
                 running it here makes {me} the leader"
            );
            return Err(Refusal::new(Errno::Invalid, text));
        }
        self.takeover(cx).map(drop)
    }

    /// What a takeover by this box would mean now, as lines for the operator, or why it is refused.
    pub(in crate::node) fn takeover(&self, cx: &Context<'_>) -> Result<Vec<String>, Refusal> {
        let (Some(cluster), Some(meta)) = (&cx.intent.cluster, cx.intent.meta()) else {
            let text = format!("{} knows no cluster yet, so it cannot take over", cx.me);
            return Err(Refusal::new(Errno::NotPermitted, text));
        };

        let candidate = Candidate::new(cx, meta);
        let means = candidate.decide().map_err(|obstacle| candidate.refusal(obstacle))?;
        Ok(candidate.consequences(cluster, &means, self.met_s))
    }

    /// After the loss of a majority or of all good copies, reduces the store to this box's copy, in this box's intent only.
    pub(in crate::node) fn continue_alone(&mut self, cx: &Context<'_>) {
        let is_idle = matches!(self.lead, Lead::No | Lead::Failed { .. });
        let is_due = is_idle && cx.is_ordered && self.before_order.is_none();
        let is_lost = |meta: &&Assignment| cx.has_lost_majority(meta) || cx.has_lost_copies(meta);
        let Some(meta) = cx.intent.meta().filter(|_| is_due).filter(is_lost) else { return };
        let Some(means) = cx.means(meta) else { return };

        let (mut alone, mut txn) = match &means {
            Means::Copy | Means::OldCopy => replicas::lead_alone(cx.intent, meta, cx.me),
            Means::NewCopy(pool) => {
                replicas::recreate_alone(cx.intent, meta, cx.me, pool, cx.new_life(meta, pool))
            }
        };
        if matches!(means, Means::OldCopy) {
            let what = Checking::Only(cx.me.clone());
            alone.check = Some(Check::new(what, 0, cx.now_s));
        }
        txn.push(Change::Put(Record::Assignment(alone)));

        self.before_order = Some(Arc::clone(cx.intent));
        self.founding = !matches!(means, Means::Copy);
        self.effects.push(Effect::Apply(txn));
    }

    /// Abandons the takeover, because another box leads or has a newer state.
    pub(in crate::node) fn end_order(&mut self) {
        if let Some(before) = self.before_order.take() {
            self.founding = false;
            self.effects.push(Effect::Replace(Arc::unwrap_or_clone(before)));
        }
    }

    /// The committed intent: `current` without the changes of a pending takeover.
    pub(in crate::node) fn known_intent<'a>(&'a self, current: &'a Intent) -> &'a Intent {
        self.before_order.as_deref().unwrap_or(current)
    }

    /// The cluster is being founded here.
    pub(in crate::node) fn founds_cluster(&self) -> bool {
        self.founding && self.before_order.is_none()
    }

    /// A takeover makes the store anew.
    pub(in crate::node) fn begins_anew(&self) -> bool {
        self.founding && self.before_order.is_some()
    }

    /// The first commit counts. True: the store was made anew for it.
    pub(in crate::node) fn end_founding(&mut self) -> bool {
        std::mem::take(&mut self.founding)
    }

    /// Remembers when this box's copy was last in sync with all others.
    pub(in crate::node) fn note_meeting(&mut self, cx: &Context<'_>) {
        let Some(meta) = cx.intent.meta() else { return };
        if cx.meta_disk(meta) == Some(DiskState::UpToDate) && cx.meets_all(meta) {
            self.met_s = Some(cx.now_s);
        }
    }

    /// The answer to a takeover that has not succeeded within its write's time.
    pub(in crate::node) fn why_not_taken_over(&self, cx: &Context<'_>) -> Refusal {
        match (&self.lead, self.takeover(cx)) {
            (Lead::Failed { why, .. }, _) => {
                Refusal::new(Errno::Failed, format!("{} tried to take over and could not: {why}", cx.me))
            }
            (Lead::No, Err(refusal)) => refusal,
            (Lead::No | Lead::Opening { .. } | Lead::Yes { .. }, _) => Refusal::new(
                Errno::TimedOut,
                format!(
                    "{} does not lead yet, but the takeover may still succeed; check /cluster/leader \
                     before you retry",
                    cx.me
                ),
            ),
        }
    }
}

impl<'a> Context<'a> {
    /// DRBD 8.4 without an election: a pending takeover replaces the votes for this box's copy of the store. The kernel asks
    /// when it is frozen, and before it promotes. The result is the store's id, while that is so.
    pub(in crate::node) fn goes_on_by_order(&self) -> Option<&'a VolumeId> {
        let meta = self.intent.meta().filter(|meta| self.is_ordered && !self.elects(meta))?;
        self.means(meta).map(|_| &meta.id)
    }

    /// The copy with which this box would lead. None: a takeover is refused.
    fn means(&self, meta: &Assignment) -> Option<Means> {
        self.intent.cluster.as_ref().and_then(|_| Candidate::new(self, meta).decide().ok())
    }

    /// The life of a new copy of the store: the time in seconds since 1970, because another leader may assign this box a copy
    /// at the same moment. An LV that an earlier takeover has left is used again, since it has the name.
    fn new_life(&self, meta: &Assignment, pool: &PoolName) -> u32 {
        let vg = self.mine.vgs.known().and_then(|vgs| vgs.get(pool));
        let left = vg.and_then(|vg| vg.lvs.of(&meta.id).find(|lv| lv.life > meta.lives.saturating_add(1)));
        left.map_or(u32::try_from(self.now_s).unwrap_or(u32::MAX / 2), |lv| lv.life)
    }
}
