//! Snapshots over time: how far this box is with those that are being taken, and the leader's clock for them.

use holdfast_model::{
    drbd::Resource,
    intent::{Change, Record, Round, SnapshotState, Txn},
    report::hold::{Hold, Written, WrittenResources},
    step::{SnapStep, Step, StepError},
    util::hex,
    values::{names::BoxName, size::Size},
};

use super::{Lead, Node, state::SnapshotLooks};
use crate::{
    leader::{
        rounds::{next_rounds, retry_or_fail, start_late},
        schedule,
        snapshots::keep,
    },
    world::{World, snapshots::is_lost_on},
};

/// The leader looks at schedules so often.
const LOOK_EVERY_MS: u64 = 2_000;
/// And so often at what needs a new look at LVM to have changed.
pub const TIDY_EVERY_MS: u64 = 60_000;
/// A round may take so long beside its pause: dirty pages are written before it.
pub const ROUND_MS: u64 = 120_000;

impl Node {
    /// What a job has made of this box's part in a round. The others wait for it, so they are told at once.
    pub(super) fn note_hold(&mut self, steps: &[Step], result: &Result<(), (Step, StepError)>) {
        let [Step::Snap(step)] = steps else { return };
        let (round, hold) = match step {
            SnapStep::Prepare { round, .. } => (round, Hold::Prepared),
            SnapStep::Hold { round, .. } => {
                (round, Hold::Holds(hex::crc(&format!("{} {}", self.mine().since_s, self.now_ms))))
            }
            SnapStep::Take { round, holds, .. } => match self.mine().holds.get(round) {
                Some(Hold::Holds(own)) => (round, Hold::Taken(*own, *holds)),
                Some(_) | None => return,
            },
            SnapStep::LetGo { round, all_taken } => match self.mine().holds.get(round) {
                Some(Hold::Taken(..)) if self.mine().written.contains_key(round) => {
                    (round, Hold::Failed(Written::NEEDS_UPGRADE.to_owned()))
                }
                Some(Hold::Taken(_, holds)) if *all_taken => (round, Hold::Done(*holds)),
                // Another box, or the leader, says why.
                Some(_) | None => (round, Hold::Failed(String::new())),
            },
            SnapStep::FitThin(_) | SnapStep::RemoveThin(_) | SnapStep::Activate(_) | SnapStep::Remove(_) => {
                return;
            }
        };
        let hold = result.as_ref().map_or_else(|(_, error)| Hold::Failed(error.text.clone()), |()| hold);
        let mine = self.change_mine();
        mine.holds.insert(round.clone(), hold);
        mine.end_trouble(|lane| lane.ends_with(round.as_str()));
        self.work.planned.snapshots_changed();
        self.send_report();
    }

    /// Writes are reported only where they matter, so that a round of a single LV succeeds under an older leader too.
    pub(super) fn note_written(&mut self, round: Round, resources: WrittenResources) {
        let snapshots = self.intent.taking().filter(|s| s.round == round);
        let lvs: usize = snapshots.map(|s| s.on.len() * s.resource.devices.len()).sum();
        if let Some(&Hold::Taken(_, holds)) = self.mine().holds.get(&round).filter(|_| lvs != 1) {
            self.change_mine().written.insert(round, Written { holds, resources });
        }
    }

    /// That this box holds I/O for a moment is nothing to be told or planned for.
    pub(super) fn overlook_hold(&self, resource: &mut Resource) {
        let is_held = |id| self.intent.assignments.get(id).is_some_and(|a| a.resource == resource.name);
        if resource.suspended == "user" && self.intent.taking().any(|s| is_held(&s.resource.id)) {
            "no".clone_into(&mut resource.suspended);
        }
    }

    /// Forgets the rounds that are over, and as leader does what is due.
    pub(super) fn check_snapshots(&mut self) {
        let world = World { intent: &self.intent, reports: &self.reports, alive: &self.alive };
        self.timers.missed.look(&world, self.now_ms, self.now_s);
        let goes_on = |round: &Round| self.intent.taking().any(|s| &s.round == round);
        let over = self.mine().holds.iter().find(|(round, hold)| !hold.is_on() && !goes_on(round));
        if let Some(round) = over.map(|(round, _)| round.clone()) {
            self.change_mine().holds.remove(&round);
            self.change_mine().written.remove(&round);
            self.work.planned.snapshots_changed();
        }
        let Lead::Yes { tip, durable: true, heir: None, .. } = &self.lead else {
            self.timers.snapshots = SnapshotLooks::default();
            return;
        };
        let (looks, now_ms) = (&mut self.timers.snapshots, self.now_ms);
        if now_ms < looks.look_ms {
            return;
        }
        looks.look_ms = now_ms + LOOK_EVERY_MS;
        let world = World { intent: &tip.intent, reports: &self.reports, alive: &self.alive };
        // One kind of change at a time: two could be about the same record.
        let mut txn = looks.overdue(&world, now_ms);
        if txn.is_empty() && now_ms >= looks.tidy_ms {
            looks.tidy_ms = now_ms + TIDY_EVERY_MS;
            txn = looks.lost(&world);
            txn.extend(txn.is_empty().then(|| schedule::yielding(&world)).flatten());
            txn.extend(looks.filled(&world, self.now_s));
        }
        if txn.is_empty() {
            let stamp = tip.intent.stamp;
            let round = format!(
                "{:08x}{:08x}",
                hex::crc(&format!("{} {}", stamp.epoch, self.now_s)),
                stamp.revision % (1 << 32)
            );
            txn = schedule::expired(&world, self.now_s);
            txn.extend(
                Round::parse(&round)
                    .and_then(|round| schedule::next(&world, self.now_s, &round))
                    .unwrap_or_default(),
            );
        }
        if !txn.is_empty() {
            self.commit(txn, Vec::new());
        }
    }
}

impl SnapshotLooks {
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
