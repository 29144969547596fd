//! The thin pool in a pool's volume group: what LVM says of it, and how large it is to be.
//!
//! It grows when room is promised, not when it is written: by as much as its LVs and snapshots could ever
//! take, as far as the group and its metadata go. So it is full only when it cannot grow, whether a daemon runs or not.
//!
//! Equal pools with equal data would fail at the same write, and no copy would be known to be complete. So each box
//! leaves a different reserve, and one copy fails last.

use serde::{Deserialize, Serialize};

use crate::values::size::Size;

/// See [`Vg::purge_limit`](crate::report::Vg::purge_limit).
pub const PURGE_PERCENT: u64 = 80;
/// With more than this left, a pool of any size has time to react.
pub const PURGE_BELOW: Size = Size(100 << 30);
/// Its LV. No volume's name begins so.
pub const THIN_LV: &str = "holdfast-thin";
/// The unit in which it gives room out, in bytes: LVM's smallest, so that a snapshot costs least.
pub const CHUNK_BYTES: u64 = 64 << 10;
/// How much may be promised where nobody has said it, in percent of the room that there is. Clones and
/// backup images count in full although they take next to nothing, so it is the highest that can be set.
pub const OVERCOMMIT_PERCENT: u16 = 10_000;

/// The highest [rank](crate::intent::Intent::rank) of a box.
pub const LAST_RANK: u8 = 15;

/// The bytes that a group of this size leaves free for each rank of its box. They have to exceed the writes in flight.
/// DRBD's activity log limits those to 4.8 GiB by default, which a group below about 300 GiB does not cover.
pub fn rank_bytes(size: Size) -> u64 {
    (size.bytes() / 64).min(8 << 30)
}

/// The kernel's thin-provisioning.rst reckons with 48 bytes of metadata for a chunk; this is 64.
const DATA_PER_META: u64 = CHUNK_BYTES / 64;
const META_LEAST: u64 = 8 << 20;

/// A thin pool. The default stands for one that is not made yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Thin {
    /// The size of its data.
    pub data: Size,
    /// What is taken of that; 0 while it is not active.
    pub used: Size,
    /// The size of its metadata. LVM keeps a spare of the same size.
    pub meta: Size,
    /// What is taken of that.
    pub meta_used: Size,
    /// A write has found no room in its data or its metadata, and failed.
    pub full: bool,
    /// Somebody has made LVs of their own in it.
    pub has_others: bool,
    /// In a shared group: the total size of those that are writable.
    pub others: Size,
    /// ZFS: what destroyed zvols still hold. It comes free in the background.
    pub freeing: Size,
    /// It is not active, so its usage is unknown.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub inactive: bool,
    /// It is ours, and fails all I/O since its disks were away or gave errors. It has to be activated again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub failed: bool,
    /// It is ours, and LVM would still activate it at boot, with a full check.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub autoactivates: bool,
    /// Its metadata is being checked or repaired. No LV in it can be used until that ends.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub checking: bool,
}

impl Thin {
    /// The data of an empty one.
    pub const DATA_LEAST: Size = Size(16 << 20);
    /// Bytes of metadata at most: the kernel uses no more than 15.8 GiB.
    pub const META_MOST: u64 = 15 << 30;
    /// The most data that this metadata maps: 15 TiB. `lvcreate` refuses much more; `lvextend` does not check.
    pub const DATA_MOST: Size = Size(Self::META_MOST * DATA_PER_META);

    /// How large its data can become in a group of `size` that has `free` left, on a box of `rank`. A 128th of the group stays
    /// free, so that the metadata can grow on the day when both are full. It does not grow past
    /// [`Thin::DATA_MOST`]; one that is larger already, like a zpool, keeps its size.
    pub fn room(&self, size: Size, free: Size, rank: u8) -> Size {
        let for_meta = META_LEAST.saturating_sub(self.meta.bytes()) * 2;
        let kept = (size.bytes() / 128).max(2 * META_LEAST) + for_meta;
        Size(self.data.bytes().saturating_add(free.bytes().saturating_sub(kept)))
            .min(Self::DATA_MOST)
            .minus(Size(rank_bytes(size) * u64::from(rank)))
            .max(self.data)
    }

