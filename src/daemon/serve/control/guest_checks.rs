//! Has `holdfast serve --check` run for a guest from time to time, and reads its result.

use std::time::Duration;

use crate::serve::{
    files::{Checked, Files},
    system::call,
};

/// After a check that found nothing, or on a box without a copy. Each logs in to the other boxes.
const GOOD_FOR: Duration = Duration::from_secs(120);
const BAD_FOR: Duration = Duration::from_secs(15);
const DEADLINE: Duration = Duration::from_secs(300);

/// The last result for the configuration with this checksum. Without one, nothing is known to be lacking.
pub(super) fn result(files: &Files, crc: u32) -> Checked {
    files.checked().map(|(checked, _)| checked).filter(|it| it.crc == crc).unwrap_or_default()
}

/// Checks again if that is due, which takes minutes if a box does not answer. True if the result differs.
pub(super) fn refresh(files: &Files, resource: &str, crc: u32, is_candidate: bool) -> bool {
    let is_fresh = |(checked, age): (Checked, Duration)| {
        let is_good = checked.lacks.is_none() && checked.unreachable.is_empty();
        checked.crc == crc && age < if is_good || is_candidate { GOOD_FOR } else { BAD_FOR }
    };
    if files.checked().is_some_and(is_fresh) {
        return false;
    }

    let (before, unit) = (result(files, crc), format!("holdfast-check-guest@{resource}.service"));
    if let Err(why) = call("systemctl", &["start", &unit], DEADLINE) {
        log::warn!("{why}");
    }
    result(files, crc) != before
}
