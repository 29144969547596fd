//! The patterns with which `restic restore` skips segments. It tests each pattern against each file, so they are few.

use std::{cmp::Reverse, collections::BTreeSet};

use holdfast_model::backup::Segment;

/// The digits in a segment's name, which is its offset in MiB.
const DIGITS: u32 = 10;

/// At most `most` patterns that match stored segments, and no wanted one. Those that match more come first.
///
/// `stored` is sorted, and has each segment's offset in MiB.
pub(crate) fn patterns(
    stored: impl Iterator<Item = (Segment, u64)>,
    wanted: &BTreeSet<Segment>,
    most: usize,
) -> Vec<String> {
    let files = Vec::from_iter(stored.map(|(segment, mib)| File {
        device: segment.0,
        mib,
        is_wanted: wanted.contains(&segment),
    }));
    let mut found = Vec::new();
    for device in files.chunk_by(|one, other| one.device == other.device) {
        cover(device, 0, &mut found);
    }

    found.sort_by_key(|(count, _)| Reverse(*count));
    found.into_iter().take(most).map(|(_, pattern)| pattern).collect()
}

struct File {
    device: u16,
    mib: u64,
    is_wanted: bool,
}

/// Adds patterns, each with the number of its matches, for files whose names share their first `shared` digits.
fn cover(files: &[File], shared: u32, found: &mut Vec<(usize, String)>) {
    let Some(File { device, mib, .. }) = files.iter().find(|it| !it.is_wanted) else { return };
    if files.iter().all(|it| !it.is_wanted) {
        let name = format!("{mib:0width$}", width = DIGITS as usize);
        return found.push((files.len(), format!("/data/{device}/*/{}*", &name[..shared as usize])));
    }

    let prefix = |file: &File| file.mib / 10_u64.pow(DIGITS - shared - 1);
    files.chunk_by(|one, other| prefix(one) == prefix(other)).for_each(|part| cover(part, shared + 1, found));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_unwanted_segments_match_with_few_patterns() {
        let stored = || (0..100_000).map(|index| ((0, index), index as u64 * 4)).chain([((1, 7), 28)]);
        let wanted = BTreeSet::from_iter((61_234..100_000).chain([5]).map(|index| (0, index)));
        let all = patterns(stored(), &wanted, usize::MAX);
        assert!(all.len() < 80, "{all:?}");

        for (segment, mib) in stored() {
            let path = format!("/data/{}/*/{mib:010}", segment.0);
            let is_skipped = all.iter().any(|pattern| path.starts_with(&pattern[..pattern.len() - 1]));
            assert_eq!(is_skipped, !wanted.contains(&segment), "{path}");
        }
        assert_eq!(patterns(stored(), &wanted, 1), ["/data/0/*/00001*"]);
    }
}
