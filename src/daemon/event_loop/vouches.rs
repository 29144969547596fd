//! The file that keeps this box's [vouches](holdfast_core::stale::vouching) through a power cut, as JSON.
//!
//! holdfast.service deletes it whenever the daemon ends, because the kernel then continues to vote unobserved. A daemon that was
//! started in another way has no such file.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::mpsc::{Sender, channel},
};

use holdfast_edge::replace;
use holdfast_model::report::vouch::Vouches;

/// Where the unit has the file.
pub fn path() -> Option<PathBuf> {
    std::env::var_os("HOLDFAST_VOUCHES").map(PathBuf::from)
}

/// A missing or damaged file vouches for nothing.
pub fn read(path: &Path) -> Vouches {
    fs::read(path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

/// Starts the thread that writes the newest records. It ends when the sender is dropped.
///
/// # Errors
/// The system has no thread left.
pub fn start(path: Option<PathBuf>) -> io::Result<Sender<Vouches>> {
    let (sender, queue) = channel();
    let Some(path) = path else { return Ok(sender) };
    std::thread::Builder::new().name("vouches".to_owned()).spawn(move || {
        for first in &queue {
            if let Err(error) = write(&path, &queue.try_iter().last().unwrap_or(first)) {
                log::error!("{} cannot be written: {error}", path.display());
            }
        }
    })?;
    Ok(sender)
}

/// If that fails, as on a full disk, the stale records are erased.
fn write(path: &Path, records: &Vouches) -> io::Result<()> {
    replace::durably(path, serde_json::to_string(records)?, replace::PRIVATE).or_else(|error| {
        fs::File::create(path)?.sync_all()?;
        Err(error)
    })
}

#[cfg(test)]
mod tests {
    use holdfast_model::report::vouch::Vouch;

    use super::*;

    #[test]
    fn a_failed_write_leaves_no_stale_record() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("vouches");
        let records = Vouches::from_iter([(
            "db".to_owned(),
            Vouch { legs: 7, copies: [0, 1].into(), survived: false },
        )]);
        write(&path, &records).unwrap();
        assert_eq!(read(&path), records);
        fs::create_dir(dir.path().join("vouches.holdfast-new")).unwrap();
        write(&path, &records).unwrap_err();
        assert!(read(&path).is_empty());
    }
}
