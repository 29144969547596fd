//! Mounts, grows and unmounts a volume's ext4 or XFS. Never formats or repairs it. Errors are sentences.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Read,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use holdfast_edge::{
    run::NO_DEADLINE,
    system::{mountinfo, mounts},
};
use holdfast_model::{service::Config, values::service::MountPoint};
use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sys::signal::Signal,
    unistd::Pid,
};

use super::{holders, system::call};

/// Between SIGTERM and SIGKILL.
const KILL_AFTER: Duration = Duration::from_secs(5);
/// Less unused space than this is not worth growing into.
const SLACK_BYTES: u64 = 1 << 20;
/// The options that mount(8) turns into flags, each with its opposite. The kernel parses all others.
const FLAGS: [(&str, &str, MsFlags); 13] = [
    ("defaults", "_netdev", MsFlags::empty()),
    ("auto", "nouser", MsFlags::empty()),
    ("ro", "rw", MsFlags::MS_RDONLY),
    ("nosuid", "suid", MsFlags::MS_NOSUID),
    ("nodev", "dev", MsFlags::MS_NODEV),
    ("noexec", "exec", MsFlags::MS_NOEXEC),
    ("noatime", "atime", MsFlags::MS_NOATIME),
    ("nodiratime", "diratime", MsFlags::MS_NODIRATIME),
    ("relatime", "norelatime", MsFlags::MS_RELATIME),
    ("strictatime", "nostrictatime", MsFlags::MS_STRICTATIME),
    ("iversion", "noiversion", MsFlags::MS_I_VERSION),
    ("silent", "loud", MsFlags::MS_SILENT),
    ("nosymfollow", "symfollow", MsFlags::from_bits_retain(256)),
];

/// Why the volume or its mount point is not free for the service: a clause that follows the box's name.
pub fn lacks(config: &Config) -> Option<String> {
    let (point, minors) = (config.spec.mount.as_ref(), Vec::from_iter(config.minors.values().copied()));
    let fstab = fs::read("/etc/fstab").unwrap_or_default();
    mounts::at_boot(&String::from_utf8_lossy(&fstab), &minors, point.map(MountPoint::as_str))
        .map(|place| format!("mounts {place:?} at boot: remove that line from /etc/fstab"))
        .or_else(|| resolve(point?).err())
}

/// The mount point without symbolic links, if it is free. The error is a clause that follows the box's name.
pub fn resolve(point: &MountPoint) -> Result<PathBuf, String> {
    let mounts = mountinfo::of("self").map_err(|why| format!("cannot read {why}"))?;
    let check_free = |path: &Path| match mounts.iter().find(|mount| mount.place.starts_with(path)) {
        Some(used) => {
            Err(format!("has {:?} mounted already: unmount it, or choose another mount point", used.place))
        }
        None => Ok(()),
    };
    // First by name, so that a mount that hangs there is not touched.
    let path = Path::new(point.as_str());
    check_free(path)?;
    let existing = path.ancestors().find(|above| above.symlink_metadata().is_ok()).unwrap_or(path);
    let Some(mut real) = existing.canonicalize().ok().filter(|real| real.is_dir()) else {
        return Err(format!(
            "has {existing:?}, which is not a directory: remove it, or choose another mount point"
        ));
    };
    real.extend(path.components().skip(existing.components().count()));
    if MountPoint::parse(&real.to_string_lossy()).is_err() {
        return Err(format!(
            "resolves {path:?} to {real:?}, which is not allowed: choose another mount point"
        ));
    }
    check_free(&real).map(|()| real)
}

/// The type and the size in bytes, from `xfs_dsb` (xfs_format.h) or `ext4_super_block` (ext4.h).
fn identify(head: &[u8; 2048]) -> Option<(&'static str, u64)> {
    let word = |at: usize| -> [u8; 4] { std::array::from_fn(|byte| head[at + byte]) };
    if head.starts_with(b"XFSB") {
        let [block_bytes, high, low] = [4, 8, 12].map(|at| u64::from(u32::from_be_bytes(word(at))));
        return Some(("xfs", block_bytes.saturating_mul(high << 32 | low)));
    }
    let [low, block_shift, magic, high] =
        [0x4, 0x18, 0x38, 0x150].map(|at| u64::from(u32::from_le_bytes(word(1024 + at))));
    (magic & 0xffff == 0xef53)
        .then(|| ("ext4", (high << 32 | low).saturating_mul(1024 << block_shift.min(6))))
}

/// A file system that this process has mounted.
pub struct Filesystem {
    device: PathBuf,
    number: u64,
    kind: &'static str,
    size_bytes: u64,
    /// The mount point.
    pub place: PathBuf,
}

