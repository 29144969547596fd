//! Space in thin pools, where what is promised says little about what is written.

use holdfast_model::{
    intent::{Assignment, Removal},
    report::{Lv, Report, Vg},
    step::lane,
    storage::{
        headroom,
        thin::{LAST_RANK, PURGE_PERCENT, rank_bytes},
    },
    values::{
        names::{BoxName, PoolName},
        size::Size,
    },
};

use super::{World, replica::Replica, snapshots::fullness};

fn written(copy: &Replica<'_>) -> Size {
    copy.lvs().map(Lv::written).fold(Size(0), Size::plus)
}

/// A thin pool could run full as soon as another, given that their reserves differ.
fn is_nearly_full(vg: &Vg) -> bool {
    let margin = Size(rank_bytes(vg.size_for_thin()) * u64::from(LAST_RANK + 1));
    vg.thin.is_some_and(|thin| thin.full || vg.unwritten() <= margin)
        || fullness(vg).is_some_and(|(_, meta_percent)| meta_percent >= PURGE_PERCENT)
}

impl Replica<'_> {
    /// Its thin pool is full.
    pub fn is_in_full_pool(&self) -> bool {
        self.lv().is_some_and(|(_, vg)| vg.thin.is_some_and(|thin| thin.full)) && !self.a.is_meta()
    }

    /// A good copy in a pool with space holds less data than this one, as after `fstrim`. A resync would free space here.
    pub fn would_shrink(&self) -> bool {
        let mut sources =
            Self::copies(&self.world, self.a).filter(|it| it.is_up_to_date() && !it.is_in_full_pool());
        // LVs report whole sixteenths, and may differ in their headroom.
        let margin = self.lvs().map(|lv| Size(lv.size.bytes() / 32)).fold(Size(0), Size::plus);
        sources.any(|source| source.lv().is_some() && written(&source).plus(margin) < written(self))
    }

    /// Its pool is full, those of all other good copies nearly are, and one of these is to fail last: one with space, or else
    /// that of the lowest rank.
    pub fn should_fail_first(&self) -> bool {
        let others = || Self::copies(&self.world, self.a).filter(|it| it.on != self.on && it.is_up_to_date());
        let order = |it: &Self| (it.is_in_full_pool(), self.world.intent.rank(it.on), it.on);
        let stays_full = |(report, vg)| self.world.is_running_out(self.on, report, vg);
        self.is_in_full_pool()
            && self.report().zip(self.vg()).is_some_and(stays_full)
            && !self.would_shrink()
            && others().all(|other| other.lv().is_some_and(|(_, vg)| is_nearly_full(vg)))
            && others().any(|other| order(&other) < order(self))
    }
}

impl World<'_> {
    /// The headroom for an LV of this size. Only a pin keeps DRBD out of it, and another program would count it as
    /// promised in its own thin pool.
    pub fn headroom(&self, a: &Assignment, device_nr: u16, pool: &PoolName, vg: &Vg, size: Size) -> Size {
        let is_own_thin = self.intent.is_thin(pool) && vg.manages_thin() && !a.is_meta();
        let is_due = is_own_thin && a.pins.contains_key(&device_nr);
        if is_due { headroom::above(size) } else { Size(0) }
    }

    /// The advice for a pool that is running full on this box.
    pub fn how_to_enlarge(&self, on: &BoxName, pool: &PoolName) -> String {
        self.intent
            .backing(on, pool)
            .map_or_else(|| "add a disk there".to_owned(), |it| format!("enlarge {it}"))
    }

    /// The sync of a further copy could fill this box's thin pool: what can be written there, and the most that the
    /// sync writes. An operator who sets `overcommit` decides that by the ratio alone.
    pub fn sync_may_fill(&self, a: &Assignment, on: &BoxName, pool: &PoolName) -> Option<(Size, Size)> {
        self.intent
            .pools
            .get(pool)
            .filter(|it| a.born && !a.is_meta() && it.kind.is_thin() && it.overcommit_percent.is_none())?;
        let vg = self.current(on)?.vgs.known()?.get(pool)?;
        let still_to_sync = |other: &Assignment| {
            let copy = Replica::of(self, other, on).filter(|it| it.leg.pool.as_ref() == Some(pool))?;
            // The end of a sync is reported before the space that it took.
            let thin =
                Replica::copies(self, other).filter(|it| it.has_data() && it.leg.pool == copy.leg.pool);
            let data = if copy.has_data() { thin.map(|it| written(&it)).max()? } else { self.data_of(other) };
            (other.born && !other.is_meta() && other.id != a.id).then(|| data.minus(written(&copy)))
        };
        let free = vg.unwritten().plus(Size(self.kept(vg))).min(vg.thin_room());
        let free = self.intent.assignments.values().filter_map(still_to_sync).fold(free, Size::minus);
        Some((free, self.data_of(a))).filter(|(free, data)| free < data)
    }

    /// The most that a full sync of the volume writes.
    pub(super) fn data_of(&self, a: &Assignment) -> Size {
        let size = a.devices().map(|(_, size)| size).fold(Size(0), Size::plus);
        let sources = Replica::copies(self, a).filter(Replica::is_up_to_date);
        sources.filter_map(|copy| Some(copy.lv()?.1.thin?.used.min(written(&copy)))).fold(size, Size::min)
    }

    /// Writes may soon fail in this thin pool, even if the volumes that are being deleted free their whole size.
    pub fn is_running_out(&self, on: &BoxName, report: &Report, vg: &Vg) -> bool {
        let Some((thin, (_, meta_percent))) = vg.thin.zip(fullness(vg)) else { return false };
        // Other removals may wait for hours.
        let is_prompt = |it: &&Removal| {
            &it.on == on
                && !self.intent.assignments.contains_key(&it.id)
                && !self.intent.trash.values().any(|kept| kept.assignment.id == it.id)
                && it.becomes.is_none()
                && !report.trouble.contains_key(&lane(&it.resource))
        };
        let deleted = self.intent.removals.values().filter(is_prompt).flat_map(|it| vg.lvs.of(&it.id));
        let deleted = deleted.map(|lv| lv.size).fold(thin.freeing, Size::plus);
        let sizes = vg.snapshots.values().map(|lv| lv.size);
        let can_fill = vg.zpool
            || thin.has_others
            || sizes.fold(vg.promised(), Size::plus).minus(deleted) > vg.thin_room();
        can_fill && thin.used.minus(deleted) >= vg.purge_limit()
            || meta_percent >= PURGE_PERCENT && deleted == Size(0)
    }
}
