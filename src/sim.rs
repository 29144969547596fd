//! The model world: whole clusters in one thread, for proof and for play.
//!
//! The other host behind the seam. Each box's daemon is the real node; LVM, DRBD, udev, power, the network
//! and the clock are models, as faithful as what was recorded on real kernels allows. docs/testing.md says
//! what is modelled and what is not. What must not go in: decisions of holdfast's, files, threads, clocks,
//! true randomness.

mod carry;
pub mod check;
mod command;
mod condition;
pub mod drbd;
mod fallback;
mod fence;
mod host;
mod lost;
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
mod wait;
mod world;
mod zpool;

pub use command::{Command, Until, Verb};
pub use condition::Condition;
pub use host::ModelHost;
pub use machine::{Eye, Machine, Records, StepFault};
pub use rng::Rng;
pub use session::{Session, version};
pub use storage::{Content, LogicalVolume};
pub use world::World;
