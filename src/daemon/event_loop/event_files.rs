//! Keeps the events over a restart, in two files of the state directory: `events` has the lines, and `problems.json` the
//! problems that are logged and not yet cleared. Either can be deleted while the daemon is stopped.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::PathBuf,
};

use holdfast_core::monitor::Monitor;
use holdfast_edge::replace;
use holdfast_model::activity::Event;

const EVENTS: &str = "events";
const PROBLEMS: &str = "problems.json";
/// After this many appended bytes, the file is rewritten without the lines that have expired.
const REWRITE_AFTER_BYTES: usize = 512 << 10;

pub(super) struct EventFiles {
    dir: PathBuf,
    /// The number of the newest saved event.
    saved: u64,
    /// None: the file may end in part of a line, and has to be rewritten.
    appended_bytes: Option<usize>,
}

impl EventFiles {
    /// Whatever is missing or damaged counts as empty: a log must not keep the daemon from starting.
    pub fn open(dir: PathBuf) -> (Self, Monitor) {
        let read = |name| fs::read(dir.join(name)).unwrap_or_default();
        let (events, open) = (read(EVENTS), serde_json::from_slice(&read(PROBLEMS)).unwrap_or_default());
        let events = String::from_utf8_lossy(&events);
        let monitor =
            Monitor::resume(events.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')), open);
        (Self { dir, saved: 0, appended_bytes: None }, monitor)
    }

    /// Makes new events durable. After an error, the next call writes everything.
    pub fn save(&mut self, monitor: &Monitor) -> io::Result<()> {
        let events = &monitor.activity().events;
        let after = |number: u64| events.iter_from(&number.saturating_add(1));
        let text_after = |number| after(number).flat_map(|(_, line)| [line, "\n"]).collect::<String>();
        let Some((newest, _)) = after(self.saved).last() else { return Ok(()) };
        let (new, path) = (text_after(self.saved), self.dir.join(EVENTS));
        let appended = self
            .appended_bytes
            .take()
            .map(|bytes| bytes + new.len())
            .filter(|bytes| *bytes < REWRITE_AFTER_BYTES);
        match appended {
            Some(_) => write(File::options().append(true).open(path)?, &new)?,
            None => replace::durably(&path, text_after(0), replace::PUBLIC)?,
        }
        if new.lines().filter_map(Event::parse).any(|event| matches!(event.kind, "problem" | "cleared")) {
            let problems = serde_json::to_string(&Vec::from_iter(monitor.open_problems()))?;
            replace::durably(&self.dir.join(PROBLEMS), problems, replace::PUBLIC)?;
        }
        (self.saved, self.appended_bytes) = (*newest, Some(appended.unwrap_or(0)));
        Ok(())
    }
}

fn write(mut file: File, text: &str) -> io::Result<()> {
    file.write_all(text.as_bytes()).and_then(|()| file.sync_data())
}

#[cfg(test)]
mod tests {
    use holdfast_core::world::view::View;

    use super::*;

    #[test]
    fn a_restart_after_a_torn_write_keeps_the_events_and_repeats_no_problem() -> io::Result<()> {
        let temp = tempfile::tempdir()?;
        let dir = temp.path();
        for _ in 0..2 {
            let (mut files, mut monitor) = EventFiles::open(dir.to_owned());
            for second in 0..30 {
                monitor.observe(&View::default(), second * 1_000, second);
                files.save(&monitor)?;
            }
            write(File::options().append(true).open(dir.join(EVENTS))?, "99 T box1 - leader . bo")?;
        }
        let events = &EventFiles::open(dir.to_owned()).1.activity().events;
        let kinds: Vec<_> =
            events.values().filter_map(|line| Event::parse(line)).map(|it| (it.number, it.kind)).collect();
        assert_eq!(
            kinds,
            [(1, "daemon"), (2, "redundancy"), (3, "problem"), (4, "daemon"), (5, "redundancy")]
        );
        Ok(())
    }
}
