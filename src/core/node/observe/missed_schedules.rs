//! Which volumes miss their snapshot or backup schedule. Each box judges by the results, so no cause escapes it, not
//! even the lack of a leader or a stopped timer.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use holdfast_model::values::names::VolumeId;

use crate::{
    leader::schedule::{due, obstacle},
    world::World,
};

const LOOK_EVERY_MS: u64 = 10_000;
/// A snapshot may be so late, or one span if that is shorter: a short resync is no missed schedule.
const GRACE_S: u64 = 600;
/// Allows for the time that a snapshot takes, where this box's clock differs from the leader's.
const SLACK_S: u64 = 60;
/// A volume may be without any backup for so long.
const FIRST_BACKUP_MS: u64 = 3_600_000;

#[derive(Debug, Default)]
pub(in crate::node) struct Missed {
    look_ms: u64,
    /// Since when a snapshot has been due, by the volume and the time of its newest.
    due_ms: BTreeMap<(VolumeId, Option<u64>), u64>,
    /// The result, by each volume's first id.
    pub(in crate::node) volumes: Arc<BTreeSet<VolumeId>>,
    /// Since when a destination has had no backup, by its checksum.
    empty_ms: BTreeMap<u32, u64>,
    /// The result for backups.
    pub(in crate::node) backups: Arc<BTreeSet<(VolumeId, &'static str)>>,
}

impl Missed {
    pub(in crate::node) fn look(&mut self, world: &World<'_>, now_ms: u64, now_s: u64) {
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
        self.look_at_backups(world, now_ms, now_s);
    }

    fn look_at_backups(&mut self, world: &World<'_>, now_ms: u64, now_s: u64) {
        let (before, mut stale) = (std::mem::take(&mut self.empty_ms), BTreeSet::new());
        let any = world.intent.groups.values().any(|group| group.backup.is_some());
        for volume in world.intent.volumes.values().take_while(|_| any) {
            let Some(plan) = world.intent.backup_of(volume) else { continue };
            let id = volume.first_id();
            for (kind, it) in volume.backup.clone().unwrap_or_default().destinations(id.as_str(), plan) {
                let is_stale = match it.at_s {
                    Some(at_s) => now_s.abs_diff(at_s) > plan.stale_after_s(),
                    None => {
                        let since_ms = before.get(&it.of).copied().unwrap_or(now_ms);
                        self.empty_ms.insert(it.of, since_ms);
                        now_ms - since_ms > FIRST_BACKUP_MS
                    }
                };
                stale.extend(is_stale.then(|| (id.clone(), kind)));
            }
        }
        self.backups = stale.into();
    }
}
