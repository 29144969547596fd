//! For how many other copies DRBD 9's metadata have a bitmap. That is fixed when they are made.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::DrbdVersion;
use crate::refusal::{Errno, Refusal, quote};

/// DRBD 9's node ids go from 0 up to below this: a resource has so many legs at most.
pub const NODE_IDS: u8 = 32;

/// From [`Peers::USUAL`] to one less than [`NODE_IDS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub struct Peers(u8);

impl Peers {
    /// Where nothing else is asked for. LINSTOR's number too, so that metadata fits either.
    pub const USUAL: Self = Self(7);

    /// A number, or `default`.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        if text == "default" {
            return Ok(Self::USUAL);
        }
        text.parse::<u8>().map_err(|_| no_number(text)).and_then(Self::try_from)
    }

    /// Records and files say nothing of it then.
    pub fn is_usual(&self) -> bool {
        *self == Self::USUAL
    }

    /// How many bitmaps the metadata have under this DRBD: 8.4 knows only one.
    pub fn slots(self, drbd: DrbdVersion) -> u64 {
        if drbd.is_9() { self.0.into() } else { 1 }
    }
}

fn no_number(text: &str) -> Refusal {
    let (least, most) = (Peers::USUAL, NODE_IDS - 1);
    Refusal::new(
        Errno::Invalid,
        format!("{} is not a valid number of peers: write {least} to {most}, or default", quote(text)),
    )
}

impl Default for Peers {
    fn default() -> Self {
        Self::USUAL
    }
}

impl TryFrom<u8> for Peers {
    type Error = Refusal;

    fn try_from(count: u8) -> Result<Self, Refusal> {
        if (Self::USUAL.0..NODE_IDS).contains(&count) {
            Ok(Self(count))
        } else {
            Err(no_number(&count.to_string()))
        }
    }
}

impl From<Peers> for u8 {
    fn from(peers: Peers) -> Self {
        peers.0
    }
}

impl fmt::Display for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
