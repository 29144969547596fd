//! DRBD 9: what a box without a copy knows about the two copies of a volume. `core::stale::witness` maintains it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::core::model::util::shared::Shared;

/// A box's records, by DRBD resource.
pub type Vouches = Shared<String, Vouch>;

/// The copies that have every write which this box made, or made possible by its vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vouch {
    /// A checksum of the volume's id and legs. The record is void once they change.
    pub legs: u32,
    /// The node ids of those copies.
    pub copies: BTreeSet<u8>,
}
