//! What began so short a time ago that `health` has patience with it. Nothing is decided by this.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use holdfast_model::{
    intent::{Change, Intent, Record},
    util::shared::Shared,
    values::names::VolumeId,
};

use crate::world::{World, links::is_whole, replica::Replica};

/// By then a daemon has dialled all others, and was told if it is no member any more.
const EARLY_MS: u64 = 20_000;
/// By then a new copy has its LV and its links, also on a slow box.
const JOINS_MS: u64 = 60_000;
/// By then the leader has added the next copy, if it can.
const NEXT_MS: u64 = 2_000;
/// By then an initial sync has ended, also that of 10 TiB over 1 Gbit/s.
const INITIAL_SYNC_MS: u64 = 48 * 3_600_000;
/// New volumes are examined so often: in a burst there are many, and many events.
const NEW_EVERY_MS: u64 = 250;

#[derive(Debug)]
pub(in crate::node) struct Recent {
    started_ms: u64,
    /// See [`View::new`](crate::world::view::View).
    pub(in crate::node) new: Shared<VolumeId, u64>,
    /// When those are examined next.
    new_due_ms: u64,
    /// Until when resources that got other legs, another name or another number of Primaries may still be making their links.
    pub(in crate::node) linking: Shared<VolumeId, u64>,
    /// The same, the earliest first.
    linked: VecDeque<(u64, VolumeId)>,
    /// Until when copies that were added count as joining, by resource and node id.
    until_ms: BTreeMap<(VolumeId, u8), u64>,
}

impl Recent {
    pub(in crate::node) fn new(now_ms: u64) -> Self {
        Self {
            started_ms: now_ms,
            new: Shared::new(),
            new_due_ms: 0,
            linking: Shared::new(),
            linked: VecDeque::new(),
            until_ms: BTreeMap::new(),
        }
    }

    /// `txn` will be applied to `intent`.
    pub(in crate::node) fn note(&mut self, intent: &Intent, txn: &[Change], now_ms: u64) {
        for change in txn {
            let Change::Put(Record::Assignment(new)) = change else { continue };
            let old = intent.assignments.get(&new.id);
            if old.is_none_or(|old| {
                (&old.legs, &old.called, old.two_primaries) != (&new.legs, &new.called, new.two_primaries)
            }) {
                self.linking.insert(new.id.clone(), now_ms + JOINS_MS);
                self.linked.push_back((now_ms + JOINS_MS, new.id.clone()));
            }
            let is_rollback = || intent.volumes.get(new.name()).is_some_and(|volume| volume.id != new.id);
            if old.is_none() && !new.born && !is_rollback() {
                self.new.insert(new.id.clone(), now_ms);
            }
            let Some(old) = old.filter(|old| old.born) else { continue };
            let added = new
                .legs
                .iter()
                .filter(|(on, leg)| leg.pool.is_some() && !old.replicas().any(|had| had == *on));
            self.until_ms.extend(added.map(|(_, leg)| ((new.id.clone(), leg.node_id), now_ms + JOINS_MS)));
        }
    }

    /// A copy has joined when its resource was seen whole and no other is to follow, or its time is over.
    pub(in crate::node) fn forget(&mut self, world: &World<'_>, now_ms: u64) {
        self.forget_new(world, now_ms);
        let over = self.linked.partition_point(|(until_ms, _)| *until_ms <= now_ms);
        for (until_ms, id) in self.linked.drain(..over) {
            if self.linking.get(&id) == Some(&until_ms) {
                self.linking.remove(&id);
            }
        }
        self.until_ms.retain(|(id, _), until_ms| {
            let Some(a) = world.intent.assignments.get(id) else { return false };
            let Some(drbd) = a.replicas().find_map(|on| world.drbd(on)) else { return false };
            if is_whole(world, a, drbd) {
                let asked = world.intent.volume_of(a).map_or(0, |volume| world.intent.replicas_of(volume));
                let next_ms = if a.replicas().count() < asked.into() { NEXT_MS } else { 0 };
                *until_ms = (now_ms + next_ms).min(*until_ms);
            }
            now_ms < *until_ms
        });
    }

    /// A volume is new until all its copies are UpToDate. Platforms create one copy and then ask for more, so a volume with
    /// one stays new for a moment.
    fn forget_new(&mut self, world: &World<'_>, now_ms: u64) {
        if now_ms < self.new_due_ms {
            return;
        }
        self.new_due_ms = now_ms + NEW_EVERY_MS;
        for (id, since_ms) in &self.new.clone() {
            let a = world.intent.assignments.get(id).filter(|_| now_ms < since_ms + INITIAL_SYNC_MS);
            let is_new = a.is_some_and(|a| {
                let asked = world.intent.volume_of(a).map_or(0, |volume| world.intent.replicas_of(volume));
                Replica::copies(world, a).filter(Replica::can_be_used).count() < asked.into()
                    || asked == 1 && now_ms < since_ms + JOINS_MS
            });
            if !is_new {
                self.new.remove(id);
            }
        }
    }

    pub(in crate::node) fn joining(&self) -> BTreeSet<(VolumeId, u8)> {
        self.until_ms.keys().cloned().collect()
    }

    pub(in crate::node) fn has_just_started(&self, now_ms: u64) -> bool {
        now_ms < self.started_ms + EARLY_MS
    }
}
