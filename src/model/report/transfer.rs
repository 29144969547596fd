//! How far a box is with a transfer.

use serde::{Deserialize, Serialize};

use crate::values::size::Size;

/// Of the newest attempt for one volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The snapshot's LV.
    pub lv: String,
    /// How much of it is compared.
    pub percent: u8,
    /// The data and checksums that have arrived.
    pub received: Size,
    /// So many of this box's attempts have failed in a row, as source or target.
    pub failures: u8,
    /// The room that the last one was given, and has used up. The next continues with what is really left.
    pub spent: Option<Size>,
    /// Nothing is left.
    pub lacks_space: bool,
}

impl Progress {
    /// It has failed for a minute and a half.
    pub fn keeps_failing(&self) -> bool {
        self.failures >= 8
    }
}
