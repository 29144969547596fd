//! How boxes take snapshots together: each holds the I/O, and tells the others how far it is.
//!
//! A box goes on only when all others are as far as it is: see `plan::snapshots`. So each snapshot is taken
//! while all hold, and none lets go before all are taken. A hold that ends by itself says so, and then the
//! round has failed. DRBD 8.4 cannot hold raw I/O (see [`Pause`]), so there a box reports what was [`Written`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Report;
use crate::{
    drbd::{DiskState, Peer, Resource, Role},
    intent::Round,
    storage::lv::LvRef,
};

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

/// DRBD 8.4: a box has completed a round, and applications wrote meanwhile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// As in [`Hold::Done`].
    pub holds: u32,
    /// The resources that were written.
    pub resources: WrittenResources,
}

/// By DRBD's name: whether the writes stayed unacknowledged until all snapshots were taken.
pub type WrittenResources = BTreeMap<String, bool>;

impl Report {
    /// How far this box is with a round. 0.4.0 reports one that was [`Written`] as failed.
    pub fn hold(&self, round: &Round) -> Option<Hold> {
        Some(match (self.holds.get(round)?, self.written.get(round)) {
            (Hold::Failed(_), Some(written)) => Hold::Done(written.holds),
            (hold, _) => hold.clone(),
        })
    }
}

/// How a box stops a resource's I/O, once its file systems are frozen.
///
/// 8.4's `suspend-io` is of no use. A request that is in flight gets `RQ_COMPLETION_SUSP` (`mod_rq_state` in
/// drbd_req.c), which `resume-io` does not clear. A read then hangs until the link drops, and a flush until a reboot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pause {
    /// `drbdsetup suspend-io`, which drains the writes: all copies are identical afterwards.
    Drbd,
    /// `dmsetup suspend` of the Primary's LVs. The peer still gets writes, but none is acknowledged. So the
    /// snapshots of several devices are like their disks after one power cut.
    Lvs(Vec<LvRef>),
    /// It does not. Each copy's snapshot is crash-consistent by itself.
    None,
}

impl Pause {
    /// The LVs that it suspends.
    pub fn lvs(&self) -> &[LvRef] {
        if let Self::Lvs(lvs) = self { lvs } else { &[] }
    }
}

/// A resource whose I/O is held, and who takes part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// DRBD's name.
    pub resource: String,
    /// Of its first device.
    pub minor: u32,
    /// The node ids of the other boxes that may be connected. 8.4's one peer is 0.
    pub peers: BTreeSet<u8>,
    /// Those of them that must be, with an UpToDate copy.
    pub copies: BTreeSet<u8>,
    /// This box takes one.
    pub here: bool,
    /// How this box holds it.
    pub pause: Pause,
}

impl Held {
    /// For a peer that takes no part. An Outdated Secondary that reaches only a tie-breaker can change no copy.
    fn is_disturbed_by(&self, peer: &Peer) -> bool {
        let is_cut_off =
            !self.here && peer.role == Role::Secondary && peer.disk() == Some(DiskState::Outdated);
        peer.is_connected() && !is_cut_off
    }

    /// Whether all copies that are taken have the same, and nobody else can write, by what the kernel has
    /// now. `begun`: this box may have suspended it; before, that is somebody else's doing, which the end of a
    /// hold would undo. The error is a sentence.
    pub fn check(&self, found: &Resource, begun: bool) -> Result<(), String> {
        let name = &self.resource;
        let disk = found.disk_of(self.minor).ok_or_else(|| format!("{name} is not up"))?;
        // Two without a copy have no link, and each has one to all copies.
        let is_same = |peer: &Peer| if self.here { peer.has_same() } else { peer.has_good_copy() };
        let is_suspended_by_hold = begun && self.pause == Pause::Drbd && found.suspended == "user";

        if (self.here || !self.pause.lvs().is_empty()) && disk != DiskState::UpToDate {
            Err(format!("the copy of {name} is {disk}"))
        } else if !self.copies.iter().all(|id| found.peers.get(id).is_some_and(is_same)) {
            Err(format!("another copy of {name} is not connected, or not up to date"))
        } else if found.peers.iter().any(|(id, peer)| !self.peers.contains(id) && self.is_disturbed_by(peer))
        {
            Err(format!("another box has connected to {name} meanwhile"))
        } else if found.is_frozen() && !is_suspended_by_hold {
            Err(format!("the I/O of {name} is frozen ({})", found.suspended))
        } else {
            Ok(())
        }
    }
}