impl Filesystem {
    /// Creates the mount point if it is missing. Blocks while the journal is replayed.
    pub fn mount(device: &Path, place: &Path, options: &[&str]) -> Result<Self, String> {
        let mut head = [0; 2048];
        let read = File::open(device).and_then(|mut file| file.read_exact(&mut head).and(file.metadata()));
        let number = read.map_err(|error| format!("{} cannot be read: {error}", device.display()))?.rdev();
        let (kind, size_bytes) = identify(&head).ok_or(
            "the volume has no ext4 or XFS file system: write none into serve-on to stop the service, then \
             run mkfs if the volume is new",
        )?;
        // A clone has its origin's UUID.
        let (mut flags, mut data) = (MsFlags::empty(), if kind == "xfs" { vec!["nouuid"] } else { vec![] });
        // `dirsync` leaves out chmod, chown and truncate. XFS can sync those too, and ext4 can only commit sooner.
        if options.contains(&"dirsync") {
            data.push(if kind == "xfs" { "wsync" } else { "commit=1" });
        }
        for option in options {
            match FLAGS.iter().find(|(on, off, _)| option == on || option == off) {
                Some((on, _, flag)) => flags.set(*flag, option == on),
                None => data.push(option),
            }
        }
        let data = data.join(",");
        fs::create_dir_all(place).map_err(|error| format!("{place:?} cannot be created: {error}"))?;
        mount(Some(device), place, Some(kind), flags, Some(data.as_str())).map_err(|error| {
            format!(
                "the volume's {kind} cannot be mounted ({}): see dmesg, and check options= in the volume's \
                 `serve` file",
                error.desc()
            )
        })?;
        let size_bytes = if flags.contains(MsFlags::MS_RDONLY) { u64::MAX } else { size_bytes };
        Ok(Self { device: device.into(), number, kind, size_bytes, place: place.into() })
    }

    /// Fails if it was unmounted.
    pub fn check(&self) -> Result<(), String> {
        let Ok(mounts) = mountinfo::of("self") else { return Ok(()) };
        let found = mounts.iter().find(|mount| mount.device == self.number && mount.place == self.place);
        found.map(drop).ok_or_else(|| format!("something else unmounted {:?}", self.place))
    }

    /// Fills a device that is larger than the file system.
    pub fn grow(&mut self, device_bytes: u64) -> Result<(), String> {
        if device_bytes.saturating_sub(self.size_bytes) >= SLACK_BYTES {
            match self.kind {
                "xfs" => call("xfs_growfs", &["-d", &self.place.to_string_lossy()], NO_DEADLINE),
                _ => call("resize2fs", &[&self.device.to_string_lossy()], NO_DEADLINE),
            }?;
            log::info!("the file system has grown to {device_bytes} bytes");
            self.size_bytes = device_bytes;
        }
        Ok(())
    }
}

/// Writes back the cache of a device and of its file system. Unlike syncfs(2), BLKFLSBUF needs no mount point, so it
/// also reaches a file system that only another mount namespace still has.
pub fn flush(device: &Path) -> Result<(), String> {
    call("blockdev", &["--flushbufs", &device.to_string_lossy()], NO_DEADLINE).map(drop)
}

/// Repeated attempts to unmount a device.
#[derive(Default)]
pub struct Unmounting {
    busy_since: Option<Instant>,
    sent: BTreeMap<Pid, Signal>,
}

impl Unmounting {
    /// Unmounts the device with this `st_dev` wherever it is mounted. If it is busy, its users are signalled
    /// and the error names them.
    pub fn attempt(&mut self, device: u64) -> Result<(), String> {
        loop {
            let all = mountinfo::of("self").map_err(|error| error.to_string())?;
            let Some(last) = all.iter().rfind(|mount| mount.device == device) else { return Ok(()) };
            let (place, above) = (&last.place, all.iter().find(|mount| mount.parent == last.id));
            // The path would name another file system if that is mounted on top.
            match above.map_or_else(|| umount2(place, MntFlags::UMOUNT_NOFOLLOW), |_| Err(nix::Error::EBUSY))
            {
                Ok(()) => continue,
                Err(nix::Error::EBUSY) => {}
                Err(error) => return Err(format!("{place:?} cannot be unmounted: {}", error.desc())),
            }
            let users = self.evict(device);
            let holder = above.map_or(users, |above| format!("the mount on {:?}", above.place));
            return Err(format!("{place:?} is kept busy by {holder}"));
        }
    }

    /// Sends the file system's users SIGTERM, and in later calls SIGKILL. Returns their names.
    pub fn evict(&mut self, device: u64) -> String {
        let users = holders::users(device);
        let is_late = self.busy_since.get_or_insert_with(Instant::now).elapsed() >= KILL_AFTER;
        let (names, signal) =
            (holders::named(&users), if is_late { Signal::SIGKILL } else { Signal::SIGTERM });
        for pid in users.into_iter().filter(|pid| self.sent.insert(*pid, signal) != Some(signal)) {
            holders::signal(pid, signal);
        }
        names
    }
}
