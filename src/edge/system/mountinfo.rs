//! A process's mounts, from proc_pid_mountinfo(5). Reading them touches no device.

use std::{fs, io, path::PathBuf};

use nix::sys::stat::{major, makedev, minor};
use procfs_core::process::MountInfo;

/// One line.
pub struct Mount {
    /// Unique among the mounts of all namespaces.
    pub id: u64,
    /// The id of the mount that it lies on.
    pub parent: u64,
    /// As `st_dev`.
    pub device: u64,
    /// The mount point.
    pub place: PathBuf,
    /// The mount point as the kernel and fstab write it: a space is `\040`.
    pub escaped_place: String,
    /// The file system type.
    pub kind: String,
    /// Usually the device's path.
    pub source: String,
    /// The mount is read-write, but its file system is read-only.
    pub refuses_writes: bool,
}

impl Mount {
    /// The device as `MAJOR:MINOR`.
    pub fn number(&self) -> String {
        format!("{}:{}", major(self.device), minor(self.device))
    }
}

/// In the order of mounting. `process`: a pid, or `self`. An error names the file.
pub fn of(process: &str) -> io::Result<Vec<Mount>> {
    let path = format!("/proc/{process}/mountinfo");
    let bytes = fs::read(&path).map_err(|error| io::Error::new(error.kind(), format!("{path}: {error}")))?;
    Ok(parse(&String::from_utf8_lossy(&bytes)))
}

/// Skips malformed lines.
pub fn parse(text: &str) -> Vec<Mount> {
    text.lines().filter_map(parse_line).collect()
}

fn parse_line(line: &str) -> Option<Mount> {
    let line = MountInfo::from_line(line).ok()?;
    let (major, minor) = line.majmin.split_once(':')?;
    let escaped_place = line.mount_point.to_str()?.to_owned();
    Some(Mount {
        id: line.mnt_id.try_into().ok()?,
        parent: line.pid.try_into().ok()?,
        device: makedev(major.parse().ok()?, minor.parse().ok()?),
        place: escaped_place.replace("\\040", " ").replace("\\134", "\\").into(),
        escaped_place,
        refuses_writes: line.mount_options.contains_key("rw") && line.super_options.contains_key("ro"),
        kind: line.fs_type,
        source: line.mount_source.unwrap_or_default(),
    })
}
