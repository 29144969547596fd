//! The processes that keep a volume busy.
//!
//! Open files are compared by mount id. stat(2) would hang on any process's dead NFS mount, and fails on an XFS
//! that has shut down.

use std::{
    fs::{self, File},
    os::{fd::AsRawFd, unix::fs::OpenOptionsExt},
    path::{Path, PathBuf},
};

use holdfast_edge::system::mountinfo;
use nix::{
    libc,
    sys::{
        signal::{Signal, kill},
        stat::{major, minor},
    },
    unistd::{Pid, getpid},
};

const NAMED_MAX: usize = 4;

fn entries(dir: String) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn processes() -> impl Iterator<Item = Pid> {
    entries("/proc".into()).filter_map(|path| path.file_name()?.to_str()?.parse().ok().map(Pid::from_raw))
}

fn read(pid: Pid, file: &str) -> String {
    String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default()).into_owned()
}

fn mount_id(fdinfo: impl AsRef<Path>) -> Option<u64> {
    fs::read_to_string(fdinfo)
        .ok()?
        .lines()
        .find_map(|line| line.strip_prefix("mnt_id:")?.trim().parse().ok())
}

fn mounts_of(pid: Pid, device: u64) -> Vec<u64> {
    let all = mountinfo::of(&pid.to_string()).unwrap_or_default();
    all.iter().filter(|mount| mount.device == device).map(|mount| mount.id).collect()
}

/// Those with an open or mapped file, or their working or root directory, on this device's file system.
pub fn users(device: u64) -> Vec<Pid> {
    let (here, number) =
        (mounts_of(getpid(), device), format!("{:02x}:{:02x}", major(device), minor(device)));
    let is_user = |pid: &Pid| {
        let maps = read(*pid, "maps");
        if maps.is_empty() {
            return false; // a kernel thread
        }
        let directories = ["cwd", "root"].into_iter().filter_map(|link| {
            let dir = File::options()
                .read(true)
                .custom_flags(libc::O_PATH)
                .open(format!("/proc/{pid}/{link}"))
                .ok()?;
            mount_id(format!("/proc/self/fdinfo/{}", dir.as_raw_fd()))
        });
        let mut used = directories.chain(entries(format!("/proc/{pid}/fdinfo")).filter_map(mount_id));
        let there = mounts_of(*pid, device);
        used.any(|id| here.contains(&id) || there.contains(&id))
            || maps.lines().any(|line| line.split(' ').nth(3) == Some(&number))
    };
    processes().filter(is_user).collect()
}

/// Those that have the device itself open, or mounted in another namespace.
pub fn of_device(path: &Path, device: u64) -> Vec<Pid> {
    let here = mounts_of(getpid(), device);
    let holds = |pid: &Pid| {
        entries(format!("/proc/{pid}/fd")).any(|fd| fs::read_link(fd).is_ok_and(|target| target == path))
            || mounts_of(*pid, device).iter().any(|id| !here.contains(id))
    };
    processes().filter(holds).collect()
}

/// Spares init, this process, and the daemon, which uses the file system while it takes a snapshot.
pub fn signal(pid: Pid, signal: Signal) {
    let is_daemon = read(pid, "cgroup").lines().any(|line| line.ends_with("/holdfast.service"));
    let name = named(&[pid]);
    if pid.as_raw() > 1 && pid != getpid() && !is_daemon && kill(pid, signal).is_ok() {
        log::warn!("sent {signal} to {name}, which uses the file system");
    }
}

/// Like `bash (pid 812), less (pid 840)`.
pub fn named(pids: &[Pid]) -> String {
    let name = |pid: &Pid| format!("{} (pid {pid})", read(*pid, "comm").trim_end().escape_debug());
    let names = pids.iter().take(NAMED_MAX).map(name).collect::<Vec<_>>().join(", ");
    match pids.len() {
        0 => "the kernel: see losetup, lsblk, swapon and exportfs to find what uses it".to_owned(),
        1..=NAMED_MAX => names,
        all => format!("{names} and {} more", all - NAMED_MAX),
    }
}
