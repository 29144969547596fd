//! What began so short a time ago that `health` has patience with it. Nothing is decided by this.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::{
    model::{
        intent::{Change, Intent, Record},
        names::VolumeId,
    },
    world::{World, links::is_whole},
};

/// By then a daemon has dialled all others, and was told if it is no member any more.
const EARLY_MS: u64 = 20_000;
/// By then a new copy has its LV and its links, also on a slow box.
const JOINS_MS: u64 = 60_000;

#[derive(Debug)]
pub(super) struct Recent {
    started_ms: u64,
    /// When copies were added, by resource and node id.
    added_ms: BTreeMap<(VolumeId, u8), u64>,
}

impl Recent {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { started_ms: now_ms, added_ms: BTreeMap::new() }
    }

    /// `txn` will be applied to `intent`.
    pub(super) fn note(&mut self, intent: &Intent, txn: &[Change], now_ms: u64) {
        for change in txn {
            let Change::Put(Record::Assignment(new)) = change else { continue };
            let Some(old) = intent.assignments.get(&new.id).filter(|old| old.born) else { continue };
            let added = new
                .legs
                .iter()
                .filter(|(on, leg)| leg.pool.is_some() && !old.replicas().any(|had| had == *on));
            self.added_ms.extend(added.map(|(_, leg)| ((new.id.clone(), leg.node_id), now_ms)));
        }
    }

    /// A copy has joined when its resource was seen whole, or its time is over.
    pub(super) fn forget(&mut self, world: &World<'_>, now_ms: u64) {
        let is_open = |id: &VolumeId| {
            let a = world.intent.assignments.get(id)?;
            Some(!is_whole(world, a, a.replicas().find_map(|on| world.drbd(on))?))
        };
        self.added_ms.retain(|(id, _), at_ms| now_ms < *at_ms + JOINS_MS && is_open(id) == Some(true));
    }

    pub(super) fn joining(&self) -> BTreeSet<(VolumeId, u8)> {
        self.added_ms.keys().cloned().collect()
    }

    pub(super) fn has_just_started(&self, now_ms: u64) -> bool {
        now_ms < self.started_ms + EARLY_MS
    }
}
