//! Typed causes of problems, so that the simulated operator does not depend on the wording of `health`.

use std::fmt;

use holdfast_model::values::names::{BoxName, DiskName, PoolName, VolumeId};

/// The cause of a problem that may need an operator's decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// All boxes are reachable, but no copy of the cluster store has a majority. A takeover is advised.
    NoMajority,
    /// The only box that may lead does not. A takeover is advised if that persists.
    LeaderLost,
    /// Copies of the cluster store have diverged.
    SplitStore,
    /// A disk that was assigned to a pool now holds foreign data, and may be released.
    ForeignDisk(BoxName, DiskName),
    /// The storage that a pool shares on this box is absent, and may be released.
    AbsentStorage(BoxName, PoolName),
    /// This box keeps a departing copy that may be the last, and `only BOX` would select it.
    KeptCopy(VolumeId, BoxName),
    /// A volume is stopped.
    Stopped {
        /// The volume.
        id: VolumeId,
        /// The reason in its `state`.
        why: Stop,
        /// Whether `only BOX` is offered for a complete copy.
        can_choose: bool,
    },
    /// The cluster has no record of an LV.
    OrphanLv {
        /// The box that has it.
        on: BoxName,
        /// The volume id in its tags.
        id: VolumeId,
        /// The resource whose `.res` file is to be removed with it.
        file: Option<String>,
    },
}

/// Why a volume is stopped. It is displayed as the detail in `state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The only copy is on a missing or failed disk of this box.
    Lost(BoxName),
    /// The disk of this box's copy is missing, and that copy may be the newest.
    NewestLost(BoxName),
    /// DRBD has suspended I/O: where and why.
    Frozen(String),
    /// The copy on `stale` had no disk while the one on `newer`, which is unusable now, could be written.
    MissedWrites {
        /// The box whose disk has returned.
        stale: BoxName,
        /// The box with the newer data.
        newer: BoxName,
        /// Whether writes are known to have been missed.
        is_certain: bool,
        /// Whether the newer copy is Inconsistent rather than unreachable.
        is_inconsistent: bool,
    },
    /// This box's copy was evicted, but a kernel without quorum still counts it.
    Evicted(BoxName),
    /// This box's copy may lack writes that are on a lost disk.
    MaybeStale(BoxName),
    /// DRBD 9: an UpToDate copy has no quorum.
    NoQuorum,
    /// DRBD 8.4: this box's copy lacks a majority of votes.
    NoVotes(BoxName),
    /// The guard keeps the copy on `closed` from being opened, since that on `other` may be newer.
    Closed {
        /// The box that is reachable.
        closed: BoxName,
        /// The box that it is not connected to.
        other: BoxName,
    },
    /// No UpToDate copy is reachable: the state of each copy.
    NoCopy(String),
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost(on) => write!(f, "its only copy is lost with a disk of {on}"),
            Self::NewestLost(name) => {
                write!(f, "the copy on {name} may be the newest, and its disk is missing")
            }
            Self::Frozen(text) => f.write_str(text),
            Self::MissedWrites { stale, newer, is_certain, is_inconsistent } => {
                let has = if *is_certain { "has" } else { "may have" };
                let now = if *is_inconsistent { "Inconsistent now" } else { "away" };
                write!(
                    f,
                    "the copy on {newer} {has} writes that {stale} missed while diskless; that newer copy \
                     is {now}"
                )
            }
            Self::Evicted(on) => {
                write!(f, "no quorum: the copy on {on} was just evicted, and may be the newest")
            }
            Self::MaybeStale(on) => {
                write!(f, "no quorum: {on} may lack writes, because the newest copy may be on a lost disk")
            }
            Self::NoQuorum => f.write_str("no quorum"),
            Self::NoVotes(on) => write!(f, "no majority of boxes confirms that the copy on {on} is current"),
            Self::Closed { closed, other } => {
                write!(f, "the copy on {closed} may be stale, since it is not connected to {other}")
            }
            Self::NoCopy(copies) => write!(f, "no UpToDate copy is reachable: {copies}"),
        }
    }
}
