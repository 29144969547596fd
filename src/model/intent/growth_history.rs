//! PURE: by how much a volume was asked to grow in the last week. Only warnings follow from it, so it may go by
//! the wall clock.

use serde::{Deserialize, Serialize};

use crate::values::size::Size;

const DAY_S: u64 = 86_400;

/// Days since 1970, each with what was added on it; the first size counts, too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Growth(Vec<(u64, Size)>);

impl Growth {
    /// Nothing is noted.
    pub fn is_none(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes `more` at this time, in seconds since 1970, and forgets what is a week older.
    pub fn add(&mut self, at_s: u64, more: Size) {
        self.0 = self.last_week(at_s).collect();
        match self.0.last_mut() {
            Some((day, size)) if *day == at_s / DAY_S => size.0 = size.0.saturating_add(more.0),
            Some(_) | None => self.0.push((at_s / DAY_S, more)),
        }
    }

    /// What was added on the seven days up to this time, in seconds since 1970.
    pub fn last_week(&self, now_s: u64) -> impl Iterator<Item = (u64, Size)> {
        self.0
            .iter()
            .copied()
            .filter(move |(day, _)| (now_s / DAY_S).checked_sub(*day).is_some_and(|ago| ago < 7))
    }
}
