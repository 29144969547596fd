//! How boxes take snapshots of one instant: each holds the I/O, and tells the others how far it is.
//!
//! A box goes on only when all others are as far as it is: see `plan::snapshots`. So each snapshot is taken
//! while all hold, and none lets go before all are taken. A hold that ends by itself says so, and then the
//! round has failed.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::core::model::drbd::{DiskState, Peer, Resource};

/// For so long I/O is held at most where nobody has said otherwise, in seconds.
pub const PAUSE_S: u64 = 8;
/// And where somebody has: file systems and clusters above give up after a minute.
pub const PAUSE_MAX_S: u64 = 60;

/// How far one box is with one round. Only in its daemon's memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Hold {
    /// What can be done before is done.
    Prepared,
    /// It holds. The number tells this hold from one of a daemon before it.
    Holds(u32),
    /// It has its snapshots, and holds still. The second number stands for those of all holds that it saw.
    Taken(u32, u32),
    /// It let go when all had theirs, and not before.
    Done(u32),
    /// It does not hold, and the round is lost: one sentence.
    Failed(String),
}

impl Hold {
    /// I/O may be held.
    pub fn is_on(&self) -> bool {
        matches!(self, Self::Holds(_) | Self::Taken(..))
    }
}

/// A resource whose I/O is held, and who takes part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// DRBD's name.
    pub resource: String,
    /// Of its first device.
    pub minor: u32,
    /// The node ids of the other boxes that hold it. 8.4's one peer is 0.
    pub peers: BTreeSet<u8>,
    /// Those of them that take a snapshot.
    pub copies: BTreeSet<u8>,
    /// This box takes one.
    pub here: bool,
}

impl Held {
    /// Whether all copies that are taken have the same, and nobody else can write, by what the kernel has
    /// now. `begun`: this box may have suspended it; before, that is somebody else's doing, which the end of a
    /// hold would undo. The error is a sentence.
    pub fn check(&self, found: &Resource, begun: bool) -> Result<(), String> {
        let name = &self.resource;
        let disk = found.disk_of(self.minor).ok_or_else(|| format!("{name} is not up"))?;
        // Two without a copy have no link, and each has one to all copies.
        let is_same = |peer: &Peer| if self.here { peer.has_same() } else { peer.has_good_copy() };
        if self.here && disk != DiskState::UpToDate {
            Err(format!("the copy of {name} is {disk}"))
        } else if !self.copies.iter().all(|id| found.peers.get(id).is_some_and(is_same)) {
            Err(format!("another copy of {name} is not connected, or not up to date"))
        } else if found.peers.iter().any(|(id, peer)| peer.is_connected() && !self.peers.contains(id)) {
            Err(format!("another box has connected to {name} meanwhile"))
        } else if found.is_frozen() && !(begun && found.suspended == "user") {
            Err(format!("the I/O of {name} is frozen ({})", found.suspended))
        } else {
            Ok(())
        }
    }
}
