//! holdfast: one daemon per box turns a few Linux machines with disks into one pool of replicated block
//! devices.
//!
//! The path of a write: the tree (`tree`, over `edge::fuse`) parses it into a request (`Wish`). The leader
//! (`core::node`) validates it, assigns boxes, and commits both to the cluster store (`edge::store`). Each box
//! compares that with its observed state (`core::plan`), runs the resulting steps (`host`), and observes again.
//!
//! | module | purpose |
//! |---|---|
//! | `core` | PURE: all decisions |
//! | `tree` | PURE: the files of `/cluster`; formats reads, and parses writes into requests |
//! | `daemon` | the event loop between `core::node` and the edges, with its observer and worker threads |
//! | `own_store` | the local store: this box's identity, votes and cached cluster store |
//! | `host` | the interface to the machine: observe, and apply a step |
//! | `edge` | one adapter per external system: LVM, DRBD, udev, blkid, FUSE, peers, sled |
//! | `sim` | the simulator: a model of boxes, disks, DRBD, network and time |
//! | `top` | the screen of `holdfast top`, drawn from `status.json` and `events` |
//! | `api` | `holdfast api`: LINSTOR's REST API, metrics and the web page, over `edge::socket` |
//! | `serve` | `holdfast serve`: the mount, addresses, units and export of one volume |
//! | `client` | the tree as tools outside the daemon use it |
//! | `backup` | tools that save and restore: settings, streams, off-site backups, standbys |
//! | `balance` | `holdfast balance`: plans moves from `status.json`, and makes them |
//! | `migrate` | tools that move in: `import`, `import-linstor`, `convert` |
//! | `cli` | the command line, including the sandbox |
//! | `console`, `failure` | a command's output, and its error |
//! | `log`, `random` | logging for journald; ids, keys and secrets |
//!
//! Deliberately absent: async outside `api`; a consensus protocol besides DRBD's; any part in the I/O path;
//! shrinking; automatic forced promotion. The daemon keeps no records of operations in progress, but observes
//! state instead. The tools in `backup` and `migrate` do keep such records, to resume after an interruption.

pub mod api;
mod backup;
pub mod balance;
pub mod cli;
mod client;
mod console;
pub mod core;
pub mod daemon;
pub mod edge;
mod failure;
pub mod host;
pub mod log;
mod migrate;
pub mod own_store;
pub mod random;
pub mod serve;
pub mod sim;
pub mod top;
pub mod tree;

/// The random runs of `tests/fuzz`, for parsers that are not public.
#[cfg(test)]
#[path = "../tests/fuzz"]
#[allow(dead_code, clippy::unwrap_used, clippy::panic)]
mod fuzz {
    pub mod random;
    pub mod runs;

    use crate::sim::Rng;
}

#[cfg(test)]
#[path = "../tests/support/skip.rs"]
mod skip;
