//! A zpool on a model box: a thin pool that has all of its drives, and is not there while one of them is not.
//!
//! How much is on each drive is not modelled, so a drive leaves it only when it is empty.

use holdfast_model::{
    report::Vg,
    step::StepError,
    storage::thin::{THIN_LV, Thin},
    values::{
        names::{DiskIdent, PoolName},
        size::Size,
    },
};

use super::{
    drbd::Kernels,
    storage::{Content, LogicalVolume, Part, Storage},
};

impl Storage {
    /// Adds a drive. Where the zpool is not there, it is the first of a new one.
    pub fn claim_for_zpool(
        &mut self,
        pool: &PoolName,
        device: &str,
        ident: &DiskIdent,
        kernels: &mut Kernels,
    ) -> Result<(), StepError> {
        if !self.there(pool) {
            let old = self.drives.iter_mut().filter(|drive| drive.content == Content::Pv(pool.clone()));
            old.for_each(|drive| drive.content = Content::Foreign("gpt".to_owned()));
            self.groups.remove(pool).into_iter().flatten().for_each(|lv| kernels.drop_backing(lv.backing));
        }
        self.claim(pool, device, ident, kernels)?;
        self.zpools.insert(pool.clone());
        if self.thin(pool).is_none() {
            let made = LogicalVolume::new(THIN_LV, Size(0), kernels.new_backing(Size(0)), self.now_ms);
            self.lvs(pool).push(made);
        }
        self.spread(pool);
        Ok(())
    }

    /// Takes a drive out of an empty one.
    pub fn release_from_zpool(
        &mut self,
        pool: &PoolName,
        device: &str,
        ident: &DiskIdent,
    ) -> Result<(), StepError> {
        if self.lvs(pool).len() == 1 {
            self.lvs(pool)[0].on.clear();
        }
        let released = self.release(pool, device, ident);
        self.spread(pool);
        if self.pvs(pool).next().is_none() {
            self.zpools.remove(pool);
            self.groups.remove(pool);
        }
        released
    }

    /// Has it lie on all of its drives.
    fn spread(&mut self, pool: &PoolName) {
        let on: Vec<_> = self.pvs(pool).map(|(number, drive)| (number, drive.pv_bytes())).collect();
        let (was, data) =
            (self.thin(pool).unwrap_or_default(), Size(on.iter().map(|(_, bytes)| bytes).sum()));
        let part = Part::Pool(Thin { data, full: was.full && data <= was.data, ..was });
        if let Some(lv) = self.lvs(pool).iter_mut().find(|lv| lv.name == THIN_LV) {
            (lv.on, lv.part) = (on, part);
        }
        self.follow_thin(pool);
    }
}

/// What is seen of a zpool, from what would be seen of such a volume group. None: it misses a drive.
pub(super) fn seen(mut vg: Vg) -> Option<Vg> {
    if vg.lvs.is_empty() && vg.snapshots.is_empty() {
        vg.used.clear();
    }
    (vg.missing_pvs == 0).then_some(Vg { zpool: true, ..vg })
}