    /// What it is to grow to, where its LVs and snapshots have `promised` between them. Both sizes are whole
    /// extents, and neither is less than now.
    pub fn fitted(&self, size: Size, free: Size, rank: u8, extent: Size, promised: Size) -> Self {
        let extent = extent.bytes().max(1);
        let down = |bytes: u64| bytes / extent * extent;
        let up = |bytes: u64| down(bytes.saturating_add(extent - 1));
        let data = up(promised.bytes()).min(down(self.room(size, free, rank).bytes())).max(self.data.bytes());
        let wanted = (data / DATA_PER_META).max(self.meta_used.bytes().saturating_mul(2));
        let left = free.bytes().saturating_sub(data - self.data.bytes());
        let meta = up(wanted.clamp(META_LEAST, Self::META_MOST))
            .min(self.meta.bytes().saturating_add(down(left / 2)));
        Self { data: Size(data), meta: Size(meta.max(self.meta.bytes())), ..*self }
    }
}

/// The .res file of a box whose own copy is thin: a sync leaves out what is zeroes, and so keeps it thin.
/// Not for others: on a thick LV DRBD would count on a disk that reads as zeroes after a discard.
pub fn with_discards(res_file: &str) -> String {
    const OPTION: &str = "rs-discard-granularity";
    if res_file.contains(OPTION) {
        return res_file.to_owned();
    }
    res_file.replacen("    disk {\n", &format!("    disk {{\n        {OPTION} {CHUNK_BYTES};\n"), 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const M: u64 = 1 << 20;
    const EXTENT: Size = Size(4 * M);

    #[test]
    fn it_takes_what_is_promised_and_never_more_than_there_is() {
        for size in [64 * M, 1 << 30, 1 << 40, 100 << 40] {
            let (mut thin, mut free) = (Thin::default(), size);
            for promised in [4 * M, size / 2, size, 3 * size] {
                let new = thin.fitted(Size(size), Size(free), 0, EXTENT, Size(promised));
                let taken = new.data.0 - thin.data.0 + 2 * (new.meta.0 - thin.meta.0);
                assert!(taken <= free && new.meta.0 >= META_LEAST, "{new:?} of {free}");
                assert!(new.data.0 >= promised.min(size / 2).min(15 << 40), "{new:?} for {promised}");
                (thin, free) = (new, free - taken);
                assert_eq!(thin.fitted(Size(size), Size(free), 0, EXTENT, Size(promised)), thin);
            }
        }
    }

    #[test]
    fn it_grows_no_further_than_its_metadata_maps() {
        let size = Size(40 << 40);
        for (now_tib, most_tib) in [(0, 15), (14, 15), (18, 18)] {
            let thin = Thin { data: Size(now_tib << 40), ..Thin::default() };
            let (free, most) = (Size(size.0 - thin.data.0), Size(most_tib << 40));
            assert_eq!(
                (thin.room(size, free, 0), thin.fitted(size, free, 0, EXTENT, size).data),
                (most, most)
            );
        }
    }

    #[test]
    fn equal_groups_differ_by_rank_at_any_size() {
        for (size, step) in [(4 << 30, 64 * M), (4 << 40, 8 << 30), (40 << 40, 8 << 30)] {
            let size = Size(size);
            let data = |rank| Thin::default().fitted(size, size, rank, EXTENT, size).data.0;
            assert!((0..LAST_RANK).all(|rank| data(rank) - data(rank + 1) == step), "{size:?}");
        }
    }

    #[test]
    fn metadata_that_fills_can_grow_when_the_data_has_taken_all() {
        let size = Size(1 << 40);
        let thin = Thin::default().fitted(size, size, 0, EXTENT, Size(2 << 40));
        let free = Size(size.0 - thin.data.0 - 2 * thin.meta.0);
        let filled = Thin { meta_used: thin.meta, ..thin };
        assert_eq!(filled.fitted(size, free, 0, EXTENT, Size(2 << 40)).meta.0, 2 * thin.meta.0);
    }
}
