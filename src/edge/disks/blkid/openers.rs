//! Whether another program has a disk open. QEMU and `dd` do not use `O_EXCL`, and to list other processes' descriptors
//! would need `CAP_SYS_PTRACE`.
//!
//! The kernel drops a disk's page cache when its last opener closes it (`blkdev_put_whole` in block/bdev.c). So a block that
//! is still cached after our own close shows another opener, in any namespace.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::FileTypeExt,
    path::Path,
    thread::sleep,
    time::Duration,
};

use nix::{
    fcntl::{PosixFadviseAdvice, posix_fadvise},
    sys::resource::{UsageWho, getrusage},
};

/// udev and LVM open each disk for a moment, so only an opener that outlasts all tries counts.
const TRIES: usize = 10;
const PAUSE: Duration = Duration::from_millis(300);

/// Takes three seconds if it is so. False for anything but a block device.
///
/// # Errors
/// The disk cannot be read.
pub fn is_held_open(device: &Path) -> io::Result<bool> {
    if !fs::metadata(device)?.file_type().is_block_device() {
        return Ok(false);
    }

    for _ in 0..TRIES {
        if !keeps_cache(device)? {
            return Ok(false);
        }
        sleep(PAUSE);
    }
    Ok(true)
}

fn keeps_cache(device: &Path) -> io::Result<bool> {
    let first = File::open(device)?;
    posix_fadvise(&first, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;

    // A kernel without I/O accounting counts neither read.
    Ok(reads_disk(first)? && !reads_disk(File::open(device)?)?)
}

/// Reads the first byte and closes the file. False: it came from the cache.
fn reads_disk(mut file: File) -> io::Result<bool> {
    let blocks = || getrusage(UsageWho::RUSAGE_THREAD).map(|usage| usage.block_reads());
    let before = blocks()?;
    file.read_exact(&mut [0])?;
    Ok(blocks()? > before)
}
