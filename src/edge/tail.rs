//! Writes to the [tail](holdfast_model::storage::tail) of an LV or zvol, below DRBD.
//!
//! All I/O is synchronous, in this process, and past the page cache. So nothing is written after a killed daemon has
//! ended, when the range may be in use. What must not go in: tags, which callers have checked right before.

mod metadata;

use std::{
    fs::{self, File, OpenOptions},
    io::{self, ErrorKind, Seek, SeekFrom},
    ops::Range,
    os::unix::fs::{FileExt, OpenOptionsExt},
    time::{Duration, Instant},
};

use holdfast_model::{
    report::Tail,
    step::{StepError, TailStep},
    values::size::Size,
};
use nix::fcntl::{FallocateFlags, OFlag, fallocate};

use super::outcome::system_error;
use metadata::Superblock;

/// Zeroed in one call. A hard disk takes half a second.
const CHUNK_BYTES: u64 = 64 << 20;
const PAGE: usize = Size::PAGE.0 as usize;

/// An active LV or zvol of ours.
pub struct Backing<'a> {
    /// Its device node.
    pub path: &'a str,
    /// All of it.
    pub size: Size,
    /// What its tag says.
    pub tail: Tail,
    /// What was never written reads as zeroes.
    pub is_sparse: bool,
}

/// The size of a DRBD device in this kernel. None: there is no such device.
pub fn device_size(minor: u32) -> Option<Size> {
    let sectors = fs::read_to_string(format!("/sys/block/drbd{minor}/size")).ok()?;
    sectors.trim().parse::<u64>().ok()?.checked_mul(512).map(Size)
}

/// The open device, and whether DRBD has it attached. If not, it cannot attach it meanwhile.
fn open(path: &str) -> io::Result<(File, bool)> {
    let open = |flags: OFlag| {
        OpenOptions::new().read(true).write(true).custom_flags((flags | OFlag::O_DIRECT).bits()).open(path)
    };
    match open(OFlag::O_EXCL) {
        Err(error) if error.kind() == ErrorKind::ResourceBusy => Ok((open(OFlag::empty())?, true)),
        result => Ok((result?, false)),
    }
}

/// Clears the members in the DRBD 9 metadata on this device, unless it is attached.
///
/// # Errors
/// An I/O error.
pub fn forget_members(path: &str) -> io::Result<()> {
    let (mut file, is_attached) = open(path)?;
    let end = Size(file.seek(SeekFrom::End(0))?);
    Superblock::read(&file, end)?.filter(|_| !is_attached).map_or(Ok(()), |found| found.forget_members(&file))
}

