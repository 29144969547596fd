//! What keeps the stale one of two copies from being used where DRBD has no quorum.

use serde::{Deserialize, Serialize};

/// The cluster's setting `fencing`. It matters only while there are two boxes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FencedBy {
    /// Nothing does, as in clusters that an earlier release founded.
    #[default]
    None,
    /// Volumes get the [guard](crate::drbd::guard).
    Internal,
    /// Other software powers a box off before it uses that box's volumes.
    External,
}

impl FencedBy {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Internal, Self::External, Self::None];

    /// As it is written and read.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Internal => "internal",
            Self::External => "external",
        }
    }

    #[allow(clippy::trivially_copy_pass_by_ref)] // serde calls it so
    pub(super) fn is_none(&self) -> bool {
        *self == Self::None
    }
}

/// The fencing of one resource. Towards the votes of DRBD 8.4, the leader moves it one stage a commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub enum Fencing {
    /// Its files ask for no fencing. It stays so until both copies have met, since one that waits for the other would not come up alone.
    #[default]
    Off,
    /// Its files have the [guard](crate::drbd::guard), since there is no third box.
    Guarded,
    /// The files ask for fencing, and a kernel may not have its file yet.
    Requested,
    /// Both kernels ask before they go on alone, so the boxes vote about it.
    Voted,
}

/// Its fields in an assignment's record.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    asks: bool,
    fenced: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    guarded: bool,
}

impl From<Stored> for Fencing {
    fn from(stored: Stored) -> Self {
        match stored {
            Stored { fenced: true, .. } => Self::Voted,
            Stored { asks: true, .. } => Self::Requested,
            Stored { guarded: true, .. } => Self::Guarded,
            Stored { .. } => Self::Off,
        }
    }
}

impl From<Fencing> for Stored {
    fn from(fencing: Fencing) -> Self {
        let fenced = fencing == Fencing::Voted;
        Self { asks: fenced || fencing == Fencing::Requested, fenced, guarded: fencing == Fencing::Guarded }
    }
}
