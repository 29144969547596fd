//! What only a thin pool's own metadata know: which chunks one snapshot alone has, and in which two differ.
//!
//! They are read while the pool is in use, from a snapshot of the metadata (the kernel's
//! thin-provisioning.rst), of which there is only one: a lock file makes daemon and commands take turns.
//! The daemon only reads statistics, so it gives up its turn as soon as a command waits.
//! Formats: thin_ls(8) and thin_delta(8) of thin-provisioning-tools 0.9.

use std::{
    collections::BTreeMap,
    fs::{self, File, TryLockError},
    io::{self, BufRead, BufReader},
    path::Path,
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::{Duration, Instant},
};

use holdfast_model::{storage::extent::Extent, values::size::Size};

use super::site::Site;
use crate::run::{Cmd, Programs, Tool, run};

const LOCKS: &str = "/run/holdfast";
/// Which metadata snapshots of shared pools are ours. The kernel keeps one over a reboot (`held_root` in dm-thin-metadata.c).
const NOTES: &str = "/var/lib/holdfast/reserved";
/// They read all metadata, of which there may be 15 GiB.
const DEADLINE: Duration = Duration::from_secs(1_800);
/// How often a running tool is checked for having to stop.
const CHECK_EVERY: Duration = Duration::from_millis(200);

type Lines<'a> = &'a mut dyn Iterator<Item = String>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Priority {
    Background,
    Command,
}

/// The right to a pool's metadata snapshot, until it is dropped.
struct Turn {
    _lock: File,
    /// Commands hold a shared lock on it while they wait or read.
    wanted: File,
    priority: Priority,
}

impl Turn {
    fn take(dir: &Path, vg: &str, priority: Priority) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let wanted = File::create(dir.join(format!("{vg}.wanted")))?;
        if priority == Priority::Command {
            wanted.lock_shared()?;
        }
        let lock = File::create(dir.join(format!("{vg}.thin")))?;
        lock.lock().map(|()| Self { _lock: lock, wanted, priority })
    }

    fn must_yield(&self) -> bool {
        self.priority == Priority::Background
            && matches!(self.wanted.try_lock().map(|()| self.wanted.unlock()), Err(TryLockError::WouldBlock))
    }

    /// Parses a tool's output as it comes: thin_delta prints a line for each range, which may be millions.
    fn read<T: Send>(
        &self,
        cmd: &Cmd,
        parse: impl FnOnce(Lines<'_>) -> Option<T> + Send,
    ) -> Result<T, String> {
        let (mut child, _, output) = cmd.start().map_err(|error| error.to_string())?;
        let (started, (sender, parsed)) = (Instant::now(), channel());
        let result = thread::scope(|scope| {
            scope.spawn(move || {
                let mut lines = BufReader::new(output).lines().map_while(Result::ok);
                drop(sender.send(parse(&mut lines).inspect(|_| lines.for_each(drop))));
            });
            let why = loop {
                match parsed.recv_timeout(CHECK_EVERY) {
                    Ok(Some(answer)) => return Ok(answer),
                    Ok(None) | Err(RecvTimeoutError::Disconnected) => break "its output cannot be read",
                    Err(_) if self.must_yield() => break "interrupted for holdfast send or receive",
                    Err(_) if started.elapsed() > DEADLINE => break "timed out and was killed",
                    Err(RecvTimeoutError::Timeout) => {}
                }
            };
            drop(child.kill());
            Err(why.to_owned())
        });
        let status = child.wait().map_err(|error| error.to_string())?;
        result.and_then(|answer| if status.success() { Ok(answer) } else { Err(status.to_string()) })
    }
}

