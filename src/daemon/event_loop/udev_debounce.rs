//! When udev's events about LVM's devices are looked into.
//!
//! Each command of LVM causes some, and a look means LVM's whole report, which costs as much as the command.
//! So they wait while jobs run, and for a moment after. The report that follows a job replaces them. If somebody
//! else changes a PV at that time, its disk's state follows within a minute.

use std::time::{Duration, Instant};

/// The next job of a volume begins sooner than this after the last.
const CALM: Duration = Duration::from_secs(3);
/// udev needs this long to pass on the events of a command that has ended. If somebody else causes one in that time, the
/// next look finds the change, within a minute.
const ECHO: Duration = Duration::from_secs(1);
/// No event waits longer, however many jobs there are.
const LATEST: Duration = Duration::from_secs(15);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct UdevDebounce {
    /// The first one that was not looked into.
    heard: Option<Instant>,
    /// When a job was last seen to run.
    worked: Option<Instant>,
    covered: Option<Instant>,
}

impl UdevDebounce {
    pub(super) fn hear(&mut self, now: Instant) {
        if self.covered.is_none_or(|covered| now >= covered + ECHO) {
            self.heard.get_or_insert(now);
        }
    }

    /// LVM is about to be asked for another reason.
    pub(super) fn cover(&mut self, now: Instant) {
        (self.heard, self.covered) = (None, Some(now));
    }

    /// Whether to look now. `working`: a job runs.
    pub(super) fn take_due(&mut self, now: Instant, working: bool) -> bool {
        if working {
            self.worked = Some(now);
        }
        let is_calm = self.worked.is_none_or(|worked| now >= worked + CALM);
        self.heard.take_if(|heard| is_calm || now >= *heard + LATEST).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which it looks, if it hears something and a job runs in these.
    fn looks(hears: impl Fn(u64) -> bool, works: impl Fn(u64) -> bool) -> Vec<u64> {
        let (start, mut echoes) = (Instant::now(), UdevDebounce::default());
        let is_due = |second: &u64| {
            let now = start + Duration::from_secs(*second);
            if hears(*second) {
                echoes.hear(now);
            }
            echoes.take_due(now, works(*second))
        };
        (0..40).filter(is_due).collect()
    }

    #[test]
    fn events_wait_for_the_end_of_jobs_and_not_for_ever() {
        assert_eq!(looks(|at| at == 5, |_| false), [5]);
        assert_eq!(looks(|at| at < 6, |at| at < 4 || at == 5), [8]);
        assert_eq!(looks(|_| true, |_| true), [15, 31]);
        assert_eq!(looks(|_| false, |at| at < 4), [0_u64; 0]);
    }

    #[test]
    fn a_report_covers_earlier_events_and_their_echo() {
        let (now, mut echoes) = (Instant::now(), UdevDebounce::default());
        echoes.hear(now);
        echoes.cover(now);
        echoes.hear(now + ECHO / 2);
        assert!(!echoes.take_due(now + ECHO, false));
        echoes.hear(now + ECHO);
        assert!(echoes.take_due(now + ECHO, false));
    }
}
