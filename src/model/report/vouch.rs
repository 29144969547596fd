//! DRBD 9: what a box knows about the two copies of a volume. `core::stale::vouching` maintains it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::util::shared::Shared;

/// A box's records, by DRBD resource.
pub type Vouches = Shared<String, Vouch>;

/// The copies that have every write which this box made, or made possible by its vote. A copy's own record names only
/// itself, and says that it has not left the other in an orderly way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vouch {
    /// A checksum of the volume's id and legs. The record is void once they change.
    pub legs: u32,
    /// The node ids of those copies.
    pub copies: BTreeSet<u8>,
    /// That copy had quorum after the other one's box was gone, which has not been seen since.
    pub survived: bool,
}
