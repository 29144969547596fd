//! The meta resource's file system on the leader: made once, mounted while this box leads.
//!
//! Why: the store lies on DRBD, so who may write it is decided by who is Primary; opening and closing it is
//! promoting and mounting, unmounting and demoting, in this order and nothing half. These calls block for
//! seconds: they belong to the store's own thread. What must not go in: what lies in the file system
//! (edge/store.rs), who leads (core).

use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use holdfast_model::{
    drbd::numbers::{META_MINOR, META_NAME},
    intent::META_BLOCK_BYTES,
    step::{StepClass, StepError},
    storage::disk::Opinion,
};
use nix::{
    errno::Errno,
    mount::{MntFlags, MsFlags, mount, umount2},
};

use super::Drbd;
use crate::{
    disks::blkid,
    run::{Programs, RunError, Tool, run},
    system::mountinfo::{self, Mount},
};

/// Where it is mounted.
pub const MOUNT_POINT: &str = "/run/holdfast/meta";
/// 128 MiB, written through a link; an emulated machine under load takes 15 s.
const MKFS_DEADLINE: Duration = Duration::from_secs(120);
const FILE_SYSTEM: &str = "ext4";

/// Why the store's place is not there. Each is a sentence.
#[derive(Debug, thiserror::Error)]
pub enum MetaError {
    /// DRBD does not let this box be Primary, or not be it any more.
    #[error("the meta resource (holdfast-meta, the cluster store): {0}")]
    Drbd(#[from] StepError),
    /// It has content that is not the store's.
    #[error(
        "the meta resource (holdfast-meta, the cluster store) holds {0}, not the store's file system: left \
         unchanged"
    )]
    Foreign(String),
    /// It should have the store on it.
    #[error(
        "the meta resource (holdfast-meta, the cluster store) is empty, although this cluster already \
         exists: left unchanged"
    )]
    Empty,
    /// What it has could not be found out.
    #[error(
        "what the meta resource (holdfast-meta, the cluster store) contains could not be determined: {0}"
    )]
    Unsure(String),
    /// It cannot be given back yet.
    #[error(
        "the meta resource (holdfast-meta, the cluster store) is frozen: this box can demote it only when \
         its I/O resumes or fails"
    )]
    Frozen,
    /// mkfs failed.
    #[error("making the store's file system: {0}")]
    Make(#[from] RunError),
    /// Something else is mounted in its place.
    #[error("{MOUNT_POINT} has something else mounted on it ({0}): unmount it")]
    Taken(String),
    /// A system call failed.
    #[error("{what}: {cause}")]
    System {
        /// What was tried.
        what: &'static str,
        /// The system's words.
        cause: io::Error,
    },
}

/// The meta resource's place on this box.
pub struct Meta {
    programs: Arc<Programs>,
    drbd: Drbd,
    device: PathBuf,
    place: PathBuf,
}

impl Meta {
    /// With programs as found at start.
    pub fn new(programs: Arc<Programs>) -> Self {
        Self {
            drbd: Drbd::new(Arc::clone(&programs)),
            programs,
            device: PathBuf::from(format!("/dev/drbd{META_MINOR}")),
            place: PathBuf::from(MOUNT_POINT),
        }
    }

