//! Which programs holdfast needs and where they are, looked up once at start.
//!
//! What must not go in: starting them (run.rs).

use super::{Cmd, Recorder};
use std::{
    fs::File,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// Where programs are looked for; never in the environment's PATH.
pub(super) const FOLDERS: [&str; 4] = ["/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/// The full path of a program, if it is installed.
pub fn find(file: &str) -> Option<PathBuf> {
    FOLDERS.iter().map(|folder| Path::new(folder).join(file)).find(|path| path.is_file())
}

/// The programs holdfast needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tool {
    /// All of LVM in one program: `lvm lvcreate ...`.
    Lvm,
    /// What LVM leaves in the kernel of disks that are gone.
    Dmsetup,
    /// DRBD by configuration file.
    Drbdadm,
    /// DRBD's kernel interface.
    Drbdsetup,
    /// DRBD's metadata.
    Drbdmeta,
    /// Signatures on a device.
    Blkid,
    /// Takes signatures off a device.
    Wipefs,
    /// The file system of the meta resource.
    MkfsExt4,
}

impl Tool {
    pub(super) const ALL: [Tool; 8] = [
        Tool::Lvm,
        Tool::Dmsetup,
        Tool::Drbdadm,
        Tool::Drbdsetup,
        Tool::Drbdmeta,
        Tool::Blkid,
        Tool::Wipefs,
        Tool::MkfsExt4,
    ];

    /// File name and the Debian package that brings it.
    fn file_and_package(self) -> (&'static str, &'static str) {
        match self {
            Tool::Lvm => ("lvm", "lvm2"),
            Tool::Dmsetup => ("dmsetup", "dmsetup"),
            Tool::Drbdadm => ("drbdadm", "drbd-utils"),
            Tool::Drbdsetup => ("drbdsetup", "drbd-utils"),
            Tool::Drbdmeta => ("drbdmeta", "drbd-utils"),
            Tool::Blkid => ("blkid", "util-linux"),
            Tool::Wipefs => ("wipefs", "util-linux"),
            Tool::MkfsExt4 => ("mkfs.ext4", "e2fsprogs"),
        }
    }
}

/// holdfast itself. Not by its name: that may be a newer one by now.
pub const OWN: &str = "/proc/self/exe";

/// A program that is not installed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file} is not in /usr/sbin, /usr/bin, /sbin or /bin: install the package {package}")]
pub struct MissingProgram {
    /// Its file name.
    pub file: &'static str,
    /// The Debian package that brings it.
    pub package: &'static str,
}

/// Full paths of all programs, looked up once at start.
#[derive(Clone, Debug)]
pub struct Programs {
    paths: Vec<(Tool, PathBuf)>,
    own: PathBuf,
    recorder: Option<Arc<Recorder>>,
    held: Option<Arc<File>>,
    /// The module is a DRBD 9 that poses as 8.4. drbd-utils from 9.36 would drive it as 9.
    poses_as_84: bool,
}

impl Programs {
    /// Looks every program up; the first that is missing is the error.
    pub fn resolve() -> Result<Programs, MissingProgram> {
        let find = |tool: Tool| {
            let (file, package) = tool.file_and_package();
            find(file).map(|path| (tool, path)).ok_or(MissingProgram { file, package })
        };
        let paths = Tool::ALL.into_iter().map(find).collect::<Result<_, _>>()?;
        let poses_as_84 =
            std::fs::read_to_string("/proc/drbd").is_ok_and(|said| said.contains("(compat 8.4)"));
        Ok(Programs { paths, own: OWN.into(), recorder: None, held: None, poses_as_84 })
    }

    /// The same programs; holdfast itself is this file. For tests, which are another program.
    pub fn with_own(self, own: impl Into<PathBuf>) -> Programs {
        Programs { own: own.into(), ..self }
    }

    /// The same programs; what they say is recorded from now on.
    pub fn recorded_by(self, recorder: Recorder) -> Programs {
        Programs { recorder: Some(Arc::new(recorder)), ..self }
    }

    /// The same programs; each holds this file open, so that a later daemon can wait for them.
    pub fn holding(self, held: Option<Arc<File>>) -> Programs {
        Programs { held, ..self }
    }

    /// Where what is not said by a call is recorded.
    pub fn recorder(&self) -> Option<&Arc<Recorder>> {
        self.recorder.as_ref()
    }

    /// Where `tool` is.
    pub fn path(&self, tool: Tool) -> &Path {
        let found = self.paths.iter().find(|(candidate, _)| *candidate == tool);
        found.map_or(Path::new(tool.file_and_package().0), |(_, path)| path)
    }

    /// A call of holdfast itself, to be given its arguments.
    pub fn own(&self, deadline: Duration) -> Cmd {
        Cmd::new(&self.own, deadline)
    }

    /// A call of a program that holdfast can do without, if it is installed.
    pub fn optional(&self, file: &str, deadline: Duration) -> Option<Cmd> {
        Some(Cmd::new(find(file)?, deadline).recorded_by(self.recorder.clone()).holding(self.held.clone()))
    }

    /// A call of `tool`, to be given its arguments.
    pub fn cmd(&self, tool: Tool, deadline: Duration) -> Cmd {
        let version = self.poses_as_84.then(|| ("DRBD_DRIVER_VERSION_OVERRIDE", "8.4.11".to_owned()));
        Cmd::new(self.path(tool), deadline)
            .env(version)
            .recorded_by(self.recorder.clone())
            .holding(self.held.clone())
    }
}
