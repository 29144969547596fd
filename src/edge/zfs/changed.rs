//! The blocks in which two snapshots of a zvol differ, as `zfs send -i | zstream dump -v` names them.
//!
//! Format: cmd/zstream/zstream_dump.c of OpenZFS 2.1 to 2.3. Object 1 of a zvol is its data.

use std::{
    io::{self, BufRead, BufReader},
    ops::Range,
    thread,
};

use super::Zfs;

impl Zfs {
    /// In bytes, in order. The error says why ZFS cannot tell.
    pub(super) fn between(&self, old: &str, new: &str) -> Result<Vec<Range<u64>>, String> {
        let start = |program, args: &[&str]| {
            let cmd = self.cmd(program).map_err(|error| error.text)?.args(args.iter().copied());
            cmd.start().map_err(|error| format!("{program}: {error}"))
        };
        let (mut dump, mut to, said) = start("zstream", &["dump", "-v"])?;
        let (mut send, _, mut from) = start("zfs", &["send", "-i", old, new])?;
        let ranges = thread::scope(|scope| {
            scope.spawn(move || io::copy(&mut from, &mut to));
            parse(BufReader::new(said).lines().map_while(Result::ok))
        });
        let ended = [send.wait(), dump.wait()].iter().all(|end| end.as_ref().is_ok_and(|end| end.success()));
        ranges.filter(|_| ended).ok_or_else(|| "zfs send cannot tell what has changed".to_owned())
    }
}

/// None for a record that is not known, or a stream without an end: a range would be lost without a word.
pub(super) fn parse(lines: impl Iterator<Item = String>) -> Option<Vec<Range<u64>>> {
    let (mut ranges, mut ended) = (Vec::<Range<u64>>::new(), false);
    for line in lines {
        let field = |key: &str| line.split_once(&format!(" {key} = "))?.1.split(' ').next();
        let length = match line.split(' ').next()? {
            "WRITE" | "FREE" if field("object")? != "1" => continue,
            "WRITE" => field("logical_size")?,
            "FREE" => field("length")?,
            "END" => {
                ended = true;
                continue;
            }
            "BEGIN" | "OBJECT" | "FREEOBJECTS" | "SUMMARY:" | "" => continue,
            word if word.starts_with('\t') => continue,
            _ => return None,
        };
        let begin: u64 = field("offset")?.parse().ok()?;
        let end = if length == "-1" { u64::MAX } else { begin.checked_add(length.parse().ok()?)? };
        match ranges.last_mut() {
            Some(last) if last.end == begin => last.end = end,
            _ => ranges.push(begin..end),
        }
    }
    ranges.sort_by_key(|range| range.start);
    ended.then_some(ranges)
}
