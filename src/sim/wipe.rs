//! The model's side of [`WipeStep`]: which space is held back, and for how long. It does not track old data.

use std::collections::BTreeMap;

use holdfast_model::{
    step::StepError,
    storage::wipe::{LV_PREFIX, Unwiped, WipeStep},
    values::{names::PoolName, size::Size},
};

use super::{
    drbd::Kernels,
    storage::{LogicalVolume, Part, Storage},
    tail::BYTES_PER_MS,
};

/// The bytes that a step zeroes, and the milliseconds that it takes. `zeroes`: the disks have write-zeroes.
pub(super) fn work(step: &WipeStep, zeroes: bool) -> (u64, u64) {
    let WipeStep::Zero { left, is_urgent, .. } = step else { return (0, 0) };
    if zeroes {
        return (left.bytes(), 0);
    }
    let rate = if *is_urgent { BYTES_PER_MS } else { BYTES_PER_MS / 2 };
    let bytes = left.bytes().min((rate * WipeStep::ZERO_FOR_MS).next_multiple_of(4 << 20));
    (bytes, bytes / rate)
}

impl Storage {
    pub(super) fn unwiped(&self, pool: &PoolName) -> Unwiped {
        let parts = |lv: &LogicalVolume| {
            let mut parts: BTreeMap<String, Size> = BTreeMap::new();
            for (on, bytes) in lv.on.iter().filter(|(on, _)| self.drives[*on].is_shown()) {
                parts.entry(self.drives[*on].device()).or_default().0 += bytes;
            }
            (lv.name.clone(), parts)
        };
        let dirty = self.pvs(pool).filter(|(number, drive)| drive.is_shown() && self.dirty.contains(number));
        Unwiped {
            lvs: self
                .groups
                .get(pool)
                .into_iter()
                .flatten()
                .filter(|lv| lv.part == Part::Freed)
                .map(parts)
                .collect(),
            dirty: dirty.map(|(_, drive)| drive.device()).collect(),
            unknown: self.unknown.contains(pool),
        }
    }

    /// Removes LVs, and holds their thick extents back. `zeroes`: a copy can be zeroed at once instead.
    pub(super) fn retire(
        &mut self,
        pool: &PoolName,
        which: impl Fn(&LogicalVolume) -> bool,
        zeroes: bool,
        kernels: &mut Kernels,
    ) {
        for lv in Vec::from_iter(self.lvs(pool).extract_if(.., |lv| which(lv))) {
            self.free_thin(pool, lv.written);
            if lv.is_thin() || zeroes && lv.part == Part::Linear && self.usable(&lv) {
                continue;
            }
            match self.must_be_whole(pool) {
                Ok(()) => self.hold_back(pool, lv.on, kernels),
                Err(_) => self.dirty.extend(lv.on.iter().map(|(on, _)| on)),
            }
        }
    }

    /// Removes an LV, and marks its drives dirty.
    pub(super) fn abandon(&mut self, pool: &PoolName, name: &str) {
        let removed = Vec::from_iter(self.lvs(pool).extract_if(.., |lv| lv.name == name));
        self.dirty.extend(removed.iter().flat_map(|lv| &lv.on).map(|(on, _)| on));
    }

    fn hold_back(&mut self, pool: &PoolName, on: Vec<(usize, u64)>, kernels: &mut Kernels) {
        self.wipes += 1;
        let name = format!("{LV_PREFIX}{}", self.wipes);
        let lv = LogicalVolume::new(&name, Size(0), kernels.new_backing(Size(0)), self.now_ms);
        self.lvs(pool).push(LogicalVolume { on, part: Part::Freed, ..lv });
    }

    pub(super) fn wipe_step(
        &mut self,
        pool: &PoolName,
        step: &WipeStep,
        zeroes: bool,
        kernels: &mut Kernels,
    ) -> Result<(), StepError> {
        let drives = Vec::from_iter(self.pvs(pool).map(|(number, _)| number));
        match step {
            WipeStep::MarkAll => {
                self.unknown.remove(pool);
                self.dirty.extend(drives);
            }
            WipeStep::Forget => {
                self.unknown.insert(pool.clone());
                self.dirty.retain(|number| !drives.contains(number));
            }
            WipeStep::Abandon(name) => self.abandon(pool, name),
            WipeStep::Collect(device) => {
                self.must_be_whole(pool)?;
                let found = drives.into_iter().find(|number| self.drives[*number].device() == *device);
                if let Some(number) =
                    found.filter(|number| self.dirty.remove(number) && self.free_on(*number) > 0)
                {
                    self.hold_back(pool, vec![(number, self.free_on(number))], kernels);
                }
            }
            WipeStep::Zero { lv: name, .. } => {
                self.must_be_whole(pool)?;
                let (mut budget, _) = work(step, zeroes);
                for lv in self.lvs(pool).iter_mut().filter(|lv| lv.name == *name) {
                    for (_, bytes) in lv.on.iter_mut().rev() {
                        (*bytes, budget) = (bytes.saturating_sub(budget), budget.saturating_sub(*bytes));
                    }
                    lv.on.retain(|(_, bytes)| *bytes > 0);
                }
                self.lvs(pool).retain(|lv| lv.name != *name || !lv.on.is_empty());
            }
        }
        Ok(())
    }
}
