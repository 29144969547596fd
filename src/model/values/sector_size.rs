//! The sector size that is requested for a volume.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::size::Size;
use crate::refusal::{Errno, Refusal, quote};

/// No disk has smaller sectors.
pub const SMALLEST_BYTES: u32 = 512;
/// The largest sectors that DRBD supports.
pub const FORCED_BYTES: u32 = 4096;

/// Which disks may hold a volume's copies. DRBD takes the device's sector size from them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SectorSize {
    /// Those with the sector size of its first disks.
    #[default]
    Auto,
    /// Those with sectors of this size.
    Bytes(u32),
    /// Also those with smaller sectors: its content does not depend on the device's sector size.
    Mixed,
    /// Any disks: DRBD itself gives the device sectors of [`FORCED_BYTES`].
    Forced,
}

impl SectorSize {
    /// A size that DRBD supports, `auto`, `mixed` or `4096-forced`.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        match (text.to_ascii_lowercase().as_str(), text.parse().map(Size).or_else(|_| Size::parse(text))) {
            ("auto" | "default", _) => Ok(Self::Auto),
            ("4096-forced" | "4k-forced", _) => Ok(Self::Forced),
            ("mixed", _) => Ok(Self::Mixed),
            (_, Ok(Size(bytes @ (512 | 1024 | 2048 | 4096)))) => Ok(Self::Bytes(bytes as u32)),
            _ => Err(Refusal::new(
                Errno::Invalid,
                format!("{} is not a sector size: write 512, 4096, 4096-forced, auto or mixed", quote(text)),
            )),
        }
    }

    /// Records omit it then.
    pub fn is_auto(&self) -> bool {
        *self == Self::Auto
    }

    /// The size, if it names one.
    pub fn bytes(self) -> Option<u32> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::Forced => Some(FORCED_BYTES),
            Self::Auto | Self::Mixed => None,
        }
    }
}

impl fmt::Display for SectorSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Auto => f.write_str("auto"),
            Self::Bytes(bytes) => bytes.fmt(f),
            Self::Forced => f.write_str("4096-forced"),
            Self::Mixed => f.write_str("mixed"),
        }
    }
}
