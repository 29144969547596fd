//! Which requests have to wait until space is zeroed.

use holdfast_model::{
    intent::{Assignment, Snapshot},
    level,
    report::{Report, Vg},
    storage::{lv::snapshot_room, wipe::Wipe},
    values::{
        names::{BoxName, PoolName, VolumeId},
        size::Size,
    },
};

use super::{World, replica::Replica};

fn sum_up_to(needs: &[(&VolumeId, u64)], limit: u64) -> Size {
    needs.iter().filter(|(_, bytes)| *bytes <= limit).map(|(_, bytes)| Size(*bytes)).fold(Size(0), Size::plus)
}

impl<'a> World<'a> {
    /// Whether extents of this group may hold deleted data, and so are zeroed when a volume gets them. The owner of a shared
    /// group can free some at any time.
    fn zeroes_new_space(&self, pool: &PoolName, vg: &Vg) -> bool {
        let is_wanted =
            self.intent.pools.get(pool).is_some_and(|it| it.wipe != Wipe::None && !it.kind.is_thin());
        is_wanted && !vg.zpool && (vg.unwiped.unknown || vg.shared.is_some())
    }

    /// Whether a fresh LV of this volume is zeroed first. A snapshot or a resync fills those of a clone or a later copy.
    pub fn clears_first(&self, a: &Assignment, pool: &PoolName, vg: &Vg) -> bool {
        !a.born && a.from.is_none() && !a.is_meta() && self.zeroes_new_space(pool, vg)
    }

    /// Whether the space that a growth adds is zeroed first, so that the copies are equal, or no deleted data shows.
    pub fn zeroes_growth(&self, a: &Assignment) -> bool {
        let may_expose = |copy: Replica<'_>| {
            copy.leg.pool.as_ref().zip(copy.vg()).is_some_and(|(pool, vg)| self.zeroes_new_space(pool, vg))
        };
        a.replicas().count() > 1
            || self.intent.level() >= level::CURRENT && Replica::copies(self, a).any(may_expose)
    }

    /// Whether a wipe keeps the box from allocating `needed` now.
    pub fn lacks_wiped(
        &self,
        on: &BoxName,
        report: &'a Report,
        pool: &PoolName,
        needed: impl FnOnce() -> Size,
    ) -> bool {
        let vg = report.vgs.known().and_then(|vgs| vgs.get(pool));
        // The pool has just become thick, and its thin pool is about to be freed.
        if !self.intent.is_thin(pool) && vg.is_some_and(Vg::has_empty_thin) {
            return true;
        }
        let Some(vg) = vg.filter(|vg| vg.unwiped.is_pending()) else { return false };
        if self.intent.is_thin(pool) {
            // A thin pool zeroes each chunk on first use, so it can grow onto dirty devices.
            return !vg.unwiped.lvs.is_empty();
        }
        let (mut ready, avoided) = (vg.unwiped.ready(&vg.pvs), self.avoided(on, report, pool));
        ready.retain(|device, _| !avoided.contains(device.as_str()));
        ready.into_values().fold(Size(0), Size::plus) < needed()
    }

    /// Whether this resource's new or growing copy waits. Steps run in parallel, so there must also be space for all
    /// copies that need no more. A large request therefore never delays a small one.
    pub fn copy_awaits_wipe(&self, on: &BoxName, report: &'a Report, pool: &PoolName, id: &VolumeId) -> bool {
        self.lacks_wiped(on, report, pool, || {
            let needs = self.needs(on, report, pool);
            sum_up_to(&needs, needs.iter().find(|(of, _)| *of == id).map_or(0, |(_, bytes)| *bytes))
        })
    }

    /// The box and pool in which a snapshot that is not taken yet waits for a wipe.
    pub fn snapshot_awaits_wipe<'s>(&self, snapshot: &'s Snapshot) -> Option<(&'s BoxName, &'s PoolName)> {
        snapshot.on.iter().find(|(on, pool)| {
            self.current(on).is_some_and(|report| {
                let vg = report.vgs.known().and_then(|vgs| vgs.get(*pool));
                let origins = vg.into_iter().flat_map(|vg| vg.lvs.of(&snapshot.resource.id));
                self.lacks_wiped(on, report, pool, || {
                    let own = origins.map(|lv| snapshot_room(lv.size)).fold(Size(0), Size::plus);
                    own.plus(sum_up_to(&self.needs(on, report, pool), own.bytes()))
                })
            })
        })
    }

    /// Whether any request waits for the wipe of this box's pool.
    pub fn is_wipe_urgent(&self, on: &BoxName, report: &'a Report, pool: &PoolName) -> bool {
        let waits = |it: &Snapshot| it.is_queued() && self.snapshot_awaits_wipe(it) == Some((on, pool));
        self.lacks_wiped(on, report, pool, || Size(self.promised(on, report, pool)))
            || self.intent.taking().any(waits)
    }
}
