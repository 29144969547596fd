//! A scheduled verification, which proceeds in slices so that an interruption costs only the current one.

use serde::{Deserialize, Serialize};

use crate::values::size::Size;

/// About two minutes on an idle hard disk.
const SLICE: Size = Size(16 << 30);

/// An unfinished scheduled verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyPass {
    /// When it began, in seconds since 1970.
    pub at_s: u64,
    /// All devices are verified up to this offset.
    pub done: Size,
    /// Identifies this attempt at the current slice in the verifying box's report.
    pub number: u32,
    /// It has given way, and DRBD is to stop.
    pub paused: bool,
}

impl VerifyPass {
    /// Where the current slice ends. None: it is the last of a device of this size.
    pub fn slice_end(&self, size: Size) -> Option<Size> {
        Some(self.done.plus(SLICE)).filter(|end| *end < size)
    }
}

/// The part of each device that DRBD verifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerifyRange {
    /// The first byte.
    pub from: Size,
    /// None: the end of the device.
    pub to: Option<Size>,
}

impl VerifyRange {
    /// The whole device.
    pub const ALL: Self = Self { from: Size(0), to: None };
}