    /// Makes this box Primary and mounts the file system; makes one before only if the cluster is being
    /// founded (`found`) and the device holds nothing at all. What was done already is not done again.
    pub fn open(&self, found: bool) -> Result<PathBuf, MetaError> {
        self.drbd.promote(META_NAME)?;
        if self.is_mounted()? {
            return Ok(self.place.clone());
        }
        let device = self.device.display().to_string();
        match blkid::probe(&self.programs, &device) {
            Opinion::Found(what) if what == FILE_SYSTEM => {}
            Opinion::Found(what) => return Err(MetaError::Foreign(what)),
            Opinion::Unsure(why) => return Err(MetaError::Unsure(why)),
            Opinion::Clean if !found => return Err(MetaError::Empty),
            Opinion::Clean => self.make(&device)?,
        }
        let folder = fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.place);
        folder.map_err(|cause| MetaError::System {
            what: "making the mount point for the cluster store",
            cause,
        })?;
        let flags = MsFlags::MS_NOATIME | MsFlags::MS_NODEV | MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
        // After an error nothing more may be acknowledged: read-only makes the next write say so.
        let options = Some("errors=remount-ro");
        mount(Some(&self.device), &self.place, Some(FILE_SYSTEM), flags, options).map_err(|errno| {
            MetaError::System {
                what: "mounting the meta resource (holdfast-meta, the cluster store)",
                cause: errno.into(),
            }
        })?;
        // The mounted root's own mode counts: keys and secrets lie in there.
        fs::set_permissions(&self.place, fs::Permissions::from_mode(0o700)).map_err(|cause| {
            MetaError::System {
                what: "restricting access to the meta resource (holdfast-meta, the cluster store)",
                cause,
            }
        })?;
        Ok(self.place.clone())
    }

    /// Unmounts it and makes this box Secondary. An error leaves it mounted, or Primary: call again.
    ///
    /// While its I/O is frozen (8.4) neither can be waited for: then it is only taken out of the tree, and
    /// its device is let go of when the I/O has ended. `stuck`: the store's thread hangs in it.
    pub fn close(&self, stuck: bool) -> Result<(), MetaError> {
        let frozen = self.drbd.is_frozen(META_NAME);
        if self.is_mounted()? {
            let waits = stuck || !matches!(frozen, Ok(false));
            let flags = if waits { MntFlags::MNT_DETACH } else { MntFlags::empty() };
            umount2(&self.place, flags).map_err(|errno: Errno| MetaError::System {
                what: "unmounting the meta resource (holdfast-meta, the cluster store)",
                cause: errno.into(),
            })?;
        }
        if frozen? {
            return Err(MetaError::Frozen);
        }
        match self.drbd.demote_for_peers(META_NAME) {
            Err(error) if error.class == StepClass::Gone => Ok(()),
            result => Ok(result?),
        }
    }

    /// Not lazily: nothing of it is left to be written by background work when the leader moves. The store
    /// needs few inodes, and none for root.
    fn make(&self, device: &str) -> Result<(), MetaError> {
        let cmd = self.programs.cmd(Tool::MkfsExt4, MKFS_DEADLINE).args(["-q", "-L", META_NAME, "-m", "0"]);
        let cmd = cmd.args(["-b", &META_BLOCK_BYTES.to_string()]);
        let cmd = cmd.args(["-N", "1024", "-E", "lazy_itable_init=0,lazy_journal_init=0,nodiscard", device]);
        log::info!("making the store's file system on {device}");
        run(&cmd)?;
        Ok(())
    }

    fn is_mounted(&self) -> Result<bool, MetaError> {
        let failed = |cause| MetaError::System { what: "reading the mount table", cause };
        let all = mountinfo::of("self").map_err(failed)?;
        let Some(top) = mounted_on(&all, &self.place) else { return Ok(false) };
        let device = fs::metadata(&self.device).map_err(failed)?;
        if top.device == device.rdev() { Ok(true) } else { Err(MetaError::Taken(top.number())) }
    }
}

/// The last mount on `place`, which hides the others.
fn mounted_on<'a>(all: &'a [Mount], place: &Path) -> Option<&'a Mount> {
    all.iter().rfind(|mount| mount.place == place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_mounted_in_a_place_is_the_last_that_was() {
        let mountinfo = "1 0 254:1 / / rw - ext4 /dev/vda1 rw\n\
                         2 1 147:999 / /run/holdfast/meta rw - ext4 /dev/drbd999 rw\n\
                         broken\n\
                         3 1 0:42 / /run/holdfast/meta rw - tmpfs tmpfs rw\n";
        let number = |place| mounted_on(&mountinfo::parse(mountinfo), Path::new(place)).map(Mount::number);
        assert_eq!(number("/"), Some("254:1".into()));
        assert_eq!(number(MOUNT_POINT), Some("0:42".into()));
        assert_eq!(number("/run"), None);
    }
}
