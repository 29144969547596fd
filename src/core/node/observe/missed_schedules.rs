//! Which volumes miss their snapshot schedule. Each box judges by the snapshots that exist, so no cause escapes it,
//! not even the lack of a leader.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::core::{
    leader::schedule::{due, obstacle},
    model::values::names::VolumeId,
    world::World,
};

const LOOK_EVERY_MS: u64 = 10_000;
/// A snapshot may be so late, or one span if that is shorter: a short resync is no missed schedule.
const GRACE_S: u64 = 600;
/// Allows for the time that a snapshot takes, where this box's clock differs from the leader's.
const SLACK_S: u64 = 60;

#[derive(Debug, Default)]
pub(in crate::core::node) struct Missed {
    look_ms: u64,
    /// Since when a snapshot has been due, by the volume and the time of its newest.
    due_ms: BTreeMap<(VolumeId, Option<u64>), u64>,
    /// The result, by each volume's first id.
    pub(in crate::core::node) volumes: Arc<BTreeSet<VolumeId>>,
}

impl Missed {
    pub(in crate::core::node) fn look(&mut self, world: &World<'_>, now_ms: u64, now_s: u64) {
        if now_ms < self.look_ms {
            return;
        }
        self.look_ms = now_ms + LOOK_EVERY_MS;
        let (before, mut volumes) = (std::mem::take(&mut self.due_ms), BTreeSet::new());
        for (volume, schedule, newest_s) in due(world, now_s) {
            let key = (volume.first_id().clone(), newest_s);
            let since_ms = before.get(&key).copied().unwrap_or(now_ms);
            self.due_ms.insert(key, since_ms);
            let late_s = (now_ms - since_ms) / 1_000;
            // Without an obstacle it waits behind the other volumes of its pool, and has the whole span for that.
            if late_s >= schedule.every_s.saturating_add(SLACK_S)
                || late_s >= schedule.every_s.min(GRACE_S) && obstacle(world, volume).is_some()
            {
                volumes.insert(volume.first_id().clone());
            }
        }
        self.volumes = volumes.into();
    }
}
