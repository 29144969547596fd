//! When a group's volumes get snapshots by themselves, and which of them stay.
//!
//! Snapshots are kept by number, never by age: a clock that jumps, or a month without any, costs none.

use std::{array, collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};

use super::{date::utc, typed::words};
use crate::refusal::{Errno, Refusal, quote};

/// Snapshots of a volume at most, made by hand or not.
pub const SNAPSHOTS_MAX: usize = 256;

/// Off-site backups of a volume that a `keep` may name at most.
const BACKUPS_MAX: usize = 2_000;

/// Letters and seconds; a year is 365 days.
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
        self.keep.replaces_within_s(self.every_s)
    }
}

/// The newest `last` snapshots, and the newest of each of so many hours, days, weeks, months and years.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    last: u16,
    /// In the order of [`UNITS`].
    spans: [u16; 4],
    /// Of the calendar. Only for backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    months: Option<u16>,
}

impl Default for Keep {
    fn default() -> Self {
        Self { last: 0, spans: [24, 7, 4, 0], months: None }
    }
}

impl Keep {
    /// Takes `24h 7d 4w`, `1y`, or a plain number for the newest so many. EINVAL for anything else, for none,
    /// and for more than a volume can have.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        Self::parse_for(text, "snapshot", SNAPSHOTS_MAX - 1, |_| None)
    }

    /// The same for off-site backups, which may be more, and also have months: `12mo` or `12M`.
    pub fn parse_for_backups(text: &str) -> Result<Self, Refusal> {
        let months = |word: &str| {
            let (count, unit) = word.split_at(word.find(char::is_alphabetic)?);
            let is_month =
                unit == "M" || ["mo", "month", "months"].contains(&unit.to_ascii_lowercase().as_str());
            count.parse().ok().filter(|_| is_month)
        };
        Self::parse_for(text, "backup", BACKUPS_MAX, months)
    }

    fn parse_for(
        text: &str,
        what: &str,
        most: usize,
        months: fn(&str) -> Option<u16>,
    ) -> Result<Self, Refusal> {
        let refuse = |why: &str| {
            let text = format!("{} {why}: write it like 24h 7d 4w, or 10 for the ten newest", quote(text));
            Refusal::new(Errno::Invalid, text)
        };
        let units = if months("1mo").is_some() { "h, d, w, mo or y" } else { "h, d, w or y" };

        let mut keep = Self { last: 0, spans: [0; 4], months: None };
        for word in words(text) {
            if let Some(count) = months(word) {
                if keep.months.replace(count).is_some() {
                    return Err(refuse("gives a unit twice"));
                }
                continue;
            }
            let word = word.to_ascii_lowercase();
            let unit = UNITS.iter().position(|(letter, _)| word.ends_with(*letter));
            let count = word[..word.len() - usize::from(unit.is_some())].parse();
            let count =
                count.map_err(|_| refuse(&format!("is not a number of {what}s with the unit {units}")))?;
            if std::mem::replace(unit.map_or(&mut keep.last, |unit| &mut keep.spans[unit]), count) > 0 {
                return Err(refuse(if unit.is_some() { "gives a unit twice" } else { "lacks units" }));
            }
        }
        keep.months.take_if(|count| *count == 0);

        match keep.spans.iter().chain([&keep.last]).chain(&keep.months).map(|count| usize::from(*count)).sum()
        {
            0 => Err(refuse(&format!("would keep no {what}"))),
            sum if sum > most => Err(refuse(&format!("is more than {most} {what}s"))),
            _ => Ok(keep),
        }
    }

    /// The shortest span of which one is kept, in seconds, if one is taken more often: each then replaces the one before.
    pub fn replaces_within_s(&self, every_s: u64) -> Option<u64> {
        let spans =
            UNITS.iter().zip(self.spans).filter(|(_, count)| *count > 0).map(|((_, span_s), _)| *span_s);
        let span_s = spans.chain(self.months.map(|_| 30 * 86_400)).min()?;
        (self.last == 0 && (1..span_s).contains(&every_s)).then_some(span_s)
    }

    /// Which of these times stay, in seconds since 1970.
    pub fn of(&self, times: &BTreeSet<u64>) -> BTreeSet<u64> {
        self.with_extras(times, times)
    }

    /// The same if only the `regular` ones stand for their spans. Each other one stays as long as the shortest unit
    /// keeps a regular one that is older.
    pub fn with_extras(&self, times: &BTreeSet<u64>, regular: &BTreeSet<u64>) -> BTreeSet<u64> {
        let by_unit = self.by_unit(regular);
        let oldest = by_unit.iter().find_map(|kept| kept.last()).copied().unwrap_or(u64::MAX);
        let extras = times.range(oldest..).filter(|at_s| !regular.contains(at_s));

        let newest = times.iter().rev().take(self.last.into());
        by_unit.iter().flatten().chain(extras).chain(newest).copied().collect()
    }

    /// What hours, days, weeks, months and years keep, each with the newest first.
    fn by_unit(&self, times: &BTreeSet<u64>) -> [Vec<u64>; 5] {
        fn newest_of_each<T: Ord>(times: &BTreeSet<u64>, count: u16, span: impl Fn(u64) -> T) -> Vec<u64> {
            let mut seen = BTreeSet::new();
            times.iter().rev().copied().filter(|at_s| seen.insert(span(*at_s))).take(count.into()).collect()
        }

        let [hours, days, weeks, years] =
            array::from_fn(|unit| newest_of_each(times, self.spans[unit], |at_s| at_s / UNITS[unit].1));
        let months = newest_of_each(times, self.months.unwrap_or(0), |at_s| format!("{:.7}", utc(at_s)));
        [hours, days, weeks, months, years]
    }
}

impl fmt::Display for Keep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [hours, days, weeks, years] = self.spans;
        let all = [
            (self.last, ""),
            (hours, "h"),
            (days, "d"),
            (weeks, "w"),
            (self.months.unwrap_or(0), "mo"),
            (years, "y"),
        ];
        let words =
            all.into_iter().filter(|(count, _)| *count > 0).map(|(count, unit)| format!("{count}{unit}"));
        f.write_str(&words.collect::<Vec<_>>().join(" "))
    }
}

#[cfg(test)]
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
    fn backups_may_be_kept_for_months_and_for_a_year_of_days() {
        for (typed, read) in [("365d", "365d"), ("1y,12M,7D", "7d 12mo 1y"), ("3Months", "3mo")] {
            assert_eq!(Keep::parse_for_backups(typed).unwrap().to_string(), read);
        }
        for bad in ["6m", "0mo", "1mo,2M", "2001d"] {
            assert!(Keep::parse_for_backups(bad).is_err(), "{bad}");
        }
        assert!(Keep::parse("12M").is_err());

        let days = (0..100).map(|day| day * 86_400).collect();
        let kept = Keep::parse_for_backups("3mo").unwrap().of(&days);
        assert_eq!(
            Vec::from_iter(kept.iter().map(|at_s| format!("{:.10}", utc(*at_s)))),
            ["1970-02-28", "1970-03-31", "1970-04-10"]
        );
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
