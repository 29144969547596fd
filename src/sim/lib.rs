//! The simulator: whole clusters in one thread, for tests and the sandbox.
//!
//! Each box runs the real `core::node`. LVM, DRBD, udev, power, the network and the clock are models, based on
//! recordings from real kernels; docs/testing.md lists their limits. This module must contain no decisions of
//! holdfast, and use no files, threads, clocks or true randomness.
#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod backings;
mod carry;
pub mod check;
mod command;
mod condition;
pub mod drbd;
mod fallback;
mod fence;
mod guests;
mod holds;
mod lost;
mod lost_disks;
mod machine;
pub mod monitors;
#[cfg(test)]
mod mutants;
mod net;
mod rng;
pub mod script;
mod services;
mod session;
pub mod simulate;
mod storage;
mod store;
mod streams;
mod tail;
mod thin;
mod transfers;
mod wait;
mod wipe;
mod world;
mod zpool;

pub use command::{Command, Until, Verb};
pub use condition::Condition;
pub use machine::{Eye, Machine, Records, StepFault};
pub use rng::Rng;
pub use session::{Session, version};
pub use storage::{Content, LogicalVolume};
pub use world::World;
