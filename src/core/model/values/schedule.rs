//! When a group's volumes get snapshots by themselves, and which of them stay.
//!
//! Snapshots are kept by number, never by age: a clock that jumps, or a month without any, costs none.

use std::{collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};

use super::typed::words;
use crate::core::model::refusal::{Errno, Refusal, quote};

/// Snapshots of a volume at most, made by hand or not.
pub const SNAPSHOTS_MAX: usize = 256;

/// Letters and seconds; a year is 365 days. Months are not among them: `m` would be read as minutes.
const UNITS: [(char, u64); 4] = [('h', 3_600), ('d', 86_400), ('w', 7 * 86_400), ('y', 365 * 86_400)];

/// A group's schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Schedule {
    /// One is made in each span of so many seconds; 0: none.
    pub every_s: u64,
    /// Which stay.
    pub keep: Keep,
    /// The oldest go when their pool is fuller than its `warn`.
    pub yields: bool,
}

impl Schedule {
    /// Nothing was said.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// The shortest span of which one snapshot is kept, in seconds, if several are taken in it: each then replaces
    /// the one before.
    pub fn replaces_within_s(&self) -> Option<u64> {
        let ((_, span_s), _) = UNITS.iter().zip(self.keep.spans).find(|(_, count)| *count > 0)?;
        (self.keep.last == 0 && (1..*span_s).contains(&self.every_s)).then_some(*span_s)
    }
}

/// The newest `last` snapshots, and the newest of each of so many hours, days, weeks and years.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    last: u16,
    /// In the order of [`UNITS`].
    spans: [u16; 4],
}

impl Default for Keep {
    fn default() -> Self {
        Self { last: 0, spans: [24, 7, 4, 0] }
    }
}

impl Keep {
    /// Takes `24h 7d 4w`, `1y`, or a plain number for the newest so many. EINVAL for anything else, for none,
    /// and for more than a volume can have.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let refuse = |why: &str| {
            let text = format!("{} {why}: write it like 24h 7d 4w, or 10 for the ten newest", quote(text));
            Refusal::new(Errno::Invalid, text)
        };
        let mut keep = Self { last: 0, spans: [0; 4] };
        for word in words(text).map(str::to_ascii_lowercase) {
            let unit = UNITS.iter().position(|(letter, _)| word.ends_with(*letter));
            let count = word[..word.len() - usize::from(unit.is_some())].parse();
            let count =
                count.map_err(|_| refuse("is not a number of snapshots with the unit h, d, w or y"))?;
            if std::mem::replace(unit.map_or(&mut keep.last, |unit| &mut keep.spans[unit]), count) > 0 {
                return Err(refuse(if unit.is_some() { "gives a unit twice" } else { "lacks units" }));
            }
        }
        match keep.spans.iter().chain([&keep.last]).map(|count| usize::from(*count)).sum() {
            0 => Err(refuse("would keep no snapshot")),
            SNAPSHOTS_MAX.. => Err(refuse(&format!("is more than {} snapshots", SNAPSHOTS_MAX - 1))),
            _ => Ok(keep),
        }
    }

    /// Which of these times stay, in seconds since 1970.
    pub fn of(&self, times: &BTreeSet<u64>) -> BTreeSet<u64> {
        let spans = UNITS.iter().map(|(_, span_s)| *span_s).zip(self.spans).chain([(1, self.last)]);
        let newest_of_each = |(span_s, count): (u64, u16)| {
            let mut seen = BTreeSet::new();
            times.iter().rev().filter(move |at_s| seen.insert(**at_s / span_s)).take(count.into())
        };
        spans.flat_map(newest_of_each).copied().collect()
    }
}

impl fmt::Display for Keep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let spans = UNITS.iter().zip(self.spans).filter(|(_, count)| *count > 0);
        let last = (self.last > 0).then(|| self.last.to_string());
        let words = last.into_iter().chain(spans.map(|((letter, _), count)| format!("{count}{letter}")));
        f.write_str(&words.collect::<Vec<_>>().join(" "))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn it_reads_back_as_it_is_meant() {
        for (typed, read) in [("24h 7d 4w", "24h 7d 4w"), ("4W,24H", "24h 4w"), ("1y 10", "10 1y")] {
            assert_eq!(Keep::parse(typed).unwrap().to_string(), read);
        }
        for bad in ["", "0", "6m", "h", "1h 2h", "24 7 4", "200h 100d", "-1d", "1.5d", "7 days", "é"] {
            assert!(Keep::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_year_of_hours_leaves_hours_then_days_then_weeks() {
        let mut times = BTreeSet::new();
        for hour in 0..24 * 365 {
            times.insert(hour * 3_600);
            times = Keep::default().of(&times);
        }
        let ages: Vec<_> = times.iter().rev().map(|at_s| 24 * 365 - 1 - at_s / 3_600).collect();
        assert_eq!(ages[..24], (0..24).collect::<Vec<_>>());
        assert_eq!(ages[24..], [24, 48, 72, 96, 120, 144, 192, 360]);
    }

    #[test]
    fn a_clock_that_jumps_costs_one_snapshot_at_most() {
        let keep = Keep::parse("5d").unwrap();
        let mut times: BTreeSet<u64> = (1..=5).map(|day| day * 86_400).collect();
        times.insert(900 * 86_400);
        assert_eq!(keep.of(&times).len(), 5);
    }
}
