//! The steps that bring a snapshot, or a moving copy, from one box to another.

use std::fmt;

use super::{LvRef, SnapRef, Take};
use crate::values::{
    names::{BoxName, PoolName},
    size::Size,
};

/// An LV that is ready to be written.
pub struct Incoming {
    /// The snapshot that it began as, if the source has the same bytes under that name.
    pub since: Option<String>,
    /// It is in ZFS.
    pub is_zvol: bool,
}

/// One device of a snapshot that another box is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// That box.
    pub from: BoxName,
    /// What is created here. It has the same name there.
    pub lv: SnapRef,
    /// `VOLUME/SNAPSHOT`, for people.
    pub called: String,
    /// That of the source's LV, without its headroom.
    pub size: Size,
    /// Only so much of it is sent, and the rest becomes a hole. None: all, with DRBD's metadata.
    pub length: Option<Size>,
    /// The LV that is written, and of which `lv` is taken once it is checked. It survives an interruption.
    pub incoming: String,
    /// What that begins as. ZFS ignores it, and continues from the zvol's last snapshot.
    pub base: Base,
    /// The most space that it may take.
    pub room: Size,
    /// The most that is compared in a second.
    pub rate: Size,
}

/// What an incoming LV shares its space with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Base {
    /// It begins empty.
    None,
    /// The copy or snapshot of this name. All that either side has mapped is compared.
    Similar(String),
    /// This snapshot, which has the same bytes on the source. Only what differs from it there is compared.
    Same(String),
}

impl Base {
    /// Its LV.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::None => None,
            Self::Similar(name) | Self::Same(name) => Some(name),
        }
    }

    /// Its LV, if that is the same on the source.
    pub fn same(&self) -> Option<&str> {
        if let Self::Same(name) = self { Some(name) } else { None }
    }
}

/// By the records, this box sends or receives that LV now. A transfer ends as soon as its permit does.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permit {
    /// The other end.
    pub peer: BoxName,
    /// This box's pool.
    pub pool: PoolName,
    /// The snapshot's LV.
    pub lv: String,
    /// This box sends.
    pub is_source: bool,
}

impl Fetch {
    /// The one that it needs here.
    pub fn permit(&self) -> Permit {
        Permit {
            peer: self.from.clone(),
            pool: self.lv.pool.clone(),
            lv: self.lv.name.clone(),
            is_source: false,
        }
    }
}

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransferStep {
    /// Take the snapshot of a pass, without holding I/O.
    Capture {
        /// Which.
        take: Take,
        /// For the last pass, the device's minor: the copy must be down, and is marked Outdated first.
        outdates: Option<u32>,
    },
    /// Get a snapshot. It has no deadline, and ends without an error if it loses its [`Permit`].
    Fetch(Box<Fetch>),
    /// Remove an incoming LV from a pool.
    Discard(PoolName, String),
    /// Mark the metadata that a fresh LV has received as Outdated, and take the fresh mark off.
    KeepMd {
        /// Which.
        lv: LvRef,
        /// The minor that it will have.
        minor: u32,
    },
}

impl fmt::Display for TransferStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Capture { take, outdates: None } => {
                write!(f, "take a snapshot of {}/{} for its move", take.of.pool, take.of.name)
            }
            Self::Capture { take, outdates: Some(_) } => {
                write!(f, "outdate {}/{}, and take a last snapshot for its move", take.of.pool, take.of.name)
            }
            Self::Fetch(it) => write!(f, "receive {} from {}", it.called, it.from),
            Self::Discard(pool, name) => write!(f, "remove the incoming LV {pool}/{name}"),
            Self::KeepMd { lv, .. } => write!(f, "outdate the received metadata on {}/{}", lv.pool, lv.name),
        }
    }
}
