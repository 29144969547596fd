//! DRBD 8.4: how far a resource with two copies is on its way to votes.

use serde::{Deserialize, Serialize};

/// See the module. The leader moves it one stage a commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub enum Fencing {
    /// Its files ask for no fencing. It stays so until both copies have met, since one that waits for the other would not come up alone.
    #[default]
    Off,
    /// The files ask for fencing, and a kernel may not have its file yet.
    Requested,
    /// Both kernels ask before they go on alone, so the boxes vote about it.
    Voted,
}

/// Its two fields in an assignment's record.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    asks: bool,
    fenced: bool,
}

impl From<Stored> for Fencing {
    fn from(stored: Stored) -> Self {
        match stored {
            Stored { fenced: true, .. } => Self::Voted,
            Stored { asks: true, .. } => Self::Requested,
            Stored { .. } => Self::Off,
        }
    }
}

impl From<Fencing> for Stored {
    fn from(fencing: Fencing) -> Self {
        Self { asks: fencing != Fencing::Off, fenced: fencing == Fencing::Voted }
    }
}
