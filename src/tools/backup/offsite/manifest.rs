//! The file that says which segments a backup has, and in which run each last changed.

use std::{collections::BTreeMap, ops::Range};

use holdfast_daemon::fuse::segments::SEGMENT_BYTES;
use holdfast_edge::stream::Head;
use holdfast_model::{
    backup::Segment,
    storage::extent::{Extent, within},
};
use serde::{Deserialize, Serialize};

use crate::failure::{Failure, fail};

/// The names of the files beside `data`.
pub(super) const MANIFEST: &str = "manifest.json";
pub(super) const SETTINGS: &str = "settings";
const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
pub(super) struct Manifest {
    format: u32,
    /// As a full stream of the snapshot would begin.
    pub(super) head: Head,
    /// The ids of all volumes that had this target then, by name.
    pub(super) volumes: BTreeMap<String, String>,
    /// One more than its parent's.
    pub(super) generation: u32,
    /// For each device and segment, the generation in which it last changed; 0 if it is left out as zeroes.
    pub(super) segments: BTreeMap<u16, Vec<u32>>,
}

/// The bytes of a segment in a device of `length` bytes.
fn range_of(index: usize, length: u64) -> Range<u64> {
    index as u64 * SEGMENT_BYTES..length.min((index as u64 + 1) * SEGMENT_BYTES)
}

impl Manifest {
    /// `changes` has, for each device, all that may differ from `parent`, or else from zeroes.
    pub(super) fn new(
        head: Head,
        volumes: BTreeMap<String, String>,
        parent: Option<Self>,
        changes: &BTreeMap<u16, Vec<Extent>>,
    ) -> Self {
        let (generation, mut old) =
            parent.map_or((1, BTreeMap::new()), |it| (it.generation + 1, it.segments));
        let of_device = |(nr, length): (&u16, &u64)| {
            let mut segments = old.remove(nr).unwrap_or_default();
            segments.resize(length.div_ceil(SEGMENT_BYTES) as usize, 0);
            for Extent { range, is_hole } in within(&changes[nr], 0..*length) {
                let indices =
                    (range.start / SEGMENT_BYTES) as usize..range.end.div_ceil(SEGMENT_BYTES) as usize;
                for (index, segment) in indices.clone().zip(&mut segments[indices]) {
                    let own = range_of(index, *length);
                    let is_covered = range.start <= own.start && own.end <= range.end;
                    *segment = if is_hole && (is_covered || *segment == 0) { 0 } else { generation };
                }
            }
            // With the last one, an image that is put together by hand has the right size.
            segments.last_mut().filter(|last| **last == 0).into_iter().for_each(|last| *last = generation);
            (*nr, segments)
        };
        Self {
            format: FORMAT,
            segments: head.devices.iter().map(of_device).collect(),
            head,
            volumes,
            generation,
        }
    }

    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let is_sound = |it: &Self| {
            let counts = it.head.devices.iter().map(|(nr, length)| (nr, length.div_ceil(SEGMENT_BYTES)));
            it.format == FORMAT
                && it.head.since.is_none()
                && counts.eq(it.segments.iter().map(|(nr, all)| (nr, all.len() as u64)))
        };
        let unfit = || {
            fail(format!("the backup's {MANIFEST} is not of format {FORMAT}: upgrade holdfast on this box"))
        };
        serde_json::from_str(text).ok().filter(is_sound).map_or_else(unfit, Ok)
    }

    /// Whether a segment is stored. None if it is beyond its device.
    pub(super) fn has(&self, (nr, index): Segment) -> Option<bool> {
        Some(*self.segments.get(&nr)?.get(index)? > 0)
    }

    /// A segment's bytes in its device.
    pub(super) fn range(&self, (nr, index): Segment) -> Range<u64> {
        range_of(index, self.head.devices.get(&nr).copied().unwrap_or(0))
    }

    /// The device and index of each segment that is stored, or of each that is left out.
    pub(super) fn those(&self, stored: bool) -> impl Iterator<Item = Segment> + Clone {
        self.segments.iter().flat_map(move |(nr, all)| {
            (0..all.len()).filter(move |index| (all[*index] > 0) == stored).map(|index| (*nr, index))
        })
    }
}
