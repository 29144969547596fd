//! The neighbours: one module for each. They carry out and report; what to do is decided in `core`.
//!
//! Edges do not know each other, except that all may use `run`, `outcome`, `sink`, `tags` and `tail`, and that a few stand on
//! another one. Which ones tests/structure/purity.rs says, and keeps it so.

pub mod disks;
pub mod drbd;
pub mod fuse;
pub mod lvm;
pub mod outcome;
pub mod peer;
pub mod run;
pub mod sink;
pub mod socket;
pub mod store;
pub mod stream;
pub mod system;
pub mod tags;
pub mod tail;
pub mod zfs;
