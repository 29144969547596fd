//! Which requests have to wait until freed space is zeroed.

use super::World;
use crate::core::model::{
    intent::Snapshot,
    report::Report,
    storage::lv::snapshot_room,
    values::{
        names::{BoxName, PoolName},
        size::Size,
    },
};

impl<'a> World<'a> {
    /// Whether a wipe keeps the box from allocating `needed` now.
    pub fn lacks_wiped(
        &self,
        on: &BoxName,
        report: &'a Report,
        pool: &PoolName,
        needed: impl FnOnce() -> Size,
    ) -> bool {
        let vg = report.vgs.known().and_then(|vgs| vgs.get(pool));
        let Some(vg) = vg.filter(|vg| vg.unwiped.is_pending()) else { return false };
        if self.intent.is_thin(pool) {
            // A thin pool zeroes each chunk on first use, so it can grow onto dirty devices.
            return !vg.unwiped.lvs.is_empty();
        }
        let (mut ready, avoided) = (vg.unwiped.ready(&vg.pvs), self.avoided(on, report, pool));
        ready.retain(|device, _| !avoided.contains(device.as_str()));
        ready.into_values().fold(Size(0), Size::plus) < needed()
    }

    /// Whether new and growing copies wait. They wait together, since their steps run in parallel and would
    /// compete for the same extents.
    pub fn copies_await_wipe(&self, on: &BoxName, report: &'a Report, pool: &PoolName) -> bool {
        self.lacks_wiped(on, report, pool, || Size(self.promised(on, report, pool)))
    }

    /// The box and pool in which a snapshot that is not taken yet waits for a wipe.
    pub fn snapshot_awaits_wipe<'s>(&self, snapshot: &'s Snapshot) -> Option<(&'s BoxName, &'s PoolName)> {
        snapshot.on.iter().find(|(on, pool)| {
            self.current(on).is_some_and(|report| {
                let vg = report.vgs.known().and_then(|vgs| vgs.get(*pool));
                let origins = vg.into_iter().flat_map(|vg| vg.lvs.of(&snapshot.resource.id));
                let promised = || Size(self.promised(on, report, pool));
                self.lacks_wiped(on, report, pool, || {
                    origins.map(|lv| snapshot_room(lv.size)).fold(promised(), Size::plus)
                })
            })
        })
    }

    /// Whether any request waits for the wipe of this box's pool.
    pub fn is_wipe_urgent(&self, on: &BoxName, report: &'a Report, pool: &PoolName) -> bool {
        let waits = |it: &Snapshot| it.is_queued() && self.snapshot_awaits_wipe(it) == Some((on, pool));
        self.copies_await_wipe(on, report, pool) || self.intent.taking().any(waits)
    }
}
