//! How large the LVs of a volume's copy have to be.

use super::lv::lv_size_for;
use crate::{drbd::DrbdVersion, intent::Assignment, values::size::Size};

/// [`lv_size_for`] each device of a volume, by number. A pinned one has a spare page, with which its next growth begins.
pub fn lv_sizes(a: &Assignment, drbd: DrbdVersion) -> impl Iterator<Item = (u16, Size)> {
    a.devices().map(move |(nr, size)| {
        let size = if a.pins.contains_key(&nr) { size.in_pages().plus(Size::PAGE) } else { size };
        (nr, lv_size_for(size, drbd, a.peers))
    })
}

/// The sum of those.
pub fn lvs_size_for(a: &Assignment, drbd: DrbdVersion) -> Size {
    lv_sizes(a, drbd).map(|(_, size)| size).fold(Size(0), Size::plus)
}
