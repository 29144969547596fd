//! DRBD's internal metadata at the end of an LV: bitmap, activity log, superblock.
//!
//! A box can lose power between `lvextend` and the resize that moves them. drbdmeta would move them too, but only
//! by a hint that is stale on all boxes but the one that resized last, and 9.22 copies the bitmap from a wrong offset
//! (`v08_move_internal_md_after_resize`). The format is `meta_data_on_disk_9` in drbd_meta_data.h, and
//! `md_on_disk_08` in drbdmeta.c.

use std::{fs::File, io, ops::Range};

use holdfast_model::values::size::Size;

use super::{PAGE, read, write, zero};

const SECTOR: u64 = 512;
const COPY_BYTES: u64 = 4 << 20;
/// Clean and unclean metadata of DRBD 8.4.
const MAGICS_8: [u32; 2] = [0x8374_026b, 0x8374_026c];
const MAGIC_9: u32 = 0x8374_026d;

/// DRBD 9: the node ids that were last in reach, as bits.
const MEMBERS: Range<usize> = 16..24;

// Offsets of big-endian fields of 32 bits. Sizes and offsets are in sectors.
const MAGIC: usize = 60;
const MD_SIZE: usize = 64;
const AL_OFFSET: usize = 68;
const BM_OFFSET: usize = 76;
const BYTES_PER_BIT: usize = 80;
const MAX_PEERS: usize = 88;

/// A superblock that fits the place where it was found.
pub(super) struct Superblock {
    bytes: Vec<u8>,
    end: u64,
}

impl Superblock {
    /// The one of an LV that ends, or ended, at `end`.
    pub(super) fn read(file: &File, end: Size) -> io::Result<Option<Self>> {
        let Some(at) = end.0.checked_sub(Size::PAGE.0) else { return Ok(None) };
        let found = Self { bytes: read(file, at, PAGE)?, end: end.0 };
        let is_valid = (found.field(MAGIC) == MAGIC_9 || MAGICS_8.contains(&found.field(MAGIC)))
            && found.field(BYTES_PER_BIT) >= 4096
            && found.slots() <= 32
            && found.length(end.0) == u64::from(found.field(MD_SIZE)) * SECTOR
            && found.length(end.0) < end.0;
        Ok(is_valid.then_some(found))
    }

    /// The size that the device last had; 0 before its first use.
    pub(super) fn device(&self) -> Size {
        Size((u64::from(self.field(0)) << 32 | u64::from(self.field(4))).saturating_mul(SECTOR))
    }

    /// Where the metadata begins.
    pub(super) fn start(&self) -> Size {
        Size(self.end - self.length(self.end))
    }

    /// The offset behind the last page of the bitmap that a device of this size uses.
    pub(super) fn bitmap_end(&self, device: Size) -> u64 {
        self.start().0 + self.bitmap_bytes(device.0)
    }

    /// Moves all of the metadata so that it ends at `end`. If this is interrupted it can be repeated, unless the
    /// two places overlap: then the copy has no metadata, rather than a wrong bitmap.
    pub(super) fn move_to(mut self, file: &File, end: Size) -> io::Result<()> {
        let (page, log, length) = (Size::PAGE.0, self.log_bytes(), self.length(end.0));
        let sectors = i32::try_from(length / SECTOR).map_err(io::Error::other)?;
        let (from, to, bitmap) = (self.start().0, end.0 - length, self.bitmap_bytes(self.end));
        if to < self.end {
            zero(file, self.end - page..self.end)?;
            file.sync_all()?;
        }
        copy_up(file, self.end - page - log, end.0 - page - log, log)?;
        copy_up(file, from, to, bitmap)?;
        zero(file, to + bitmap..end.0 - page - log)?;
        file.sync_all()?;
        self.bytes[MD_SIZE..][..4].copy_from_slice(&sectors.to_be_bytes());
        self.bytes[BM_OFFSET..][..4].copy_from_slice(&(8 - sectors).to_be_bytes());
        write(file, end.0 - page, &self.bytes)?;
        file.sync_all()
    }

    /// Clears [`MEMBERS`], as drbdmeta did before 9.27. Only the next attach reads them, so this needs no flush.
    pub(super) fn forget_members(mut self, file: &File) -> io::Result<()> {
        if self.field(MAGIC) != MAGIC_9 || self.bytes[MEMBERS] == [0; 8] {
            return Ok(());
        }
        self.bytes[MEMBERS].fill(0);
        write(file, self.end - Size::PAGE.0, &self.bytes)
    }

    fn field(&self, at: usize) -> u32 {
        self.bytes[at..].first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes))
    }

    fn slots(&self) -> u64 {
        if self.field(MAGIC) == MAGIC_9 { self.field(MAX_PEERS).into() } else { 1 }
    }

    fn log_bytes(&self) -> u64 {
        u64::from(self.field(AL_OFFSET).cast_signed().unsigned_abs()) * SECTOR
    }

    /// As `drbd_capacity_to_on_disk_bm_sect` in drbd_nl.c.
    fn bitmap_bytes(&self, lv_bytes: u64) -> u64 {
        let words = lv_bytes.div_ceil(self.field(BYTES_PER_BIT).into()).div_ceil(64);
        (words * 8 * self.slots()).next_multiple_of(Size::PAGE.0)
    }

    fn length(&self, lv_bytes: u64) -> u64 {
        self.bitmap_bytes(lv_bytes) + self.log_bytes() + Size::PAGE.0
    }
}

/// Copies to a higher offset, last part first, since the ranges may overlap.
fn copy_up(file: &File, from: u64, to: u64, length: u64) -> io::Result<()> {
    (0..length.div_ceil(COPY_BYTES)).rev().map(|part| part * COPY_BYTES).try_for_each(|at| {
        write(file, to + at, &read(file, from + at, COPY_BYTES.min(length - at) as usize)?)
    })
}