/// What `tool` prints of the thin pool in a volume group, parsed. The error is a sentence.
fn ask<T: Send>(
    programs: &Programs,
    site: &Site,
    priority: Priority,
    tool: &str,
    args: &[&str],
    parse: impl FnOnce(Lines<'_>) -> Option<T> + Send,
) -> Result<T, String> {
    let missing = || format!("{tool} is not installed: install the package thin-provisioning-tools");
    let cmd = programs.optional(tool, DEADLINE).ok_or_else(missing)?.holding(None);
    let turn =
        Turn::take(Path::new(LOCKS), site.group(), priority).map_err(|error| format!("{LOCKS}: {error}"))?;
    let mapped = site.mapped_thin_pool();
    let tell = |word: &str| {
        let cmd =
            programs.cmd(Tool::Dmsetup, DEADLINE).args(["message", &format!("{mapped}-tpool"), "0", word]);
        run(&cmd).map(drop).map_err(|error| error.to_string())
    };
    let note = site.foreign_thin().map(|_| Path::new(NOTES).join(&mapped));
    reserve(note.as_deref(), tell).map_err(|why| {
        format!(
            "{why}; if no other program is reading the thin pool's metadata: dmsetup message {mapped}-tpool 0 \
             release_metadata_snap"
        )
    })?;
    let cmd = cmd.arg("-m").args(args.iter().copied()).arg(format!("/dev/mapper/{}", site.mapped_metadata()));
    let answer = turn.read(&cmd, parse);
    tell("release_metadata_snap")?;
    drop(note.map(fs::remove_file));
    answer.map_err(|why| format!("{}: {why}", cmd.text()))
}

/// Replaces a metadata snapshot that a killed process has left. In a shared pool, only the `note` tells that from
/// another program's, so it is on disk first.
fn reserve(note: Option<&Path>, tell: impl Fn(&str) -> Result<(), String>) -> Result<(), String> {
    let attempt = || tell("reserve_metadata_snap");
    let Some(note) = note.filter(|note| !note.exists()) else {
        return attempt().or_else(|_| tell("release_metadata_snap").and_then(|()| attempt()));
    };

    // A full system disk must not stop backups.
    drop(create_durably(note));
    attempt().inspect_err(|_| drop(fs::remove_file(note)))
}

fn create_durably(path: &Path) -> io::Result<()> {
    let dir = path.parent().unwrap_or(path);
    fs::create_dir_all(dir)?;
    File::create(path)?.sync_all()?;
    File::open(dir)?.sync_all()
}

/// The room that each thin LV shares with no other, by its `thin_id`. The error is a sentence.
pub(super) fn exclusive(programs: &Programs, site: &Site) -> Result<BTreeMap<u32, Size>, String> {
    let row = |line: String| {
        let mut words = line.split_whitespace();
        Some((words.next()?.parse().ok()?, Size(words.next()?.parse().ok()?)))
    };
    let args = ["--no-headers", "-o", "DEV,EXCLUSIVE_BYTES"];
    ask(programs, site, Priority::Background, "thin_ls", &args, |lines| Some(lines.filter_map(row).collect()))
}

/// The bytes in which a thin LV may differ from another, or from zeroes, in order. The error is a sentence.
pub(super) fn changed(
    programs: &Programs,
    site: &Site,
    since: Option<u32>,
    id: u32,
) -> Result<Vec<Extent>, String> {
    let (old, new) = (since.unwrap_or(id).to_string(), id.to_string());
    let args = ["--snap1", &old, "--snap2", &new];
    ask(programs, site, Priority::Command, "thin_delta", &args, |lines| read_delta(lines, since.is_none()))
}

/// None for anything that is not known: a range that is left out would be lost without a word.
fn read_delta(xml: Lines<'_>, with_same: bool) -> Option<Vec<Extent>> {
    let (mut chunk, mut ranges) = (None, Vec::new());
    for line in xml.filter(|line| !line.trim().is_empty()) {
        let line = line.trim();
        let number =
            |key: &str| line.split_once(&format!(" {key}=\""))?.1.split('"').next()?.parse::<u64>().ok();
        match line.split([' ', '>']).next()? {
            _ if line.matches('<').count() > 1 => return None,
            "<superblock" => chunk = number("data_block_size")?.checked_mul(512),
            "<same" if !with_same => {}
            tag @ ("<same" | "<different" | "<left_only" | "<right_only") => {
                let (begin, length) = (number("begin")?, number("length")?);
                let range = begin.checked_mul(chunk?)?..begin.checked_add(length)?.checked_mul(chunk?)?;
                ranges.push(Extent { range, is_hole: tag == "<left_only" });
            }
            "<diff" | "</diff" => {}
            "</superblock" => return Some(ranges),
            _ => return None,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELTA: &str = r#"<superblock uuid="" time="2" transaction="3" data_block_size="128" nr_data_blocks="0">
  <diff left="2" right="3">
    <same begin="0" length="2"/>
    <different begin="2" length="1"/>
    <right_only begin="8" length="2"/>
    <left_only begin="16" length="1"/>
  </diff>
</superblock>
"#;

    fn parse_delta(xml: &str, with_same: bool) -> Option<Vec<Extent>> {
        read_delta(&mut xml.lines().map(str::to_owned), with_same)
    }

    fn shell(script: &str) -> Cmd {
        Cmd::new("/bin/sh", DEADLINE).args(["-c", script])
    }

    #[test]
    fn a_delta_of_many_megabytes_is_read_unless_the_tool_fails() {
        let temp = tempfile::tempdir().unwrap();
        let dir = &temp.path().join("locks");
        let turn = Turn::take(dir, "vg", Priority::Command).unwrap();
        let count = |script: &str| turn.read(&shell(script), |lines| Some(read_delta(lines, false)?.len()));
        let long = r#"echo '<superblock data_block_size="128">'
                seq -f '    <different begin="%.0f" length="1"/>' 2 2 240000; echo '</superblock>'"#;
        assert_eq!(count(long), Ok(120_000));
        assert!(count(&format!("echo '{DELTA}'; exit 1")).is_err());
    }

    #[test]
    fn only_our_own_metadata_snapshot_is_released() {
        let temp = tempfile::tempdir().unwrap();
        let note = &temp.path().join("reserved/pool");
        let is_held = std::cell::Cell::new(true);
        let kernel = |word: &str| {
            assert!(note.exists(), "a power cut now would lose the note");
            let wanted = word == "reserve_metadata_snap";
            if is_held.replace(wanted) == wanted { Err("refused".to_owned()) } else { Ok(()) }
        };
        assert!(reserve(Some(note), kernel).is_err());
        assert!(is_held.replace(false) && !note.exists());

        for _boot in 0..2 {
            assert_eq!(reserve(Some(note), kernel), Ok(()));
        }
    }

    #[test]
    fn statistics_yield_to_a_command() {
        let temp = tempfile::tempdir().unwrap();
        let dir = &temp.path().join("locks");
        let background = Turn::take(dir, "vg", Priority::Background).unwrap();
        assert!(!background.must_yield());
        thread::scope(|scope| {
            let command = scope.spawn(|| Turn::take(dir, "vg", Priority::Command).unwrap());
            let read = background.read(&shell("exec sleep 600"), |lines| Some(lines.count()));
            drop(background);
            assert!(read.is_err_and(|why| why.starts_with("interrupted")));
            assert!(!command.join().unwrap().must_yield());
        });
    }

    #[test]
    fn all_but_what_is_the_same_has_changed() {
        let chunks = |begin: u64, end: u64| begin << 16..end << 16;
        assert_eq!(
            parse_delta(DELTA, false),
            Some(vec![Extent::data(chunks(2, 3)), Extent::data(chunks(8, 10)), Extent::hole(chunks(16, 17))])
        );
        assert_eq!(parse_delta(DELTA, true).map(|all| all.len()), Some(4));
    }

    #[test]
    fn what_is_cut_off_or_not_known_is_no_answer() {
        assert_eq!(parse_delta(&DELTA[..DELTA.len() - 15], false), None);
        assert_eq!(parse_delta(&DELTA.replace("right_only", "moved"), false), None);
        assert_eq!(parse_delta(&DELTA.replacen("/>\n", "/>", 1), false), None);
        assert_eq!(parse_delta(&DELTA.replace("begin=\"8\"", ""), false), None);
    }

    #[test]
    fn no_line_of_a_damaged_answer_is_left_out() {
        holdfast_testkit::runs::damaged(&[DELTA], |text| {
            let Some(ranges) = parse_delta(text, true) else { return };
            let lines = text.lines().map(str::trim).take_while(|line| !line.starts_with("</superblock"));
            let is_frame = |line: &&str| {
                ["<superblock", "<diff ", "<diff>", "</diff"].iter().any(|tag| line.starts_with(tag))
            };
            let named = lines.filter(|line| !is_frame(line) && line.contains(" begin="));
            assert_eq!(ranges.len(), named.count());
        });
    }
}
