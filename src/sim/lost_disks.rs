//! What LVM and device-mapper keep of a model box's lost disks.

use holdfast_model::{
    step::{StepClass, StepError},
    values::names::{DiskName, PoolName, VolumeId},
};

use super::{
    drbd::Kernels,
    storage::{Content, LogicalVolume, Storage, failed},
};

impl Storage {
    /// The volumes on the drive in this slot will not notice its loss at once. The cluster store is never idle.
    pub(super) fn overlook_loss(&self, slot: &DiskName, kernels: &mut Kernels) {
        let lies_there = |lv: &&LogicalVolume| lv.on.iter().any(|(on, _)| Some(*on) == self.in_slot(slot));
        let is_volume =
            |lv: &&LogicalVolume| lv.tags.as_ref().is_some_and(|tags| tags.id != VolumeId::meta());
        let copies = self.groups.values().flatten().filter(lies_there).filter(is_volume);
        copies.for_each(|lv| kernels.overlook(lv.backing));
    }

    /// A copy whose disks are back, and whose mapping still leads to the devices that vanished.
    pub(super) fn is_unmapped(&self, lv: &LogicalVolume) -> bool {
        lv.tags.is_some() && lv.stale && lv.active && self.usable(lv)
    }

    /// The group's metadata was written. LVM marks each PV that is away, unless it is empty.
    pub(super) fn mark_missing(&mut self, pool: &PoolName) {
        let marks = Vec::from_iter(self.pvs(pool).map(|(number, drive)| {
            (number, (drive.marked_missing || !drive.works()) && self.free_on(number) < drive.pv_bytes())
        }));
        marks.into_iter().for_each(|(number, is_marked)| self.drives[number].marked_missing = is_marked);
    }

    /// A new group takes the name of one whose disks are all lost. That fails while one of its LVs is open.
    pub(super) fn clear_away(&mut self, pool: &PoolName, kernels: &mut Kernels) -> Result<(), StepError> {
        let is_open = |lv: &LogicalVolume| {
            lv.held || kernels.replica(lv.backing).is_some_and(|it| it.attached.is_some())
        };
        if self.lvs(pool).iter().any(is_open) {
            return Err(failed(StepClass::Busy, "a copy on the lost disk is not detached yet"));
        }

        self.lvs(pool).drain(..).for_each(|lv| kernels.drop_backing(lv.backing));
        for drive in self.drives.iter_mut().filter(|drive| drive.content == Content::Pv(pool.clone())) {
            (drive.left_behind, drive.marked_missing) = (true, false);
        }
        Ok(())
    }
}
