//! Rules that work around defects and limits of DRBD 9.

pub(super) mod addresses;
pub(super) mod negotiating;
pub(super) mod outdated;
pub(super) mod overlooked;
