//! Whether other users can influence which program a path leads to. If not, they cannot swap it after the check either.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use nix::{errno::Errno, unistd::geteuid};

/// The kernel's limit, see path_resolution(7).
const LINKS_MAX: usize = 40;
const OTHERS_WRITE: u32 = 0o022;
const STICKY: u32 = 0o1000;

/// The first directory, symlink or file on the way to the absolute `path` that another user can change.
pub(super) fn weak_point(path: &Path) -> io::Result<Option<PathBuf>> {
    let reversed = |path: &Path| Vec::from_iter(path.iter().rev().map(PathBuf::from));
    let (mut dir, mut rest, mut links) = (PathBuf::from("/"), reversed(path), 0);
    while let Some(name) = rest.pop() {
        let next = dir.join(name);
        let (dir_mode, entry) = (fs::metadata(&dir)?.mode(), fs::symlink_metadata(&next)?);
        // In a sticky directory such as /tmp, others cannot replace a subdirectory, but can add hard links to files.
        if dir_mode & OTHERS_WRITE != 0 && !(dir_mode & STICKY != 0 && entry.is_dir()) {
            return Ok(Some(dir));
        }
        if ![0, geteuid().as_raw()].contains(&entry.uid())
            || entry.is_file() && entry.mode() & OTHERS_WRITE != 0
        {
            return Ok(Some(next));
        }
        if !entry.is_symlink() {
            dir = next;
        } else if links < LINKS_MAX {
            links += 1;
            rest.extend(reversed(&fs::read_link(&next)?));
        } else {
            return Err(Errno::ELOOP.into());
        }
    }
    Ok(None)
}
