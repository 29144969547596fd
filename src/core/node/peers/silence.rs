//! Members that are not heard: since when, and when they are given up.

use std::collections::BTreeMap;

use holdfast_model::{
    intent::{Change, Duty, Intent, Member, Record, Txn},
    values::names::BoxName,
};

use crate::node::{Lead, Node};

/// A box that is to be emptied and goes away is given up after that.
const DRAIN_AWAY_S: u64 = 30;
/// So long before a box is given up the other copies ask for votes (8.4): then all have them, and are healed
/// in their order.
const VOTES_MS: u64 = 3_000;

impl Node {
    /// Members that have been away for long are given up, and are back when they are heard. Their levels are recorded
    /// for the time when they are not.
    pub(in crate::node) fn check_silent(&mut self) {
        let (alive, now) = (&self.alive, (self.now_ms, self.now_s));
        let members = &self.intent.members;
        self.leadership.silent.retain(|name, _| !alive.contains(name) && members.contains_key(name));
        for member in members.values().filter(|member| !alive.contains(&member.name)) {
            let since = self.leadership.silent.entry(member.name.clone()).or_insert(now);
            // An announced absence does not count.
            *since = if member.duty == Duty::Away { now } else { *since };
        }
        let Lead::Yes { tip, durable: true, heir: None, .. } = &self.lead else { return };
        let is_over = |member: &Member| {
            let after_s = given_up_after_s(&tip.intent, member)?;
            let (since_ms, _) = self.leadership.silent.get(&member.name)?;
            let due_ms = since_ms.saturating_add(after_s.saturating_mul(1_000));
            (member.given_up || self.now_ms >= due_ms).then_some(())
        };
        let update = |member: &Member| {
            let given_up = is_over(member).is_some();
            let level = self.world().current(&member.name).map(|report| report.level).or(member.level);
            ((given_up, level) != (member.given_up, member.level))
                .then(|| Change::Put(Record::Member(Member { given_up, level, ..member.clone() })))
        };
        let txn: Txn = tip.intent.members.values().filter_map(update).collect();
        if !txn.is_empty() {
            self.commit(txn, Vec::new());
        }
    }

    /// That box is given up, or will be in a moment.
    pub(in crate::node) fn is_about_given_up(&self, name: &BoxName) -> bool {
        let due_ms = || {
            let (since_ms, _) = self.leadership.silent.get(name)?;
            let after_s = given_up_after_s(&self.intent, self.intent.members.get(name)?)?;
            Some(since_ms.saturating_add(after_s.saturating_mul(1_000)))
        };
        self.world().is_given_up(name) || due_ms().is_some_and(|due_ms| self.now_ms + VOTES_MS >= due_ms)
    }

    /// For who looks at it: when that will be, as this box counts.
    pub(in crate::node) fn gives_up_s(&self) -> BTreeMap<BoxName, u64> {
        let due = self.leadership.silent.iter().filter_map(|(name, (_, since_s))| {
            let after_s = given_up_after_s(&self.intent, self.intent.members.get(name)?)?;
            Some((name.clone(), since_s.saturating_add(after_s)))
        });
        due.collect()
    }
}

/// For how long a member is waited for that is not heard; None: it is not given up.
fn given_up_after_s(intent: &Intent, member: &Member) -> Option<u64> {
    match member.duty {
        Duty::Active => intent.cluster.as_ref()?.heal_after_s,
        Duty::Drain => Some(DRAIN_AWAY_S),
        Duty::Away => None,
    }
}
