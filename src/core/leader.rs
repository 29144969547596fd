//! What should be where: only the box that leads decides it. Names `model` and `world`.

pub mod admit;
pub mod assign;
mod clones;
pub mod disks;
pub mod dropped;
pub(crate) mod growth;
pub mod last_copy;
mod live_clones;
mod moves;
mod new_resource;
mod pairs;
pub mod passed;
pub mod place;
pub mod recreate;
pub mod replicas;
pub mod schedule;
pub mod sectors;
pub mod services;
pub mod snapshots;
pub mod split;
pub mod sync_turns;
pub mod taken;
mod touched;
pub mod trash;
mod tuning;
pub mod verify;
pub mod voting;
