//! Runs restic or ssh. A transfer may take days, so the deadline counts from its last progress.

use std::{
    fs::{self, File},
    io::{self, Read, Seek},
    process::{self, Command},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread::sleep,
    time::{Duration, Instant},
};

use nix::sys::memfd::{MFdFlags, memfd_create};
use serde_json::Value;

use crate::{
    core::model::values::date::span_text,
    edge::run::die_with_parent,
    failure::{Failure, Outcome, fail},
};

/// What the error says after the deadline.
pub(super) const STALLED: &str = "made no progress";
/// Less I/O than this is only retries and keepalives.
const PROGRESS_BYTES: u64 = 256 << 10;
const ERRORS_MAX_BYTES: u64 = 16 << 20;
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// A file in memory. Unlike a pipe it needs no reader, and a grandchild cannot keep it from ending.
pub(super) fn buffer() -> io::Result<File> {
    Ok(memfd_create(c"holdfast", MFdFlags::MFD_CLOEXEC)?.into())
}

pub(super) fn text_of(mut buffer: &File) -> io::Result<String> {
    let mut bytes = Vec::new();
    buffer.rewind()?;
    buffer.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Tells when the child waits for this process, which is no stall.
#[derive(Default)]
pub(super) struct OwnTurn(AtomicBool);

impl OwnTurn {
    pub(super) fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        self.0.store(true, Relaxed);
        let result = work();
        self.0.store(false, Relaxed);
        result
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

    /// Fails with its own words, unless it exits with 0.
    pub(super) fn wait(mut self, timeout_s: u64, own_turn: &OwnTurn) -> Outcome {
        let started = Instant::now();
        let (mut progressed, mut bytes) = (started, 0);
        let what = loop {
            match self.process.try_wait()? {
                Some(status) if status.success() => return Ok(()),
                Some(status) if status.code().is_some() => break "failed".to_owned(),
                Some(status) => break format!("was ended by {status}"),
                None if self.errors.metadata()?.len() > ERRORS_MAX_BYTES => break "keeps failing".to_owned(),
                None => sleep((started.elapsed() / 50).clamp(LONGEST_PAUSE / 20, LONGEST_PAUSE)),
            }
            let now = self.io_bytes();
            if now >= bytes + PROGRESS_BYTES || own_turn.0.load(Relaxed) {
                (progressed, bytes) = (Instant::now(), now);
            } else if progressed.elapsed().as_secs() >= timeout_s {
                break format!("{STALLED} for {}", span_text(timeout_s));
            }
        };
        fail(format!("{} {what}: {}", self.name, gist(&text_of(&self.errors)?)))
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
    let is_verdict =
        |line: &String| ["Fatal: ", "holdfast: ", "already locked"].iter().any(|it| line.contains(it));
    let mut chosen =
        Vec::from_iter(lines().rfind(is_verdict).or(lines().next_back()).into_iter().chain(lines().next()));
    chosen.dedup();
    if chosen.is_empty() { "it gave no reason".to_owned() } else { chosen.join("; ").replace("Fatal: ", "") }
}
