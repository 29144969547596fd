//! The tail of an LV: the part behind the end of its DRBD device, into which the device grows.
//!
//! DRBD exposes new space without a resync only if it is told that all copies are equal there. So each box zeroes
//! its tail first. docs/internals/growth.md has the sequence.

use super::lv::{data_in, lv_size_for};
use crate::{
    drbd::DrbdVersion,
    intent::Assignment,
    report::{Lv, Vg},
    values::size::Size,
};

/// The first stage of a growth. Later ones double, so a full file system gets room within seconds.
const FIRST_STAGE: u64 = 1 << 30;
/// The largest stage: seven minutes of a hard disk.
const LARGEST_STAGE: u64 = 64 << 30;
/// No extent is assumed to be smaller than LVM's default.
const EXTENT: Size = Size(4 << 20);

/// One copy of one pinned device, as its box reports it.
#[derive(Clone, Copy)]
pub struct Growing<'a> {
    /// The volume.
    pub a: &'a Assignment,
    /// The device's LV.
    pub lv: &'a Lv,
    /// The group of that LV.
    pub vg: &'a Vg,
    /// The size of the device in that box's kernel.
    pub device: Size,
    /// The module, whose metadata size counts.
    pub drbd: DrbdVersion,
}

impl Growing<'_> {
    /// DRBD has not resized the device since the LV was extended, so its metadata may still be at the old end.
    fn is_unmoved(&self) -> bool {
        self.lv.tail.may_hide_metadata(self.lv.size) && self.device <= self.lv.tail.old_device
    }

    /// The device has taken all that the LV was last extended for. Only then is the LV extended again, so the tail
    /// never holds more than one former place of the metadata.
    pub fn is_used_up(&self) -> bool {
        let needed = lv_size_for(self.device.plus(Size::PAGE), self.drbd, self.a.peers);
        needed.plus(extent(self.vg)) > self.lv.size && !self.is_unmoved()
    }

    /// The page behind the device is live metadata, as in volumes of older versions. It cannot be zeroed, and
    /// DRBD has to resync it.
    pub fn lacks_spare_page(&self) -> bool {
        let room = data_in(self.lv.tail.old_lv, self.drbd, self.a.peers);
        self.is_unmoved() && room < self.device.plus(Size::PAGE)
    }

    /// The largest size up to `wanted` that this LV allows next. None: it has to be extended first.
    ///
    /// A growth by one page makes DRBD move its metadata; DRBD 9 ignores a resize to the same size.
    pub fn limit(&self, wanted: Size) -> Option<Size> {
        if self.is_unmoved() {
            return Some(self.device.plus(Size::PAGE));
        }
        let needed = lv_size_for(wanted.plus(Size::PAGE), self.drbd, self.a.peers);
        let room = data_in(self.lv.size, self.drbd, self.a.peers).minus(Size::PAGE);
        (self.lv.size >= needed || !self.is_used_up()).then(|| room.min(wanted))
    }

    /// Where the next stage ends, unless the [limit](Self::limit) comes first.
    pub fn stage_end(&self) -> Size {
        let grown = self.device.minus(self.lv.tail.old_device);
        self.device.plus(Size(grown.bytes().clamp(FIRST_STAGE, LARGEST_STAGE)))
    }

    /// From this offset on, nothing was ever written to the tail. A clone has its origin's, with former metadata.
    pub fn unwritten_from(&self) -> Size {
        match self.lv.tail.old_lv {
            Size(0) => {
                lv_size_for(self.device.plus(Size::PAGE), self.drbd, self.a.peers).plus(extent(self.vg))
            }
            old_lv => old_lv,
        }
    }
}

fn extent(vg: &Vg) -> Size {
    vg.extent.max(EXTENT)
}
