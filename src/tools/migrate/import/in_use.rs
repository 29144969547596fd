//! Finds what may write to a source. An exclusive open finds only mounts and stacked devices, not guests.

use std::{
    fs::{self, File, Metadata},
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
};

use nix::{
    fcntl::{FcntlArg, fcntl},
    libc,
};

/// QEMU locks this byte of an image while it may write, and the other while nobody else may.
const QEMU_WRITES: libc::off_t = 101;
const QEMU_FORBIDS_WRITES: libc::off_t = 201;

fn entries(dir: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn line(path: PathBuf) -> String {
    fs::read_to_string(path).unwrap_or_default().trim_end().to_owned()
}

/// Also keeps QEMU from starting to write while the file is open. This reaches other machines over NFS.
fn is_locked(file: &File) -> bool {
    let byte = |l_start, kind| libc::flock { l_type: kind as _, l_whence: 0, l_start, l_len: 1, l_pid: 0 };
    let mut writer = byte(QEMU_WRITES, libc::F_WRLCK);
    // Not every file system has locks.
    let _ = fcntl(file, FcntlArg::F_OFD_SETLK(&byte(QEMU_FORBIDS_WRITES, libc::F_RDLCK)));
    fcntl(file, FcntlArg::F_OFD_GETLK(&mut writer)).is_ok() && i32::from(writer.l_type) != libc::F_UNLCK
}

/// A writer of this file or block device, in words. `path` is canonical.
pub(super) fn writer(file: &File, about: &Metadata, path: &Path) -> Option<String> {
    let identity = |it: &Metadata| {
        if it.file_type().is_block_device() { (it.rdev(), None) } else { (it.dev(), Some(it.ino())) }
    };
    // Names come first, because stat(2) of an unrelated file can hang on a dead mount.
    let is_source = |name: &Path, link: &Path| {
        (name.starts_with("/dev") || name.file_name() == path.file_name())
            && fs::metadata(link).is_ok_and(|it| identity(&it) == identity(about))
    };
    let writes = |fd: PathBuf| {
        fs::read_link(&fd).is_ok_and(|name| is_source(&name, &fd))
            && fs::symlink_metadata(&fd).is_ok_and(|link| link.mode() & libc::S_IWUSR != 0)
    };
    if let Some(process) = entries("/proc").find(|it| !it.is_symlink() && entries(it.join("fd")).any(writes))
    {
        return Some(format!("process {} ({})", process.file_name()?.display(), line(process.join("comm"))));
    }
    let is_loop = |device: &PathBuf| {
        let backing = PathBuf::from(line(device.join("loop/backing_file")));
        is_source(&backing, &backing) && line(device.join("ro")) == "0"
    };
    if let Some(device) = entries("/sys/block").find(is_loop) {
        return Some(format!("/dev/{}", device.file_name()?.display()));
    }
    is_locked(file).then(|| "a program that has locked it, possibly on another machine".to_owned())
}
