//! A volume's devices while a backup is written to them, in any order.
//!
//! A journal has the checksum of each complete segment. A later attempt skips only those that the devices still have,
//! so nothing needs to be synced, and no change in between goes unnoticed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, BufReader, ErrorKind, Read, Write},
    ops::Range,
    os::unix::fs::FileExt,
};

use holdfast_daemon::fuse::{intake::Piece, segments::path_of};
use holdfast_edge::stream::{
    apply::{Sink, Zeroing},
    parts,
};
use holdfast_model::{backup::Segment, storage::thin::CHUNK_BYTES};
use indicatif::ProgressBar;

use super::manifest::Manifest;
use crate::{
    client::{Space, Volume},
    console::progress,
    failure::{Failure, Outcome, fail},
};

/// A record of the journal: the device, the index and the CRC-32, each in four big-endian bytes.
type Record = [[u8; 4]; 3];

pub(super) struct Filling<'a> {
    volume: &'a Volume<'a>,
    devices: &'a BTreeMap<u16, File>,
    manifest: &'a Manifest,
    journal: &'a File,
    /// What was not written reads as zeroes. A new thick LV has whatever was on the disk.
    is_thin: bool,
    space: Space,
    /// The stored segments that are not complete.
    pub(super) missing: BTreeSet<Segment>,
    /// What has arrived of those, in bytes of the segment. restic may repeat a write.
    arrived: BTreeMap<Segment, Vec<Range<u64>>>,
    bar: ProgressBar,
}

impl<'a> Filling<'a> {
    /// `journal` is open for reading and appending, at its first record.
    pub(super) fn new(
        volume: &'a Volume<'a>,
        devices: &'a BTreeMap<u16, File>,
        manifest: &'a Manifest,
        journal: &'a File,
    ) -> Result<Self, Failure> {
        let bytes = manifest.those(true).map(|it| manifest.range(it)).map(|it| it.end - it.start).sum();
        Ok(Self {
            volume,
            devices,
            manifest,
            journal,
            is_thin: volume.is_thin()?,
            space: Space::of(volume)?,
            missing: manifest.those(true).collect(),
            arrived: BTreeMap::new(),
            bar: progress::bar("restoring".to_owned(), bytes),
        })
    }

    /// Keeps what an earlier attempt has completed, and returns its bytes.
    pub(super) fn resume(&mut self) -> Result<u64, Failure> {
        let (mut reader, mut record) = (BufReader::new(self.journal), Record::default());
        while reader.read_exact(record.as_flattened_mut()).is_ok() {
            let [nr, index, sum] = record.map(u32::from_be_bytes);
            let segment = (nr as u16, index as usize);
            if self.missing.contains(&segment) && self.checksum(segment)? == sum {
                self.complete(segment);
            }
        }

        if self.is_thin {
            let gaps = self.manifest.those(false);
            self.zero(gaps).and_then(|()| self.zero(self.missing.iter().copied()))?;
        }
        self.bar.reset_eta();
        Ok(self.bar.position())
    }

    pub(super) fn write(&mut self, Piece { segment, offset, bytes }: &Piece) -> Outcome {
        let (whole, end) = (self.manifest.range(*segment), offset + bytes.len() as u64);
        if self.manifest.has(*segment) != Some(true) || whole.start + end > whole.end {
            return fail(format!(
                "the backup has more in {} than its manifest",
                path_of(segment.0, segment.1)
            ));
        }
        if !self.missing.contains(segment) {
            return Ok(());
        }

        self.space.check().map_err(|it| Failure::new(format!("{}, or another box", it.text)))?;
        let start = whole.start + offset;
        for part in parts(start..whole.start + end, CHUNK_BYTES) {
            let data = &bytes[(part.start - start) as usize..(part.end - start) as usize];
            if !self.is_thin || data.iter().any(|byte| *byte != 0) {
                self.device(segment.0)?.write_all_at(data, part.start)?;
            }
        }

        let arrived = self.arrived.entry(*segment).or_default();
        arrived.push(*offset..end);
        if covered_from_start(arrived) == whole.end - whole.start {
            let record: Record =
                [segment.0.into(), segment.1 as u32, self.checksum(*segment)?].map(u32::to_be_bytes);
            // Without it, this segment is only downloaded again.
            drop(self.journal.write_all(record.as_flattened()));
            self.complete(*segment);
        }
        Ok(())
    }

    /// Zeroes what is missing or was left out, and syncs. Returns the former, by device and in bytes.
    ///
    /// What has arrived of an incomplete segment may be in the wrong place: `restic repair` closes the gaps in a file.
    pub(super) fn finish(self) -> Result<Vec<(u16, Range<u64>)>, Failure> {
        self.zero(self.missing.iter().copied())?;
        if !self.is_thin {
            self.zero(self.manifest.those(false))?;
        }
        self.devices.values().try_for_each(File::sync_all)?;
        Ok(self.ranges(self.missing.iter().copied()))
    }

    fn device(&self, nr: u16) -> io::Result<&File> {
        self.devices.get(&nr).ok_or_else(|| io::Error::other(format!("the volume has no device {nr}")))
    }

    fn complete(&mut self, segment: Segment) {
        let range = self.manifest.range(segment);
        self.missing.remove(&segment);
        self.arrived.remove(&segment);
        self.bar.inc(range.end - range.start);
    }

    fn checksum(&self, segment: Segment) -> io::Result<u32> {
        let range = self.manifest.range(segment);
        let mut bytes = vec![0; (range.end - range.start) as usize];
        match self.device(segment.0)?.read_exact_at(&mut bytes, range.start) {
            // A sandbox's devices are files, which end after their last write.
            Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error),
            Ok(()) | Err(_) => Ok(crc32fast::hash(&bytes)),
        }
    }

    /// Those of sorted segments, with adjacent ones merged.
    fn ranges(&self, segments: impl Iterator<Item = Segment>) -> Vec<(u16, Range<u64>)> {
        let mut all: Vec<(u16, Range<u64>)> = Vec::new();
        for (nr, range) in segments.map(|it| (it.0, self.manifest.range(it))) {
            match all.last_mut() {
                Some((last_nr, last)) if (*last_nr, last.end) == (nr, range.start) => last.end = range.end,
                Some(_) | None => all.push((nr, range)),
            }
        }
        all
    }

    fn zero(&self, segments: impl Iterator<Item = Segment>) -> Outcome {
        let zeroing = || if self.is_thin { self.volume.zeroing() } else { Zeroing::Write };
        let sink = Sink::new(self.devices, &zeroing);
        Ok(self.ranges(segments).into_iter().try_for_each(|(nr, range)| sink.zero(nr, range))?)
    }
}

fn covered_from_start(ranges: &mut [Range<u64>]) -> u64 {
    ranges.sort_by_key(|it| it.start);
    ranges.iter().fold(0, |end, it| if it.start <= end { end.max(it.end) } else { end })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_write_fills_no_gap() {
        assert_eq!(covered_from_start(&mut [0..4, 8..12, 0..4]), 4);
        assert_eq!(covered_from_start(&mut [0..4, 8..12, 0..4, 3..8]), 12);
    }
}