impl Backing<'_> {
    /// Takes the step, and returns what the tag is to say afterwards.
    ///
    /// # Errors
    /// An I/O error, or that a range to be zeroed is in use.
    pub fn apply(&self, step: TailStep) -> Result<Tail, StepError> {
        let result = match step {
            TailStep::Clear { .. } => self.clear().map(|zeroed| Tail { zeroed, ..self.tail }),
            TailStep::Mark { device } => Ok(Tail { old_lv: self.size, old_device: device, ..self.tail }),
            TailStep::MoveMetadata => self.move_metadata().map(|()| self.tail),
            TailStep::Zero { minor, from, to, unwritten_from } => {
                let end = if self.is_sparse { unwritten_from } else { self.size };
                let reached = self.zero(minor, from.max(self.tail.zeroed)..to, end);
                reached.map(|at| Tail { zeroed: self.tail.zeroed.max(at), ..self.tail })
            }
        };
        result.map_err(|error| system_error(self.path, &error))
    }

    /// Zeroes more of an LV that nothing uses, and returns how far it got.
    fn clear(&self) -> io::Result<Size> {
        let (file, is_attached) = open(self.path)?;
        if is_attached {
            return Err(ErrorKind::ResourceBusy.into());
        }

        let until = Instant::now() + Duration::from_millis(TailStep::ZERO_FOR_MS);
        let mut reached = self.tail.zeroed;
        while reached < self.size && Instant::now() < until {
            let end = self.size.min(reached.plus(Size(CHUNK_BYTES)));
            zero(&file, reached.0..end.0)?;
            reached = end;
        }
        file.sync_all().map(|()| reached)
    }

    fn move_metadata(&self) -> io::Result<()> {
        let (file, is_attached) = open(self.path)?;
        if is_attached || Superblock::read(&file, self.size)?.is_some() {
            return Ok(());
        }
        Superblock::read(&file, self.tail.old_lv)?.map_or(Ok(()), |old| old.move_to(&file, self.size))
    }

    /// Right after `lvextend`: erases a superblock that an earlier owner of the new extents has left at the LV's end,
    /// where DRBD would take it for this copy's.
    ///
    /// # Errors
    /// An I/O error.
    pub fn erase_foreign_superblock(&self) -> io::Result<()> {
        let (file, _) = open(self.path)?;
        let (old, new) = (Superblock::read(&file, self.tail.old_lv)?, Superblock::read(&file, self.size)?);
        // With the same device size it is ours, moved by a reconnect.
        if old.zip(new).is_some_and(|(old, new)| old.device() != new.device()) {
            zero(&file, self.size.minus(Size::PAGE).0..self.size.0)?;
            file.sync_all()?;
        }
        Ok(())
    }

    /// Zeroes the range and its part of the bitmap, and returns how far it got. From `end` on, the LV is zero already.
    fn zero(&self, minor: u32, range: Range<Size>, end: Size) -> io::Result<Size> {
        let Range { start: from, end: mut to } = range;
        let (file, is_attached) = open(self.path)?;
        let moved = Superblock::read(&file, self.size)?.filter(|found| found.device() <= from);
        let old = Superblock::read(&file, self.tail.old_lv)?;
        let Some(metadata) = moved.as_ref().or(old.as_ref()).filter(|metadata| to <= metadata.start()) else {
            return Err(io::Error::other(
                "DRBD has not moved its metadata to the end of the grown LV yet, so the added space is not \
                 zeroed",
            ));
        };
        let zero_unused = |bytes: Range<u64>| {
            let is_unused = match is_attached {
                true => device_size(minor).is_some_and(|now| now.max(metadata.device()) <= from),
                false => metadata.device() == Size(0),
            };
            match is_unused {
                true => zero(&file, bytes.start..bytes.end.min(end.0)),
                false => Err(io::Error::other(
                    "the range added by growing the volume may hold data by now, so it is not zeroed",
                )),
            }
        };
        let until = Instant::now() + Duration::from_millis(TailStep::ZERO_FOR_MS);
        for start in (from.0..to.min(end).0).step_by(CHUNK_BYTES as usize) {
            if is_attached && Instant::now() > until {
                to = Size(start);
                break;
            }
            zero_unused(start..to.0.min(start + CHUNK_BYTES))?;
        }
        // DRBD 9 does not write the bitmap's new pages with `--assume-clean` (`drbd_bm_resize`), and would read
        // whatever the disk had there when it is next attached.
        if let Some(moved) = &moved {
            zero_unused(moved.bitmap_end(from)..moved.bitmap_end(to))?;
        }
        file.sync_all().map(|()| to)
    }
}

/// The disk unmaps the range if it can promise zeroes that way; else the kernel writes them (`blkdev_fallocate`).
pub(super) fn zero(file: &File, range: Range<u64>) -> io::Result<()> {
    if range.is_empty() {
        return Ok(());
    }
    let (start, length) = (range.start.cast_signed(), (range.end - range.start).cast_signed());
    let by = |how| fallocate(file, how | FallocateFlags::FALLOC_FL_KEEP_SIZE, start, length);
    if by(FallocateFlags::FALLOC_FL_PUNCH_HOLE).is_ok() && read(file, range.start, PAGE)? == [0; PAGE] {
        return Ok(());
    }
    Ok(by(FallocateFlags::FALLOC_FL_ZERO_RANGE)?)
}

/// Runs `io` on a buffer that is aligned for `O_DIRECT`.
fn aligned<T>(length: usize, io: impl FnOnce(&mut [u8]) -> T) -> T {
    let mut buffer = vec![0; length + PAGE];
    let start = buffer.as_ptr().align_offset(PAGE);
    io(&mut buffer[start..start + length])
}

fn read(file: &File, at: u64, length: usize) -> io::Result<Vec<u8>> {
    aligned(length, |buffer| file.read_exact_at(buffer, at).map(|()| buffer.to_vec()))
}

fn write(file: &File, at: u64, bytes: &[u8]) -> io::Result<()> {
    aligned(bytes.len(), |buffer| {
        buffer.copy_from_slice(bytes);
        file.write_all_at(buffer, at)
    })
}
