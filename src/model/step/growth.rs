//! The steps of a growth, and the zeroing of a new LV.

use std::fmt;

use crate::values::size::Size;

/// An act on the [tail](crate::storage::tail) of an LV. Offsets count from the start of the LV.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TailStep {
    /// Zero a fresh LV, all of which is tail, for [`ZERO_FOR_MS`](Self::ZERO_FOR_MS), and tag it with how far that got.
    Clear {
        /// What is not zeroed yet. It tells progress from a retry, which would be delayed.
        left: Size,
    },
    /// Tag the LV with its present size, right before it is extended: DRBD's metadata ends there.
    Mark {
        /// The size of the device now; 0 if the copy is not attached.
        device: Size,
    },
    /// Move DRBD's metadata from the marked end to the present one, unless it is there or the LV is attached.
    MoveMetadata,
    /// Zero a range, and tag the LV with how far that got. Under an attached copy it stops after
    /// [`ZERO_FOR_MS`](Self::ZERO_FOR_MS). Refused if the range touches the device or its metadata.
    Zero {
        /// The device above the LV.
        minor: u32,
        /// The start.
        from: Size,
        /// The end.
        to: Size,
        /// A thin LV or a zvol reads as zeroes from here on.
        unwritten_from: Size,
    },
}

impl TailStep {
    /// Nothing else is done for a volume while it is zeroed, not even a failover.
    pub const ZERO_FOR_MS: u64 = 5_000;
}

impl fmt::Display for TailStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Clear { left } => write!(f, "zero the remaining {} of", left.about()),
            Self::Mark { .. } => f.write_str("mark the end of"),
            Self::MoveMetadata => f.write_str("move the metadata to the end of"),
            Self::Zero { from, to, .. } => write!(f, "zero {} of new space in", to.minus(*from).about()),
        }
    }
}

/// The arguments of one `drbdsetup resize`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NewSize {
    /// Which device of the volume.
    pub device_nr: u16,
    /// `--size`; a device that is at least so large is left alone. None: all that the LVs hold.
    pub pin: Option<Size>,
    /// `--assume-clean`: the new space is zeroed on all copies, and is not resynced.
    pub clean: bool,
    /// `--assume-peer-has-space`: there is no other copy, or it has this size already.
    pub alone: bool,
}
