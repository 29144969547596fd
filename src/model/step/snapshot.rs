//! The steps of thin pools and snapshots.

use std::fmt;

use super::{LvRef, transfer::TransferStep};
use crate::{
    intent::Round,
    report::hold::Held,
    values::{names::PoolName, size::Size},
};

/// Which snapshot's LV, told by everything that must match before it is touched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapRef {
    /// The volume group is `holdfast-POOL`.
    pub pool: PoolName,
    /// The LV's name.
    pub name: String,
    /// Tag: of which instant it is.
    pub round: Round,
}

/// One LV that is to be taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Take {
    /// The copy's LV.
    pub of: LvRef,
    /// The new one.
    pub lv: SnapRef,
    /// `VOLUME/SNAPSHOT`, for a tag that people read.
    pub called: String,
    /// That of the copy's LV.
    pub size: Size,
    /// In a thick pool: the room for what is overwritten from then on. None in a thin one.
    pub room: Option<Size>,
}

impl Take {
    /// Whether one of these suspends the copy's LV.
    pub fn is_suspended_by(&self, held: &[Held]) -> bool {
        held.iter().any(|one| one.pause.lvs().contains(&self.of))
    }
}

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapStep {
    /// Create the group's thin pool, or grow it to what is promised in it, as far as this
    /// [rank](crate::intent::Intent::rank) allows. Other steps that grow it assume the highest rank.
    FitThin(PoolName, u8),
    /// Remove the group's thin pool; refused while anything lies in it.
    RemoveThin(PoolName),
    /// Do all that takes time and can be done before I/O is held: make room, write dirty pages, and create the
    /// snapshots' LVs whose origins will be suspended.
    Prepare {
        /// Which.
        round: Round,
        /// What will be held.
        held: Vec<Held>,
        /// What will be taken here.
        takes: Vec<Take>,
    },
    /// Freeze file systems and [pause](crate::report::hold::Pause) I/O. That ends by itself after
    /// `limit_s`, when the daemon dies, and when this step or the next fails.
    Hold {
        /// Which.
        round: Round,
        /// What.
        held: Vec<Held>,
        /// Seconds.
        limit_s: u64,
    },
    /// Make the snapshots. Refused for one that is there: it is of another instant.
    Take {
        /// Which.
        round: Round,
        /// None on a box without a copy.
        takes: Vec<Take>,
        /// See [`Hold::Taken`](crate::report::hold::Hold::Taken).
        holds: u32,
    },
    /// End the hold. Refused if it had ended before, or a link has come or gone.
    LetGo {
        /// Which.
        round: Round,
        /// All boxes have their snapshots; else the round is called off.
        all_taken: bool,
    },
    /// Give a snapshot its device node, which can only be read.
    Activate(SnapRef),
    /// Remove a snapshot's LV, if nothing has it open.
    Remove(SnapRef),
    /// Something that goes from one box to another.
    Transfer(TransferStep),
}

impl fmt::Display for SnapStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names =
            |held: &[Held]| held.iter().map(|one| one.resource.as_str()).collect::<Vec<_>>().join(" ");
        match self {
            Self::FitThin(pool, _) => write!(f, "grow the thin pool of {pool}"),
            Self::RemoveThin(pool) => write!(f, "remove the empty thin pool of {pool}"),
            Self::Prepare { held, .. } => write!(f, "prepare a snapshot of {}", names(held)),
            Self::Hold { held, .. } => write!(f, "hold the I/O of {}", names(held)),
            Self::Take { takes, .. } if takes.is_empty() => f.write_str("keep I/O suspended"),
            Self::Take { takes, .. } => {
                f.write_str("take a snapshot of")?;
                takes.iter().try_for_each(|take| write!(f, " {}/{}", take.lv.pool, take.of.name))
            }
            Self::LetGo { .. } => f.write_str("resume I/O"),
            Self::Activate(lv) => write!(f, "activate snapshot {}/{}", lv.pool, lv.name),
            Self::Remove(lv) => write!(f, "remove snapshot {}/{}", lv.pool, lv.name),
            Self::Transfer(step) => step.fmt(f),
        }
    }
}
