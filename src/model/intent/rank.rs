//! The order in which the thin pools of equal boxes run full.

use super::Intent;
use crate::{storage::thin::LAST_RANK, values::names::BoxName};

impl Intent {
    /// A number that no other box has. It sets the [reserve](crate::storage::thin::rank_bytes) beside the box's thin
    /// pools. A pool cannot shrink, so a box's rank never rises.
    pub fn rank(&self, on: &BoxName) -> u8 {
        let earlier = self.members.values().filter(|it| it.rank.is_none() && it.name < *on);
        let stored = self.members.get(on).and_then(|member| member.rank);
        stored.unwrap_or_else(|| u8::try_from(earlier.count()).unwrap_or(LAST_RANK)).min(LAST_RANK)
    }

    /// The rank for a box that joins.
    pub fn free_rank(&self) -> u8 {
        (0..LAST_RANK).find(|rank| self.members.keys().all(|on| self.rank(on) != *rank)).unwrap_or(LAST_RANK)
    }
}
