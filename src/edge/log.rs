//! The log: one line on standard error, with the priority in front that journald reads (sd-daemon(3)).

use std::{
    collections::BTreeMap,
    io::Write,
    net::SocketAddr,
    time::{Duration, Instant},
};

use log::{Level, LevelFilter, Log, Metadata, Record};
use parking_lot::Mutex;

struct Lines;

impl Log for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() <= log::max_level() && metadata.target().starts_with("holdfast")
    }

    fn log(&self, record: &Record<'_>) {
        if !self.enabled(record.metadata()) {
            return;
        }
        let priority = match record.level() {
            Level::Error => 3,
            Level::Warn => 4,
            Level::Info => 6,
            Level::Debug | Level::Trace => 7,
        };
        let text = printable(&record.args().to_string());
        // Nobody is left to tell when standard error is gone.
        drop(writeln!(std::io::stderr().lock(), "<{priority}>{text}"));
    }

    fn flush(&self) {}
}

/// One line, and nothing that a terminal would take for more than text: part of it may come from a stranger.
fn printable(text: &str) -> String {
    let text = text.replace('\n', " | ");
    let escaped = |c: char| if c.is_control() { c.escape_default().collect() } else { String::from(c) };
    text.chars().map(escaped).collect()
}

/// A line that anybody can cause is said so often.
const AGAIN_AFTER: Duration = Duration::from_secs(60);
/// So many such lines are known apart.
const KINDS: usize = 64;

/// For lines that anybody can cause as often as they like. journald drops the lines of a unit that has too
/// many, also those that somebody needs.
#[derive(Debug, Default)]
pub struct Seldom(Mutex<BTreeMap<String, (Instant, u64)>>);

impl Seldom {
    /// A warning, once a minute for each address that it names, and then with how many there were.
    pub fn warn(&self, line: &str) {
        if let Some(line) = self.due(line, Instant::now()) {
            log::warn!("{line}");
        }
    }

    fn due(&self, line: &str, now: Instant) -> Option<String> {
        let mut said = self.0.lock();
        let mut kind = kind_of(line);
        if said.len() >= KINDS && !said.contains_key(&kind) {
            said.retain(|_, (at, _)| now.duration_since(*at) < AGAIN_AFTER);
            kind = if said.len() >= KINDS { String::new() } else { kind };
        }
        match said.get_mut(&kind) {
            Some((at, more)) if now.duration_since(*at) < AGAIN_AFTER => {
                *more += 1;
                None
            }
            Some((at, more)) => {
                *at = now;
                Some(match std::mem::take(more) {
                    0 => line.to_owned(),
                    more => format!("{line} (and {more} more like this since the last such line)"),
                })
            }
            None => {
                said.insert(kind, (now, 0));
                Some(line.to_owned())
            }
        }
    }
}

/// The line without the ports, which are others each time.
fn kind_of(line: &str) -> String {
    let words = line.split(' ').map(|word| match word.trim_end_matches([':', ',']).parse::<SocketAddr>() {
        Ok(address) => address.ip().to_string(),
        Err(_) => word.to_owned(),
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Starts logging; `debug` also shows each command that is run.
pub fn start(debug: bool) {
    if log::set_logger(&Lines).is_ok() {
        log::set_max_level(if debug { LevelFilter::Debug } else { LevelFilter::Info });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_the_log_is_one_line_of_text() {
        assert_eq!(printable("a\nb \u{1b}[2J\rc \u{e4}"), "a | b \\u{1b}[2J\\rc \u{e4}");
    }

    #[test]
    fn what_anybody_can_cause_is_said_once_a_minute_for_each_address_and_counted() {
        let (seldom, begin) = (Seldom::default(), Instant::now());
        let said = |text: &str, after_s| seldom.due(text, begin + Duration::from_secs(after_s));
        assert!(said("10.0.0.9:4000 sent nonsense: x", 0).is_some());
        assert!((0..5_000).all(|port| said(&format!("10.0.0.9:{port} sent nonsense: x"), 5).is_none()));
        assert!(said("10.0.0.8:4000 sent nonsense: x", 5).is_some(), "another address");
        assert!(said("box2 at [fd00::1]:4000 is refused: y", 5).is_some(), "another reason");
        let next = said("10.0.0.9:4001 sent nonsense: x", 61).unwrap();
        assert!(next.contains("and 5000 more"), "{next}");
        assert!(said("10.0.0.9:4001 sent nonsense: x", 62).is_none());
        let lines = (0..5_000).filter(|n| said(&format!("{n} at 10.0.0.9:1 is refused: y"), 70).is_some());
        assert!(lines.count() <= KINDS + 1, "whatever names they give");
    }
}
