//! The leader's clock for the last pass of a preload, during which the volume has one copy.

use std::collections::BTreeMap;

use holdfast_model::{
    intent::{
        Assignment, Change, Record, Txn,
        transfer::{Preload, Stage},
    },
    report::transfer::Progress,
    values::names::VolumeId,
};

use crate::world::World;

/// Enough for a reboot, or to list the changes of a large pool.
const STALL_MS: u64 = 15 * 60_000;

/// What each target has last reported, and since when.
#[derive(Debug, Default)]
pub(super) struct LastPasses(BTreeMap<VolumeId, (Option<Progress>, u64)>);

impl LastPasses {
    /// A full resync replaces a last pass that does not get on although its target is reachable.
    ///
    /// Prevents: the old box loses its link to the new one, or dies while healing is off. The volume keeps one copy for good.
    pub(super) fn end_stalled(&mut self, world: &World<'_>, now_ms: u64) -> Txn {
        let (before, mut txn) = (std::mem::take(&mut self.0), Txn::new());
        for (a, it) in world.intent.assignments.values().filter_map(|a| Some((a, a.preload.as_deref()?))) {
            let is_running = it.stage == Stage::LastPass && world.alive.contains(&it.to);
            let Some(volume) = world.intent.volume_of(a).filter(|_| is_running) else { continue };
            let now = world.progress(&it.to, volume.first_id()).cloned();
            let since_ms =
                before.get(&a.id).filter(|(then, _)| *then == now).map_or(now_ms, |(_, since_ms)| *since_ms);

            self.0.insert(a.id.clone(), (now, since_ms));
            if now_ms >= since_ms + STALL_MS {
                let preload = Some(Box::new(Preload { stage: Stage::Ended, ..it.clone() }));
                txn.push(Change::Put(Record::Assignment(Assignment { preload, ..a.clone() })));
            }
        }
        txn
    }
}
