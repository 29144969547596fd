//! A mark on a disk that holdfast made blank without zeroing all of it. The pool that claims the disk next, on any
//! box, wipes it. The mark is in the first extent, where the probe for blank disks does not read.

use std::{
    fs::File,
    io::{self, Seek, SeekFrom},
    os::unix::fs::FileExt,
    path::Path,
};

use super::{blkid::zeroes::areas, zero};

const MARK: &[u8] = b"holdfast: this disk has old data\n";

/// The probe's samples are at least 8 MiB apart, so it reads at most one of the two places.
fn offset(size_bytes: u64) -> u64 {
    const FIRST: u64 = 17 << 20;
    let is_read = areas(size_bytes).iter().any(|(start, length)| (*start..start + length).contains(&FIRST));
    if is_read { 19 << 20 } else { FIRST }
}

/// Marks a disk, and zeroes what the probe reads.
///
/// # Errors
/// An I/O error, or EBUSY if the disk is in use.
pub fn make_blank(device: &Path) -> io::Result<()> {
    let (file, size_bytes) = zero::open(device)?;
    file.write_all_at(MARK, offset(size_bytes))?;
    file.sync_all()?;
    drop(file);
    zero::at(device, areas)
}

/// Whether a blank disk may have old data: it has the mark, or is unreadable. Versions before 0.3.0 left no mark, so
/// this also looks halfway between the probe's samples.
pub fn is_marked(device: &Path) -> bool {
    let is_zero = File::open(device).and_then(|mut file| {
        let (size_bytes, mut block) = (file.seek(SeekFrom::End(0))?, [0; 4096]);
        let mut places = (1..64).step_by(2).map(|part| size_bytes / 64 * part).chain([offset(size_bytes)]);
        Ok(places.all(|at| file.read_exact_at(&mut block, at).is_ok() && block == [0; 4096]))
    });
    !is_zero.unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disks::blkid::zeroes::{Found, look};

    #[test]
    fn a_marked_disk_is_blank() -> io::Result<()> {
        // With 544 MiB, the probe reads the first place.
        for mib in [256, 544] {
            let disk = tempfile::NamedTempFile::new()?;
            disk.as_file().set_len(mib << 20)?;
            assert!(!is_marked(disk.path()));
            make_blank(disk.path())?;
            assert_eq!((is_marked(disk.path()), look(disk.path())?), (true, Found::Nothing));
        }
        Ok(())
    }
}
