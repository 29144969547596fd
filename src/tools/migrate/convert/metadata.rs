//! Reads DRBD 8.4's internal metadata, and writes DRBD 9's in its place.
//!
//! The formats are `md_on_disk_08` in drbdmeta.c and `meta_data_on_disk_9` in drbd_meta_data.h. A test compares the
//! result with drbdmeta's, byte for byte.

use std::{
    fs::File,
    io::{self, Seek, SeekFrom},
    ops::Range,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
};

use holdfast_model::{
    drbd::{
        DrbdVersion,
        bitmaps::{NODE_IDS, Peers},
    },
    storage::lv::data_in,
    values::size::Size,
};
use nix::fcntl::OFlag;
use serde::{Deserialize, Serialize};

pub(super) const EIGHT: DrbdVersion = DrbdVersion { major: 8, minor: 4, patch: 0 };
pub(super) const NINE: DrbdVersion = DrbdVersion { major: 9, minor: 0, patch: 0 };

const SECTOR: u64 = 512;
const PAGE: usize = Size::PAGE.0 as usize;
const CHUNK: u64 = 4 << 20;
const LOG_PAGES: u8 = 8;
/// The kernel writes the second one even at a clean detach.
const MAGICS_8: [u32; 2] = [0x8374_026b, 0x8374_026c];
const MAGIC_9: u32 = 0x8374_026d;
/// An empty page of the activity log: magic, number, CRC-32C and `AL_TR_INITIALIZED`.
const EMPTY_TRANSACTION: [u32; 4] = [0x69cb_65a2, 0, 0x709c_c651, 0xffff_0000];

const CONSISTENT: u32 = 1;
const PRIMARY: u32 = 1 << 1;
const FULL_SYNC: u32 = 1 << 3;
const WAS_UP_TO_DATE: u32 = 1 << 4;
const CRASHED_PRIMARY: u32 = 1 << 6;
const LOG_CLEAN: u32 = 1 << 7;

/// What DRBD 8.4 recorded about a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Metadata {
    /// The size of the DRBD device. The conversion writes only behind it.
    pub device: Size,
    /// The current generation UUID, without the role bit.
    pub current: u64,
    pub history: [u64; 2],
    pub up_to_date: bool,
    /// The flags or the bitmap say that a peer's data may differ.
    pub needs_resync: bool,
}

/// Fails while DRBD has the LV attached, and keeps it from attaching.
pub(super) fn open(path: &Path, write: bool) -> io::Result<File> {
    File::options().read(true).write(write).custom_flags(OFlag::O_EXCL.bits()).open(path)
}

impl Metadata {
    /// None: the LV does not end with DRBD 8.4's metadata.
    pub fn read_84(mut file: &File) -> io::Result<Option<Self>> {
        let lv = Size(file.seek(SeekFrom::End(0))?);
        let mut page = [0; PAGE];
        file.read_exact_at(&mut page, lv.minus(Size::PAGE).0)?;
        let word = |at: usize| page[at..].first_chunk().copied().map_or(0, u32::from_be_bytes);
        let long = |at: usize| page[at..].first_chunk().copied().map_or(0, u64::from_be_bytes);
        let (device, current, history) =
            (Size(long(0).saturating_mul(SECTOR)), long(8), [long(24), long(32)]);
        let (flags, magic, length) = (word(56), word(60), u64::from(word(64)) * SECTOR);
        let start = data_in(lv, EIGHT, Peers::USUAL);
        if !MAGICS_8.contains(&magic) || start.0 + length != lv.0 || device > start {
            return Ok(None);
        }
        Ok(Some(Self {
            device,
            current: current & !1,
            history,
            up_to_date: flags & CONSISTENT != 0 && flags & WAS_UP_TO_DATE != 0,
            needs_resync: flags & (PRIMARY | CRASHED_PRIMARY | FULL_SYNC) != 0
                || any_bit(file, start.0, device.0.div_ceil(Size::PAGE.0))?,
        }))
    }

    /// Overwrites everything behind the device, so the result does not depend on what an interrupted run left. Only the
    /// headroom between `counted` and the metadata stays unallocated.
    pub fn write_9(&self, mut file: &File, counted: Size, peers: Peers) -> io::Result<()> {
        let lv = Size(file.seek(SeekFrom::End(0))?);
        let start = data_in(lv, NINE, peers);
        if start < self.device {
            return Err(io::Error::other("the LV is too small for DRBD 9's metadata"));
        }
        let sectors = i32::try_from(lv.minus(start).0 / SECTOR).map_err(io::Error::other)?;
        let mut transaction = EMPTY_TRANSACTION.map(u32::to_be_bytes).concat();
        transaction.resize(PAGE, 0);
        let end = [transaction.repeat(LOG_PAGES.into()), self.superblock(sectors, peers)].concat();
        let (at, zeroes) = (lv.0 - end.len() as u64, vec![0; CHUNK as usize]);
        let behind_device = chunks(self.device.0..counted.min(start).0);
        behind_device
            .chain(chunks(start.0..at))
            .try_for_each(|(at, length)| file.write_all_at(&zeroes[..length], at))?;
        file.write_all_at(&end, at)?;
        file.sync_all()
    }

    /// `sectors`: the length of all metadata. The kernel assigns the node id and bitmap slots at the first attach.
    fn superblock(&self, sectors: i32, peers: Peers) -> Vec<u8> {
        const UNASSIGNED: i32 = -1;
        const PAGE_SECTORS: i32 = 8;
        let mut page = [self.device.0 / SECTOR, self.current, 0, 0, 0, 0, 0].map(u64::to_be_bytes).concat();
        let fields = [
            (CONSISTENT | WAS_UP_TO_DATE | LOG_CLEAN).cast_signed(),
            MAGIC_9.cast_signed(),
            sectors,                              // md_size_sect
            -i32::from(LOG_PAGES) * PAGE_SECTORS, // al_offset
            257,                                  // al_nr_extents, as drbdmeta sets it
            PAGE_SECTORS - sectors,               // bm_offset
            4096,                                 // bm_bytes_per_bit
            0,                                    // la_peer_max_bio_size
            u8::from(peers).into(),               // bm_max_peers
            UNASSIGNED,                           // node_id
            1,                                    // al_stripes
            LOG_PAGES.into(),                     // al_stripe_size_4k
            0,
            0,
        ];
        let slots = [0, 0, 0, 0, 0, UNASSIGNED, 0, 0].repeat(NODE_IDS.into());
        page.extend(fields.into_iter().chain(slots).flat_map(i32::to_be_bytes));
        page.extend(self.history.into_iter().flat_map(u64::to_be_bytes));
        page.resize(PAGE, 0);
        page
    }
}

/// Offsets and lengths.
fn chunks(Range { start, end }: Range<u64>) -> impl Iterator<Item = (u64, usize)> {
    (start..end).step_by(CHUNK as usize).map(move |at| (at, CHUNK.min(end - at) as usize))
}

/// Whether one of the first `bits` of the little-endian bitmap at `start` is set.
fn any_bit(file: &File, start: u64, bits: u64) -> io::Result<bool> {
    let (mut buffer, end) = (vec![0; CHUNK as usize], start + bits / 8);
    for (at, length) in chunks(start..end) {
        file.read_exact_at(&mut buffer[..length], at)?;
        if buffer[..length].chunks(PAGE).any(|page| page != &[0; PAGE][..page.len()]) {
            return Ok(true);
        }
    }
    file.read_exact_at(&mut buffer[..1], end)?;
    Ok(buffer[0] & ((1 << (bits % 8)) - 1) != 0)
}
