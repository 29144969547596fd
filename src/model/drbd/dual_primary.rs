//! Two Primaries that have lost each other: what they and their witnesses report, and the steps of DRBD 9's fencing.
//! Field names are sent, so they never change. docs/internals/migration.md has the principles.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Peer, Resource, Role};

/// A Primary that is frozen by fencing asks to continue without the other one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// When it began, in milliseconds of its box's clock. A ruling on an earlier claim says nothing about this one.
    pub since_ms: u64,
    /// It stays the same for the whole claim, so that all witnesses prefer the same side.
    pub rank: Rank,
}

/// How likely it is that the guest runs on a Primary's box. The greater one continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rank {
    /// It was promoted second, and has not written: the target before the switchover.
    IdleTarget,
    /// It was promoted first, or its daemon has not seen the order.
    #[default]
    Source,
    /// It was promoted second, and has written: the target after the switchover.
    WritingTarget,
}

/// What a box concludes about a claim from the other Primary's report. Later variants are worse for the claimant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ruling {
    /// The other box has noticed the loss, and is no longer Primary.
    Alone,
    /// The other box has no quorum, or is not heard. It may not have noticed the loss yet.
    Unconfirmed,
    /// The other Primary is frozen too, and should give way.
    Preferred,
    /// The other box has yet to notice the loss or to claim.
    Undecided,
    /// The other Primary is frozen too, and should continue.
    Outranked,
    /// The other Primary continues.
    Superseded,
}

/// A step on DRBD 9.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DualStep {
    /// Exactly the links to these node ids, as bits, get `fencing resource-and-stonith`. It outlasts `adjust`.
    /// A [stale freeze](has_stale_freeze) ends.
    Fence(u32),
    /// A Primary that [can continue](can_continue) resumes its I/O. No peer is marked Outdated, so its quorum counts as before.
    Resume,
    /// A Primary that [is frozen](is_fenced) is demoted by force, which fails its I/O.
    Yield,
    /// The link to this node id is cut, and connects again.
    Reconnect(u8),
}

impl fmt::Display for DualStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fence(0) => "end the fencing of",
            Self::Fence(_) => "fence the second Primary of",
            Self::Resume => "resume the frozen I/O of",
            Self::Reconnect(_) => "reconnect to a stale copy of",
            Self::Yield => "give way to the other Primary of",
        })
    }
}

/// It is Primary, and frozen since it has lost a peer.
pub fn is_fenced(resource: &Resource) -> bool {
    resource.role == Role::Primary && resource.is_frozen_by("fencing")
}

/// A forced demotion has left the freeze, with which its next promotion would begin.
pub fn has_stale_freeze(resource: &Resource) -> bool {
    resource.role != Role::Primary && resource.is_frozen_by("fencing")
}

/// Only fencing keeps it from writing.
pub fn can_continue(resource: &Resource) -> bool {
    is_fenced(resource) && !resource.lacks_quorum()
}

/// The node ids, as bits, of the connected peers that are Primary.
pub fn primary_peers(resource: &Resource) -> u32 {
    let is_primary = |(_, peer): &(&u8, &Peer)| peer.is_connected() && peer.role == Role::Primary;
    resource.peers.iter().filter(is_primary).fold(0, |bits, (id, _)| bits | bit(*id))
}

/// The bit of a node id.
pub fn bit(node_id: u8) -> u32 {
    1_u32.checked_shl(node_id.into()).unwrap_or(0)
}
