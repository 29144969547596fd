//! Runs restic or ssh. A transfer may take days, so the deadline counts from its last progress.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt, FileExt},
    path::Path,
    process::{self, Command},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_edge::run::die_with_parent;
use holdfast_model::values::date::span_text;
use nix::sys::memfd::{MFdFlags, memfd_create};
use serde_json::Value;

use crate::failure::{Failure, Kind, fail};

/// Less I/O than this is only retries and keepalives.
const PROGRESS_BYTES: u64 = 256 << 10;
const ERRORS_MAX_BYTES: u64 = 16 << 20;
/// The first so many bytes of errors say whether a repository exists.
const EARLY_ERRORS_BYTES: u64 = 4 << 10;
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// A file in memory. Unlike a pipe it needs no reader, and a grandchild cannot keep it from ending.
pub(super) fn buffer() -> io::Result<File> {
    Ok(memfd_create(c"holdfast", MFdFlags::MFD_CLOEXEC)?.into())
}

/// It leaves the position alone, at which the child may still write.
pub(super) fn text_of(buffer: &File) -> io::Result<String> {
    let mut bytes = vec![0; buffer.metadata()?.len() as usize];
    buffer.read_exact_at(&mut bytes, 0)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The directory for restic's cache, locks and temporary files.
pub(super) fn work_dir() -> Result<&'static Path, Failure> {
    let dir = Path::new("/var/cache/holdfast");
    let made = DirBuilder::new().recursive(true).mode(0o700).create(dir.join("restic"));
    made.map(|()| dir).or_else(|error| fail(format!("{dir:?} cannot be written ({error}): run this as root")))
}

/// What other threads tell the one that waits for a child.
#[derive(Default)]
pub(super) struct Control {
    is_own_turn: AtomicBool,
    is_cancelled: AtomicBool,
}

impl Control {
    /// Meanwhile the child waits for this process, which is no stall.
    pub(super) fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        self.is_own_turn.store(true, Relaxed);
        let result = work();
        self.is_own_turn.store(false, Relaxed);
        result
    }

    pub(super) fn cancel(&self) {
        self.is_cancelled.store(true, Relaxed);
    }
}

/// It is killed when this value or the thread that started it ends.
pub(super) struct Child {
    name: &'static str,
    process: process::Child,
    errors: File,
}

impl Child {
    pub(super) fn start(name: &'static str, package: &str, mut command: Command) -> Result<Self, Failure> {
        let errors = buffer()?;
        die_with_parent(command.stderr(errors.try_clone()?));
        match command.spawn() {
            Ok(process) => Ok(Self { name, process, errors }),
            Err(error) => fail(format!("{name} cannot be started ({error}): apt install {package}")),
        }
    }

    /// `rchar` and `wchar` of proc_pid_io(5), which include sockets.
    fn io_bytes(&self) -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/io", self.process.id())).unwrap_or_default();
        text.lines().filter_map(|line| line.split_once("char: ")?.1.parse::<u64>().ok()).sum()
    }

    /// Returns its warnings if it exits with 0. Otherwise it fails with its own words, of the kind that `classify` finds.
    pub(super) fn wait(
        mut self,
        timeout_s: u64,
        control: &Control,
        classify: fn(&str) -> Kind,
    ) -> Result<String, Failure> {
        let started = Instant::now();
        let (mut progressed, mut bytes) = (started, 0);
        let (what, kind) = loop {
            let errors_bytes = self.errors.metadata()?.len();
            // restic 0.18 would ask for a missing bucket for 15 minutes.
            let is_absent =
                errors_bytes < EARLY_ERRORS_BYTES && classify(&text_of(&self.errors)?) == Kind::Absent;
            match self.process.try_wait()? {
                Some(status) if status.success() => return Ok(text_of(&self.errors)?),
                Some(status) if status.code().is_some() => {
                    break ("failed".to_owned(), classify(&text_of(&self.errors)?));
                }
                Some(status) => break (format!("was ended by {status}"), Kind::Other),
                None if is_absent => break ("failed".to_owned(), Kind::Absent),
                None if control.is_cancelled.load(Relaxed) => {
                    break ("was cancelled".to_owned(), Kind::Other);
                }
                None if errors_bytes > ERRORS_MAX_BYTES => break ("keeps failing".to_owned(), Kind::Other),
                None => sleep((started.elapsed() / 50).clamp(LONGEST_PAUSE / 20, LONGEST_PAUSE)),
            }

            let now = self.io_bytes();
            if now >= bytes + PROGRESS_BYTES || control.is_own_turn.load(Relaxed) {
                (progressed, bytes) = (Instant::now(), now);
            } else if progressed.elapsed().as_secs() >= timeout_s {
                break (format!("made no progress for {}", span_text(timeout_s)), Kind::Stalled);
            }
        };
        Err(Failure::new(format!("{} {what}: {}", self.name, gist(&text_of(&self.errors)?))).of(kind))
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}

/// The verdict, and the first line, which often has the cause. With `--json`, newer restics wrap each in an object.
fn gist(errors: &str) -> String {
    let plain = |line: &str| {
        let json: Value = serde_json::from_str(line).unwrap_or_default();
        let text = json["message"].as_str().or(json["error"]["message"].as_str()).unwrap_or(line);
        text.trim().lines().next().map(str::to_owned)
    };
    let lines = || errors.lines().filter_map(plain);
    let is_verdict = |line: &String| {
        ["Fatal: ", "holdfast: ", "already locked", "Unknown blob"].iter().any(|it| line.contains(it))
    };
    let mut chosen =
        Vec::from_iter(lines().rfind(is_verdict).or(lines().next_back()).into_iter().chain(lines().next()));
    chosen.dedup();
    if chosen.is_empty() { "it gave no reason".to_owned() } else { chosen.join("; ").replace("Fatal: ", "") }
}
