//! A process's mounts, from proc_pid_mountinfo(5). Reading them touches no device.

use std::{fs, path::PathBuf};

use nix::sys::stat::makedev;

/// One line.
pub struct Mounted {
    /// Unique among the mounts of all namespaces.
    pub id: u64,
    /// The id of the mount that it lies on.
    pub parent: u64,
    /// As `st_dev`.
    pub device: u64,
    pub place: PathBuf,
}

/// In the order of mounting. `process`: a pid, or `self`.
pub fn of(process: &str) -> Result<Vec<Mounted>, String> {
    let parse = |line: &str| {
        let mut words = line.split(' ');
        let (id, parent) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let (major, minor) = words.next()?.split_once(':')?;
        let place = words.nth(1)?.replace("\\040", " ").replace("\\134", "\\").into();
        Some(Mounted { id, parent, device: makedev(major.parse().ok()?, minor.parse().ok()?), place })
    };
    let path = format!("/proc/{process}/mountinfo");
    let bytes = fs::read(&path).map_err(|error| format!("{path}: {error}"))?;
    Ok(String::from_utf8_lossy(&bytes).lines().filter_map(parse).collect())
}
