//! `holdfast events`, and following `events` across restarts of the daemon.

use std::{
    fs::{File, Metadata},
    io::{self, Read},
    os::{fd::AsFd, unix::fs::MetadataExt},
    path::{self, Path, PathBuf},
    thread::sleep,
    time::Duration,
};

use holdfast_model::activity::Event;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::{Global, Outcome, say, warn};
use crate::console::check_all_said;

/// The longest wait for a change, and the pause while the tree is gone.
const WAIT_MS: u16 = 2_000;

pub(super) fn run(args: &Global, follow: bool, after: u64) -> Outcome {
    let mut follower = Follower::new(&path::absolute(args.mount())?, after);
    follower.take_new(&args.tree().events()?).iter().for_each(say);
    let mut was_there = true;
    while follow && has_reader() {
        let new = follower.wait();
        if std::mem::replace(&mut was_there, new.is_ok()) && new.is_err() {
            warn("the daemon has stopped; waiting for it");
        }
        new.iter().flatten().for_each(say);
    }
    Ok(())
}

/// False once `grep -m1` at the other end of the pipe has exited.
fn has_reader() -> bool {
    check_all_said().is_ok()
        && poll(&mut [PollFd::new(io::stdout().as_fd(), PollFlags::empty())], PollTimeout::ZERO) != Ok(1)
}

/// Yields each event once.
struct Follower {
    path: PathBuf,
    /// The handle of the last read, to be polled.
    file: Option<File>,
    /// The number of the last event that was yielded or skipped.
    after: u64,
    /// The highest number at the last read.
    newest: u64,
}

impl Follower {
    fn new(mount: &Path, after: u64) -> Self {
        Self { path: mount.join("events"), file: None, after, newest: 0 }
    }

    /// Waits a short time for new lines. An error means that the tree is gone; call it again.
    fn wait(&mut self) -> io::Result<Vec<String>> {
        // A tree that is unmounted but still served keeps answering on open handles.
        let device = |found: io::Result<Metadata>| found.ok().map(|found| found.dev());
        if let Some(file) = &self.file
            && device(file.metadata()) == device(self.path.metadata())
            && poll(&mut [PollFd::new(file.as_fd(), PollFlags::POLLPRI)], WAIT_MS) == Ok(0)
        {
            return Ok(Vec::new());
        }
        self.file = None;
        let mut text = String::new();
        let read = File::open(&self.path).and_then(|mut file| file.read_to_string(&mut text).map(|_| file));
        self.file = Some(read.inspect_err(|_| sleep(Duration::from_millis(WAIT_MS.into())))?);
        Ok(self.take_new(&text))
    }

    fn take_new(&mut self, text: &str) -> Vec<String> {
        let events = || text.lines().filter_map(Event::parse);
        let Some(newest) = events().next_back().map(|event| event.number) else { return Vec::new() };
        // The log was deleted, or its end was not saved: the numbers since the daemon's start have been used before.
        if newest < std::mem::replace(&mut self.newest, newest) {
            self.after = events()
                .rfind(|event| event.kind == "daemon")
                .map_or(0, |event| event.number.saturating_sub(1));
        }
        let new = events().filter(|event| event.number > self.after).map(|event| event.to_string()).collect();
        self.after = self.after.max(newest);
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_event_comes_once_even_if_the_numbers_start_again() {
        let [start, a, b] = ["1 T box1 - daemon . started", "7 T box1 - leader . a", "8 T box1 - leader . b"];
        let mut follower = Follower::new(Path::new(""), 0);
        let seen = [a, "", &format!("{a}\n{b}"), start, start].map(|text| follower.take_new(text));
        assert_eq!(seen.concat(), [a, b, start]);
    }
}
