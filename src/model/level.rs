//! The one gate between releases. Each release that changes requests, records or messages has a higher level.
//!
//! A daemon works with those of the previous release. What they would not know waits until the
//! [cluster's level](crate::intent::Intent::level) is [`CURRENT`]. The next release deletes these conditions, and raises both
//! numbers.

/// The level of this release.
pub const CURRENT: u32 = 12;
/// The level of 0.4.0, and the lowest that a link or a join accepts.
pub const PREVIOUS: u32 = 11;

/// Why a box below [`PREVIOUS`] is refused, and the way out.
pub fn too_old(name: &str) -> String {
    format!(
        "{name} is refused, since its holdfast is older than 0.4.0: upgrade all boxes to 0.4.0 first, or stop the daemons on \
         all boxes and upgrade them together"
    )
}
