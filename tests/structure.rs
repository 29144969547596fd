//! The repository itself: layering, references in the manual, installed files.

mod failover_guard;
mod fstab;
mod manual;
mod rooms;
mod setup;
mod source;
mod units;
