//! Members that are not heard: since when, and when they are evicted.

use std::collections::BTreeMap;

use holdfast_model::{
    intent::{Change, Duty, Intent, Member, Record, Txn},
    values::names::BoxName,
};

use crate::world::World;

/// A box that is to be emptied and goes away is evicted after that.
const DRAIN_AWAY_S: u64 = 30;
/// So long before a box is evicted the other copies ask for votes (8.4): then all have them, and are healed
/// in their order.
const VOTES_MS: u64 = 3_000;

/// Every box counts, so that a new leader need not begin anew.
#[derive(Debug, Default)]
pub(in crate::node) struct Silence {
    /// Since when members are not heard: on the clock of `now_ms`, and in seconds since 1970.
    since: BTreeMap<BoxName, (u64, u64)>,
}

impl Silence {
    /// Starts and ends the count of each member.
    pub(in crate::node) fn look(&mut self, world: &World<'_>, now_ms: u64, now_s: u64) {
        let (alive, members, now) = (world.alive, &world.intent.members, (now_ms, now_s));
        self.since.retain(|name, _| !alive.contains(name) && members.contains_key(name));
        for member in members.values().filter(|member| !alive.contains(&member.name)) {
            let since = self.since.entry(member.name.clone()).or_insert(now);
            // An announced absence does not count.
            *since = if member.duty == Duty::Away { now } else { *since };
        }
    }

    pub(in crate::node) fn is_empty(&self) -> bool {
        self.since.is_empty()
    }

    pub(in crate::node) fn since_ms(&self, name: &BoxName) -> Option<u64> {
        self.since.get(name).map(|(since_ms, _)| *since_ms)
    }

    /// For the leader: members that have been away for long are evicted, and are back when they are heard. Their
    /// levels are recorded for the time when they are not.
    pub(in crate::node) fn updates(&self, world: &World<'_>, now_ms: u64) -> Txn {
        let update = |member: &Member| {
            let evicted =
                self.due_ms(world.intent, member).is_some_and(|due_ms| member.evicted || now_ms >= due_ms);
            let level = world.current(&member.name).map(|report| report.level).or(member.level);
            ((evicted, level) != (member.evicted, member.level))
                .then(|| Change::Put(Record::Member(Member { evicted, level, ..member.clone() })))
        };
        world.intent.members.values().filter_map(update).collect()
    }

    /// That box is evicted, or will be in a moment.
    pub(in crate::node) fn is_about_to_be_evicted(
        &self,
        world: &World<'_>,
        name: &BoxName,
        now_ms: u64,
    ) -> bool {
        let due_ms = || self.due_ms(world.intent, world.intent.members.get(name)?);
        world.is_evicted(name) || due_ms().is_some_and(|due_ms| now_ms + VOTES_MS >= due_ms)
    }

    fn due_ms(&self, intent: &Intent, member: &Member) -> Option<u64> {
        let after_s = evicted_after_s(intent, member)?;
        Some(self.since_ms(&member.name)?.saturating_add(after_s.saturating_mul(1_000)))
    }

    /// For who looks at it: when that will be, as this box counts.
    pub(in crate::node) fn evicts_s(&self, intent: &Intent) -> BTreeMap<BoxName, u64> {
        let due = self.since.iter().filter_map(|(name, (_, since_s))| {
            let after_s = evicted_after_s(intent, intent.members.get(name)?)?;
            Some((name.clone(), since_s.saturating_add(after_s)))
        });
        due.collect()
    }
}

/// For how long a member is waited for that is not heard; None: it is not evicted.
fn evicted_after_s(intent: &Intent, member: &Member) -> Option<u64> {
    match member.duty {
        Duty::Active => intent.cluster.as_ref()?.heal_after_s,
        Duty::Drain => Some(DRAIN_AWAY_S),
        Duty::Away => None,
    }
}
