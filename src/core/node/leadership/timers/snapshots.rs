//! The leader's clock for snapshots: schedules, expiry, transfers, and rounds that do not end.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    intent::{Change, Record, Round, SnapshotState, Txn},
    level,
    util::hex,
    values::{
        names::{BoxName, PoolName},
        size::Size,
    },
};

use super::{Context, last_passes::LastPasses, unless_empty};
use crate::{
    leader::{
        assign::Tip,
        history,
        rounds::{ROUND_MS, TIDY_EVERY_MS, next_rounds, retry_or_fail, start_late},
        schedule,
        snapshots::keep,
    },
    world::{World, snapshots::is_lost_on},
};

/// The leader looks at schedules so often.
const LOOK_EVERY_MS: u64 = 2_000;

/// What the leader remembers between two looks at snapshots. A new one begins anew.
#[derive(Debug, Default)]
pub(super) struct SnapshotLooks {
    look_ms: u64,
    tidy_ms: u64,
    /// Since when each round has been seen to go on.
    rounds: BTreeMap<Round, u64>,
    /// Since when each queued round has had no other before it.
    next: BTreeMap<Round, u64>,
    /// Snapshots, by key, that a box lacked at the last look: a report can be older than a snapshot.
    lacking: BTreeSet<(String, BoxName)>,
    /// The most that was seen in each thin pool since its growth was noted last, and when that was.
    used: BTreeMap<(PoolName, BoxName), (Size, u64)>,
    last_passes: LastPasses,
}

impl SnapshotLooks {
    /// What is due now.
    pub(super) fn look(&mut self, cx: &Context<'_>, tip: Option<&Tip>) -> Option<Txn> {
        let Some(tip) = tip else {
            *self = Self::default();
            return None;
        };
        let now_ms = cx.now_ms;
        if now_ms < self.look_ms {
            return None;
        }
        self.look_ms = now_ms + LOOK_EVERY_MS;
        let world = cx.world_at(tip);
        // One kind of change at a time: two could be about the same record.
        let mut txn = self.overdue(&world, now_ms);
        if txn.is_empty() && now_ms >= self.tidy_ms {
            self.tidy_ms = now_ms + TIDY_EVERY_MS;
            txn = self.lost(&world);
            txn.extend(txn.is_empty().then(|| schedule::yielding(&world)).flatten());
            txn.extend(self.filled(&world, cx.now_s));
        }
        if txn.is_empty() {
            let stamp = tip.intent.stamp;
            let round = format!(
                "{:08x}{:08x}",
                hex::crc(&format!("{} {}", stamp.epoch, cx.now_s)),
                stamp.revision % (1 << 32)
            );
            txn = schedule::expired(&world, cx.now_s);
            txn.extend(
                Round::parse(&round)
                    .and_then(|round| schedule::next(&world, cx.now_s, &round))
                    .unwrap_or_default(),
            );
        }
        if txn.is_empty() {
            txn = history::decide(&world);
            txn.extend(self.last_passes.end_stalled(&world, now_ms));
        }
        unless_empty(txn)
    }

    /// Rounds that do not end are given up, and those that do not start stop waiting.
    fn overdue(&mut self, world: &World<'_>, now_ms: u64) -> Txn {
        let since = |round: &Round| (round.clone(), self.next.get(round).copied().unwrap_or(now_ms));
        self.next = next_rounds(world.intent).into_iter().map(since).collect();
        let taking = || world.intent.taking().filter(|s| !s.is_queued());
        let since = |round: &Round| (round.clone(), self.rounds.get(round).copied().unwrap_or(now_ms));
        self.rounds = taking().map(|s| since(&s.round)).collect();
        let limit_ms =
            ROUND_MS + world.intent.cluster.as_ref().map_or(0, |cluster| cluster.pause_s() * 1_000);

        let late = self.rounds.iter().filter(|(_, ms)| now_ms >= *ms + limit_ms);
        late.flat_map(|(round, _)| retry_or_fail(world.intent, round, "its boxes did not complete it"))
            .chain(
                self.next.iter().flat_map(|(round, ms)| start_late(world, round, now_ms.saturating_sub(*ms))),
            )
            .collect()
    }

    /// Snapshots go on without the boxes that have lost them.
    fn lost(&mut self, world: &World<'_>) -> Txn {
        let before = std::mem::take(&mut self.lacking);
        let mut txn = Txn::new();
        for (key, snapshot) in world.intent.snapshots.iter().filter(|(_, s)| s.state == SnapshotState::Ready)
        {
            let lacking = snapshot.on.keys().filter(|on| is_lost_on(world, snapshot, on));
            self.lacking.extend(lacking.map(|on| (key.clone(), on.clone())));
            let is_lost = |on: &BoxName| {
                [&before, &self.lacking].iter().all(|set| set.contains(&(key.clone(), on.clone())))
            };
            if snapshot.on.keys().all(is_lost) {
                let why = "no box has it any longer: its disks or copies are gone, or it ran out of space";
                txn.push(keep(snapshot.in_state(SnapshotState::Failed(why.to_owned()))));
            } else if snapshot.on.keys().any(is_lost) {
                let mut less = snapshot.clone();
                less.on.retain(|on, _| !is_lost(on));
                less.following.origins.retain(|on, _| !is_lost(on));
                less.following.is_on |= world.intent.level() >= level::CURRENT;
                txn.push(keep(less));
            }
        }
        txn
    }

    /// Notes once an hour by how much each thin pool has become fuller.
    fn filled(&mut self, world: &World<'_>, now_s: u64) -> Txn {
        const EVERY_S: u64 = 3_600;
        let mut txn = Txn::new();
        for old in world.intent.pools.values() {
            let mut pool = old.clone();
            pool.filled.retain(|on, _| world.intent.members.contains_key(on));
            for on in world.alive {
                let thin = world.current(on).and_then(|report| report.vgs.known()?.get(&old.name)?.thin);
                // 0: it is not active.
                let Some(now) = thin.map(|thin| thin.used).filter(|used| used.bytes() > 0) else { continue };
                let (most, at_s) = self.used.entry((old.name.clone(), on.clone())).or_insert((now, now_s));
                if now > *most && now_s.abs_diff(*at_s) >= EVERY_S {
                    pool.filled.entry(on.clone()).or_default().add(now_s, Size(now.bytes() - most.bytes()));
                    (*most, *at_s) = (now, now_s);
                }
            }
            txn.extend((&pool != old).then_some(Change::Put(Record::Pool(pool))));
        }
        txn
    }
}
