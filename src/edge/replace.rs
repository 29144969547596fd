//! Replaces a file whole: a reader sees the old content or the new.

use std::{
    fs::{self, File, Permissions},
    io::{self, ErrorKind, Write},
    os::unix::fs::PermissionsExt,
    path::{self, Path},
};

use tempfile::{Builder, NamedTempFile};

/// The mode of a file that has secrets.
pub const PRIVATE: u32 = 0o600;
/// The mode of any other file, before the umask.
pub const PUBLIC: u32 = 0o666;
/// Ends the name of the file that is written beside it. drbdadm's `*.res` does not match that.
const SUFFIX: &str = ".holdfast-new";

/// The new content is on disk when this returns. The path may have only one writer at a time.
///
/// # Errors
/// An I/O error; the old content then stays, unless only the last sync has failed.
pub fn durably(path: &Path, content: impl AsRef<[u8]>, mode: u32) -> io::Result<()> {
    durably_after(path, content, mode, || Ok(()))
}

/// The same, and `make_way` runs just before the new file takes the name.
pub fn durably_after(
    path: &Path,
    content: impl AsRef<[u8]>,
    mode: u32,
    make_way: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    // The name is fixed, so that power cuts leave one such file at most.
    let mut leftover = path.as_os_str().to_owned();
    leftover.push(SUFFIX);
    match fs::remove_file(leftover) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }

    let new = write_beside(path, content.as_ref(), mode, 0)?;
    make_way()?;
    new.persist(path)?;
    File::open(path::absolute(path)?.with_file_name("."))?.sync_all()
}

/// For a path that may have several writers. A power cut may undo it, and may leave a temporary file.
pub fn among_writers(path: &Path, content: impl AsRef<[u8]>, mode: u32) -> io::Result<()> {
    write_beside(path, content.as_ref(), mode, 6)?.persist(path)?;
    Ok(())
}

fn write_beside(path: &Path, content: &[u8], mode: u32, random_letters: usize) -> io::Result<NamedTempFile> {
    let mut new = Builder::new()
        .prefix(path.file_name().ok_or(ErrorKind::InvalidFilename)?)
        .rand_bytes(random_letters)
        .suffix(SUFFIX)
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(path.with_file_name("."))?;
    new.as_file_mut().write_all(content)?;
    new.as_file().sync_all()?;
    Ok(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_keeps_the_old_content_and_nothing_is_left_beside_it() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("a");
        fs::write(dir.path().join(format!("a{SUFFIX}")), "from before a power cut")?;
        durably(&path, "old", PRIVATE)?;
        assert!(durably_after(&path, "new", PRIVATE, || Err(ErrorKind::StorageFull.into())).is_err());

        assert_eq!(fs::read_to_string(&path)?, "old");
        assert_eq!(fs::metadata(&path)?.permissions().mode() & 0o777, PRIVATE);
        assert_eq!(fs::read_dir(dir.path())?.count(), 1);
        Ok(())
    }
}
