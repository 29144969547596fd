//! Adapters for external systems, one module each. They execute and report; `core` decides.
//!
//! tests/structure/rooms.rs lists and enforces the few dependencies between them.

pub mod disks;
pub mod drbd;
pub mod log;
pub mod lvm;
pub mod outcome;
pub mod peer;
pub mod random;
pub mod replace;
pub mod run;
pub mod sink;
pub mod store;
pub mod stream;
pub mod system;
pub mod tags;
pub mod tail;
pub mod transfer;
pub mod zfs;
