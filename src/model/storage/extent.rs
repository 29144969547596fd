//! PURE: the parts of a snapshot's device that go into a stream, given what its pool reports as changed.

use std::ops::Range;

use super::thin::CHUNK_BYTES;

/// A part of a device that may have changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extent {
    /// In bytes.
    pub range: Range<u64>,
    /// It is unallocated: it has zeroes, and need not be read.
    pub is_hole: bool,
}

impl Extent {
    /// One that has to be read.
    pub fn data(range: Range<u64>) -> Self {
        Self { range, is_hole: false }
    }

    /// One that is unallocated.
    pub fn hole(range: Range<u64>) -> Self {
        Self { range, is_hole: true }
    }

    /// All of any device: for a pool that cannot tell what has changed.
    pub fn everything() -> Vec<Self> {
        vec![Self::data(0..u64::MAX)]
    }
}

/// The parts of `extents` that lie within `bounds`, in bytes.
pub fn within(extents: &[Extent], bounds: Range<u64>) -> impl Iterator<Item = Extent> {
    let clip = move |extent: &Extent| Extent {
        range: extent.range.start.max(bounds.start)..extent.range.end.min(bounds.end),
        ..*extent
    };
    extents.iter().map(clip).filter(|extent| !extent.range.is_empty())
}

/// What an incremental stream of a device of `length` bytes covers. `changed` is sorted. `old_metadata` is the
/// rest of the older snapshot's LV after its data.
///
/// The receiver's content is unknown from the older length on, so all of that is covered. Beyond the older LV,
/// whatever has not changed was never allocated.
pub fn incremental(changed: &[Extent], length: u64, old_metadata: Range<u64>) -> Vec<Extent> {
    let shared = old_metadata.start.min(length) / CHUNK_BYTES * CHUNK_BYTES;
    let mut covered = old_metadata.end.next_multiple_of(CHUNK_BYTES).min(length);
    let mut all: Vec<_> = within(changed, 0..shared).chain([Extent::data(shared..covered)]).collect();
    for data in within(changed, covered..length).filter(|extent| !extent.is_hole) {
        all.push(Extent::hole(covered..data.range.start));
        covered = data.range.end;
        all.push(data);
    }
    all.push(Extent::hole(covered..length));
    all.retain(|extent| !extent.range.is_empty());
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    const M: u64 = 1 << 20;
    const LARGE: u64 = 10 << 40;

    #[test]
    fn growth_is_covered_and_only_its_allocated_part_is_read() {
        let changed =
            [Extent::hole(M..2 * M), Extent::data(100 * M..101 * M), Extent::data(LARGE..LARGE + M)];
        let wanted = [
            Extent::hole(M..2 * M),
            Extent::data(67 * M..68 * M),
            Extent::hole(68 * M..100 * M),
            Extent::data(100 * M..101 * M),
            Extent::hole(101 * M..LARGE),
        ];
        assert_eq!(incremental(&changed, LARGE, 67 * M + 4096..68 * M), wanted);
    }

    #[test]
    fn without_the_pools_answer_everything_is_read() {
        let wanted = [0..64 * M, 64 * M..68 * M, 68 * M..LARGE].map(Extent::data);
        assert_eq!(incremental(&Extent::everything(), LARGE, 64 * M..68 * M), wanted);
        assert_eq!(incremental(&Extent::everything(), M, 64 * M..68 * M), [Extent::data(0..M)]);
    }
}
