//! Rules that keep a stale copy from gaining quorum, and two sides from both having it. [`stale`](crate::stale) states
//! the principle and holds the evidence; `rules` has the order and the class of each rule.
//!
//! Each box applies them to its own leg. In the sequences, A, B and C are boxes with copies, and T is a tie-breaker.

pub(super) mod dual_primary;
pub(super) mod evicted;
pub(super) mod former_copy;
mod frozen;
pub(super) mod guard;
pub(super) mod joining;
pub(super) mod leaderless;
pub(super) mod leaving;
pub(super) mod lost_disks;
pub(super) mod meta_split;
pub(super) mod missed_writes;
pub(super) mod strict;
pub(super) mod tie_breaker;
