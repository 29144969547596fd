//! Waits for volumes and snapshots, by poll(2) on their files.

mod snapshot;
mod volume;
mod watch;

pub(crate) use self::{
    snapshot::Snapshot,
    volume::Awaited,
    watch::{plus_check, watch},
};
