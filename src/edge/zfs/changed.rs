//! The blocks in which two snapshots of a zvol differ, as `zfs send -i | zstream dump -v` names them.
//!
//! Format: cmd/zstream/zstream_dump.c of OpenZFS 2.1 to 2.3. Object 1 of a zvol is its data.

use std::{
    io::{self, BufRead, BufReader},
    path::Path,
    thread,
};

use holdfast_model::storage::extent::Extent;

use super::{Zfs, dataset_of};

/// `zfs send` reads all data to list it. That is faster than reading the holes, which takes no disk, only for a
/// zvol that is so many times as large as its data.
const SPARSE: u64 = 10;

impl Zfs {
    /// Where the snapshot with this device may differ from another, or from zeroes, in order; None: it is not in
    /// a zpool. The error says why ZFS cannot tell.
    pub fn changed(&self, device: &Path, since: Option<&Path>) -> Option<Result<Vec<Extent>, String>> {
        let new = dataset_of(device)?;
        Some(match since.map(dataset_of) {
            None if self.is_sparse(&new) == Some(true) => self.extents(&["send", &new]),
            None => Ok(Extent::everything()),
            Some(Some(old)) => self.extents(&["send", "-i", &old, &new]),
            Some(None) => Err("the two snapshots are not in the same pool".to_owned()),
        })
    }

    fn is_sparse(&self, snapshot: &str) -> Option<bool> {
        let said = self.ask("zfs", &["list", "-Hpo", "logicalreferenced,volsize"], snapshot).ok()?;
        let (data, size) = said.trim().split_once('\t')?;
        Some(data.parse::<u64>().ok()? < size.parse::<u64>().ok()? / SPARSE)
    }

    fn extents(&self, send: &[&str]) -> Result<Vec<Extent>, String> {
        let start = |program, args: &[&str]| {
            let cmd = self.cmd(program).map_err(|error| error.text)?.args(args.iter().copied());
            cmd.start().map_err(|error| format!("{program}: {error}"))
        };
        let (mut dump, mut to, said) = start("zstream", &["dump", "-v"])?;
        let (mut send, _, mut from) = start("zfs", send)?;
        let ranges = thread::scope(|scope| {
            scope.spawn(move || io::copy(&mut from, &mut to));
            parse(BufReader::new(said).lines().map_while(Result::ok))
        });
        let ended = [send.wait(), dump.wait()].iter().all(|end| end.as_ref().is_ok_and(|end| end.success()));
        ranges
            .filter(|_| ended)
            .ok_or_else(|| "zfs send cannot list the snapshot's changed blocks".to_owned())
    }
}

/// None for a record that is not known, or a stream without an end: a range would be lost without a word.
/// Also for a range that is both written and freed. FREE includes holes that always were holes
/// (`send_holes_without_birth_time` in zfs(4)).
pub(super) fn parse(lines: impl Iterator<Item = String>) -> Option<Vec<Extent>> {
    let (mut ranges, mut ended) = (Vec::<Extent>::new(), false);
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
        let is_hole = line.starts_with("FREE");
        match ranges.last_mut() {
            Some(last) if (last.range.end, last.is_hole) == (begin, is_hole) => last.range.end = end,
            _ => ranges.push(Extent { range: begin..end, is_hole }),
        }
    }
    ranges.sort_by_key(|extent| extent.range.start);
    ranges.dedup_by(|next, last| {
        let joins = next.is_hole == last.is_hole && next.range.start <= last.range.end;
        if joins {
            last.range.end = last.range.end.max(next.range.end);
        }
        joins
    });
    (ended && ranges.is_sorted_by(|one, next| one.range.end <= next.range.start)).then_some(ranges)
}
