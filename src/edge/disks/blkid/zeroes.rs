//! Whether a disk reads as zeroes wherever something that is worth keeping leaves a mark.
//!
//! | read | because of |
//! |---|---|
//! | the first 16 MiB | nearly everything begins there; LUKS keeps its headers in them, ext with blocks of 1 KiB a first copy |
//! | the last 16 MiB | GPT's copy, two of ZFS's four labels, md 0.90 and 1.0, DRBD, DDF, LDM, HFS+, NILFS2 |
//! | each power of two from 32 MiB | btrfs' copies (64 MiB, 256 GiB), ext's second group (32 or 128 MiB), OCFS2's (1, 4, 16 GiB...), XFS' on disks above 4 TiB (each TiB) |
//! | each 32nd part | XFS' other copies: it makes 4, 8, 16 or 32 equal groups; and whatever else fills a disk |
//!
//! Only zeroes count as nothing. Some flash reads as 0xff once it is erased (SD cards, few NVMe disks), but
//! so does what a bitmap or a careful owner wrote; and there one command by hand costs less than a mistake.
//! Disks that are new or were discarded read as zeroes, as a rule. What must not go in: signatures. blkid
//! knows them.

use std::{
    fmt,
    fs::{self, File, OpenOptions},
    io::{self, Read, Seek, SeekFrom},
    os::unix::fs::{FileTypeExt, OpenOptionsExt},
    path::Path,
};

use holdfast_model::values::size::Size;
use nix::fcntl::OFlag;

const END_BYTES: u64 = 16 << 20;
/// XFS rounds the size of a group up to blocks of 4 KiB, so the 31st begins up to 124 KiB behind the 31st
/// part of the disk.
const SAMPLE_BYTES: u64 = 256 << 10;
const PARTS: u64 = 32;
/// No disk has larger blocks; what is read directly begins and ends with one, in memory too.
const BLOCK_BYTES: u64 = 4096;

#[repr(align(4096))]
struct Buffer([u8; SAMPLE_BYTES as usize]);

/// How [`Found::Nothing`] prints.
pub const NOTHING: &str = "nothing";
/// How [`Found::Data`] begins.
pub const DATA: &str = "data at ";

/// What was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// Zeroes.
    Nothing,
    /// Something else, first at this offset.
    Data(Size),
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Found::Nothing => f.write_str(NOTHING),
            Found::Data(offset) => write!(f, "{DATA}{}", offset.about()),
        }
    }
}

/// Reads a disk, or a file like one, where the table above says: 64 MiB at most. Blocks for as long as the
/// disk does.
pub fn look(device: &Path) -> io::Result<Found> {
    // What the disk has, not what is remembered of it; it also costs a quarter, and leaves the memory to
    // others.
    let is_disk = fs::metadata(device)?.file_type().is_block_device();
    let flags = if is_disk { OFlag::O_DIRECT } else { OFlag::empty() };
    let mut file =
        OpenOptions::new().read(true).custom_flags((flags | OFlag::O_CLOEXEC).bits()).open(device)?;
    let size_bytes = file.seek(SeekFrom::End(0))?;
    if size_bytes == 0 {
        return Err(io::Error::other("it has no size"));
    }
    for (start, length) in areas(size_bytes) {
        if let Some(offset) = first_data(&mut file, start, length)? {
            return Ok(Found::Data(Size(offset)));
        }
    }
    Ok(Found::Nothing)
}

/// Offset and length of each area that is read, for a disk of this size; the second ends with it.
pub fn areas(size_bytes: u64) -> Vec<(u64, u64)> {
    let powers = (25..u64::BITS).map(|shift| 1 << shift).take_while(|start| *start < size_bytes);
    // A group may also begin a bit before: the disk's size is no multiple of a block.
    let parts = (1..PARTS).map(|part| (size_bytes / PARTS * part).saturating_sub(SAMPLE_BYTES / 4));
    let parts = parts.map(|start| start - start % BLOCK_BYTES);
    let ends = [(0, END_BYTES), (size_bytes.saturating_sub(END_BYTES), END_BYTES)];
    let samples = powers.chain(parts).map(|start| (start, SAMPLE_BYTES));
    ends.into_iter().chain(samples).map(|(start, length)| (start, length.min(size_bytes - start))).collect()
}

/// The offset of the first byte in an area that is not zero.
fn first_data(file: &mut File, start: u64, length: u64) -> io::Result<Option<u64>> {
    let zeroes = vec![0; SAMPLE_BYTES as usize];
    let mut buffer = Box::new(Buffer([0; SAMPLE_BYTES as usize]));
    file.seek(SeekFrom::Start(start))?;
    let mut done = 0;
    while done < length {
        let part = &mut buffer.0[..SAMPLE_BYTES.min(length - done) as usize];
        file.read_exact(part)?;
        // Compared as a whole, which is much faster than the search for the one.
        if *part != zeroes[..part.len()] {
            let at = part.iter().position(|byte| *byte != 0).unwrap_or_default();
            return Ok(Some(start + done + at as u64));
        }
        done += part.len() as u64;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::FileExt};

    use tempfile::{NamedTempFile, TempPath};

    use super::*;

    fn sparse(size_bytes: u64) -> (TempPath, File) {
        let (file, path) = NamedTempFile::new().unwrap().into_parts();
        file.set_len(size_bytes).unwrap();
        (path, file)
    }

    #[test]
    fn what_is_read_is_bounded_and_within_the_disk() {
        for size_bytes in [1, 4096, 20 << 20, (300 << 20) + 512, 4 << 30, 30 << 40, u64::MAX >> 1] {
            let areas = areas(size_bytes);
            assert!(areas.iter().all(|(start, length)| *length > 0 && start + length <= size_bytes));
            assert!(areas.iter().map(|(_, length)| length).sum::<u64>() <= 64 << 20, "{size_bytes}");
            assert!(areas.iter().any(|(start, length)| start + length == size_bytes));
            let blocks = [512, BLOCK_BYTES].into_iter().filter(|block| size_bytes % block == 0);
            for block in blocks {
                assert!(areas.iter().all(|(start, length)| (start | length) % block == 0), "{size_bytes}");
            }
        }
    }

    #[test]
    fn one_byte_is_seen_where_copies_lie() {
        let size = 300 << 30;
        let (path, file) = sparse(size);
        assert_eq!(look(&path).unwrap(), Found::Nothing);
        let xfs = |group: u64| (size / 4096).div_ceil(4) * group * 4096;
        for at in [0, 1 << 30, (8 << 20) + 1024, 64 << 20, 128 << 20, 256 << 30, xfs(1), xfs(3), size - 1] {
            file.write_all_at(b"x", at).unwrap();
            assert_eq!(look(&path).unwrap(), Found::Data(Size(at)));
            file.write_all_at(b"\0", at).unwrap();
        }
        assert_eq!(Found::Data(Size(64 << 20)).to_string(), "data at 64M");
    }

    #[test]
    fn what_has_no_size_or_is_not_there_is_an_error() {
        let (path, _) = sparse(0);
        assert!(look(&path).is_err());
        fs::remove_file(&path).unwrap();
        assert!(look(&path).is_err());
    }
}
