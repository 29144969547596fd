//! What the mount remembers of its own refusals.

use std::{collections::VecDeque, time::SystemTime};

/// As many as `errors` keeps of a box.
const KEPT: usize = 32;

#[derive(Default)]
pub struct Refused {
    /// Objects whose last write here was refused, and when; the oldest first.
    writes: VecDeque<(String, SystemTime)>,
    /// The process that last tried what is no verb here.
    pid: Option<u32>,
}

impl Refused {
    /// A write about this object was answered.
    pub fn answered(&mut self, about: String, refused: bool) {
        self.writes.retain(|(other, _)| *other != about);
        self.writes.extend(refused.then(|| (about, SystemTime::now())));
        if self.writes.len() > KEPT {
            self.writes.pop_front();
        }
    }

    /// When the last write about this object was refused, if it was.
    pub fn at(&self, about: &str) -> Option<SystemTime> {
        self.writes.iter().find(|(other, _)| other == about).map(|(_, at)| *at)
    }

    /// Whether this process is new to being refused: `rm -r` and `chmod -R` get one line in `errors`, and not
    /// one for each file.
    pub fn is_first_of(&mut self, pid: u32) -> bool {
        self.pid.replace(pid) != Some(pid)
    }
}
