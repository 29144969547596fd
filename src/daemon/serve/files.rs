//! The directory that the daemon and one service's process share. After an upgrade the two are of different
//! versions, so names never change and unknown fields are skipped. Errors are sentences.

use std::{
    collections::BTreeMap,
    fmt,
    fs::{self, DirBuilder, File},
    io,
    net::IpAddr,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_edge::replace;
use holdfast_model::{
    service::{Config, GuestState, Phase},
    values::names::BoxName,
};
use nix::{
    fcntl::{FcntlArg, fcntl},
    libc,
    unistd::Pid,
};
use serde::{Deserialize, Serialize};

/// Has a directory for each resource. It is empty after a boot.
pub const ROOT: &str = "/run/holdfast/serve";
const CONFIG: &str = "config";
const STATE: &str = "state";
const PROCESS: &str = "process";
const CHECKED: &str = "checked.json";
const MARKS: &str = "marks";
const WHOLE_FILE: libc::flock =
    libc::flock { l_type: libc::F_WRLCK as i16, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };

/// The newest run on this box.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The leader's number for it.
    pub run: u32,
    /// How far it is.
    pub phase: Phase,
    /// The start fails if another host has one of the addresses.
    pub probe: bool,
    /// Why it stopped by itself.
    pub why: Option<String>,
    /// What holds its stop up.
    pub stuck: Option<String>,
    /// The run on another box that this standby has last pinged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pinged: Option<u32>,
    /// The guest is not booted, but arrives by live migration.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub incoming: bool,
    /// The daemon's last order to migrate the guest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migration: Option<Migration>,
    /// What the daemon reports of the guest.
    #[serde(skip_serializing_if = "GuestState::is_default")]
    pub guest: GuestState,
}

/// See [`ServiceStep::Migrate`](holdfast_model::service::ServiceStep::Migrate).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    /// The number of the target's run.
    pub run: u32,
    /// The target's address.
    pub to: IpAddr,
}

/// What `holdfast serve --check` has found for a guest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checked {
    /// The [`Config::crc`] that was checked.
    pub crc: u32,
    /// See [`Unit::lacks`](holdfast_model::service::Unit::lacks).
    pub lacks: Option<String>,
    /// See [`Unit::local_state`](holdfast_model::service::Unit::local_state).
    pub local_state: Option<String>,
    /// The boxes whose libvirt cannot be used from here, and why.
    pub unreachable: BTreeMap<BoxName, String>,
}

/// One service's directory.
#[derive(Clone, Debug)]
pub struct Files(PathBuf);

impl Files {
    /// Creates nothing yet.
    pub fn new(root: &Path, resource: &str) -> Self {
        Self(root.join(resource))
    }

    /// Its path.
    pub fn dir(&self) -> &Path {
        &self.0
    }

    fn failed(&self, name: &str, error: impl fmt::Display) -> String {
        format!("{}: {error}", self.0.join(name).display())
    }

    fn write(&self, name: &str, value: &impl Serialize) -> Result<(), String> {
        let text = serde_json::to_string(value).map_err(|error| self.failed(name, error))? + "\n";
        replace::among_writers(&self.0.join(name), text, replace::PRIVATE)
            .map_err(|error| self.failed(name, error))
    }

    /// Creates the directory, and replaces the configuration.
    pub fn configure(&self, config: &Config) -> Result<(), String> {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(self.0.join(MARKS));
        made.map_err(|error| self.failed(MARKS, error))?;
        self.write(CONFIG, config)
    }

    /// Reads and validates the configuration.
    pub fn config(&self) -> Result<Config, String> {
        let bytes = fs::read(self.0.join(CONFIG)).map_err(|error| self.failed(CONFIG, error))?;
        serde_json::from_slice(&bytes).map_err(|error| self.failed(CONFIG, error))
    }

    /// Idle if it has never run.
    pub fn state(&self) -> Result<State, String> {
        match fs::read(self.0.join(STATE)) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| self.failed(STATE, error)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(State::default()),
            Err(error) => Err(self.failed(STATE, error)),
        }
    }

    /// Changes the state under the lock, and returns the new one.
    pub fn update(&self, change: impl FnOnce(&mut State)) -> Result<State, String> {
        let (_lock, old) = (self.lock()?, self.state()?);
        let mut new = old.clone();
        change(&mut new);
        if new != old {
            self.write(STATE, &new)?;
        }
        Ok(new)
    }

    /// Replaces the result of a guest's check.
    pub fn note_checked(&self, checked: &Checked) -> Result<(), String> {
        self.write(CHECKED, checked)
    }

    /// That result and its age, if it can be read. After the clock was set back, it counts as old.
    pub fn checked(&self) -> Option<(Checked, Duration)> {
        let path = self.0.join(CHECKED);
        let age = fs::metadata(&path).ok()?.modified().ok()?.elapsed().unwrap_or(Duration::MAX);
        Some((serde_json::from_slice(&fs::read(path).ok()?).ok()?, age))
    }

    /// Excludes other threads and processes until it is dropped. Never touch the volume while holding it.
    pub fn lock(&self) -> Result<File, String> {
        File::open(&self.0).and_then(|dir| dir.lock().map(|()| dir)).map_err(|error| self.failed("", error))
    }

    /// Sets or clears a fact about this run. A mark is an empty file, which fits into a full /run.
    pub fn mark(&self, name: &str, on: bool) -> Result<(), String> {
        let path = self.0.join(MARKS).join(name);
        match (on, path.exists()) {
            (true, false) => fs::write(path, ""),
            (false, true) => fs::remove_file(path),
            _ => Ok(()),
        }
        .map_err(|error| self.failed(MARKS, error))
    }

    /// See [`Self::mark`].
    pub fn is_marked(&self, name: &str) -> bool {
        self.0.join(MARKS).join(name).exists()
    }

    /// Before a new run.
    pub fn clear_marks(&self) -> Result<(), String> {
        empty(&self.0.join(MARKS)).map_err(|error| self.failed(MARKS, error))
    }

    /// Makes the caller the service's only process, for as long as it keeps the file.
    pub fn claim(&self) -> Result<File, String> {
        let file = File::create(self.0.join(PROCESS)).map_err(|error| self.failed(PROCESS, error))?;
        fcntl(&file, FcntlArg::F_SETLK(&WHOLE_FILE)).map_err(|_| "another process runs this service")?;
        Ok(file)
    }

    /// The live process that has [claimed](Self::claim) it. That process must not ask: it would lose its claim.
    pub fn process(&self) -> Option<Pid> {
        let mut lock = WHOLE_FILE;
        fcntl(File::open(self.0.join(PROCESS)).ok()?, FcntlArg::F_GETLK(&mut lock)).ok()?;
        (lock.l_pid > 0).then(|| Pid::from_raw(lock.l_pid))
    }

    /// Deletes the directory, if it exists.
    pub fn remove(&self) -> Result<(), String> {
        let mut dirs = [self.0.join(MARKS), self.0.clone()].into_iter().filter(|dir| dir.exists());
        dirs.try_for_each(|dir| empty(&dir).and_then(|()| fs::remove_dir(dir)))
            .map_err(|e| self.failed("", e))
    }
}

/// Never descends, since a subdirectory may be the mounted volume.
fn empty(dir: &Path) -> io::Result<()> {
    fs::read_dir(dir)?.try_for_each(|entry| {
        let entry = entry?;
        if entry.file_type()?.is_dir() { fs::remove_dir(entry.path()) } else { fs::remove_file(entry.path()) }
    })
}
