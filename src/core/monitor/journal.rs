//! The bounded list of events.

use std::collections::VecDeque;

use holdfast_model::{
    activity::Event,
    util::{ascii, shared::Shared},
    values::date::utc,
};

use super::Entry;

/// Requests, events about volumes and all other events each have this much space. So neither a busy script nor a thousand
/// degraded volumes push out the line that says which box died.
const SHARE_BYTES: usize = 192 << 10;
/// Longer lines are cut off.
const LINE_BYTES: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct Journal {
    pub lines: Shared<u64, Box<str>>,
    /// For each share: the bytes in use, and the number and length of each line.
    shares: [(usize, VecDeque<(u64, usize)>); 3],
    newest: u64,
}

impl Journal {
    pub fn resume<'a>(lines: impl Iterator<Item = &'a str>) -> Self {
        let mut journal = Self::default();
        lines.filter_map(Event::parse).for_each(|event| journal.keep(&event));
        journal
    }

    pub fn add(&mut self, now_s: u64, on: &str, user: &str, (kind, path, text): Entry) {
        // Directory services allow spaces in login names.
        let user = &user.replace(' ', "_");
        self.keep(&Event {
            number: self.newest.saturating_add(1),
            time: &utc(now_s),
            on,
            user,
            kind,
            path: &path,
            text: &text,
        });
    }

    fn keep(&mut self, event: &Event<'_>) {
        let mut line = ascii::line(&event.to_string());
        line.truncate(LINE_BYTES);
        let share = if event.kind == "request" { 2 } else { usize::from(event.path.starts_with("volumes/")) };
        let (bytes, kept) = &mut self.shares[share];
        *bytes += line.len();
        kept.push_back((event.number, line.len()));
        while *bytes > SHARE_BYTES
            && let Some((number, length)) = kept.pop_front()
        {
            *bytes -= length;
            self.lines.remove(&number);
        }
        self.lines.insert(event.number, line.into());
        self.newest = self.newest.max(event.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_bounded_and_spares_other_events() {
        let mut journal = Journal::default();
        journal.add(0, "box2", "-", ("state", "nodes/box1".into(), "away".into()));
        for kind in ["request", "state"].repeat(5_000) {
            journal.add(0, "box2", "-", (kind, "volumes/db".into(), "x".repeat(50)));
        }
        assert_eq!(&*journal.lines[&1], "1 1970-01-01T00:00:00Z box2 - state nodes/box1 away");
        assert!(journal.lines.contains_key(&10_001));
        assert!(journal.lines.values().skip(1).map(|line| line.len()).sum::<usize>() <= 2 * SHARE_BYTES);
    }

    #[test]
    fn numbers_continue_after_damage_and_foreign_text_stays_in_its_field() {
        let mut journal = Journal::resume(["7 T box1 - leader . box1", "\0\0", "8 T bo"].into_iter());
        journal.add(0, "box1", "a b", ("request", "name".into(), "x\n9 \u{1b}".into()));
        assert!(journal.lines.keys().eq(&[7, 8]));
        assert!(journal.lines[&8].ends_with(r"box1 a_b request name x\n9 \u{1b}"));
    }
}
