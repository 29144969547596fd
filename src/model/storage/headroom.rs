//! Headroom: the part of a thin LV that lies beyond the size that holdfast counts. It takes no space, and is not promised.
//!
//! DRBD's metadata is at the LV's real end, so a growth into the headroom moves nothing, and LVM only records the new
//! size in a tag. docs/internals/growth.md has the sequence.

use crate::values::size::Size;

const LEAST: Size = Size(1 << 30);
/// Its part of DRBD's bitmap does take space: 56 MiB, with the usual 7 slots of DRBD 9.
const MOST: Size = Size(256 << 30);

/// What an LV of this size gets: enough to double, within these bounds.
pub fn above(size: Size) -> Size {
    size.clamp(LEAST, MOST)
}
