//! holdfast: one daemon per box turns a few Linux machines with disks into one pool of replicated block
//! devices.
//!
//! The way of one write: the tree (`tree`, over `edge::fuse`) parses it into a wish; the leader's node
//! (`core::node`) admits it, assigns boxes to it and commits both to sled on the meta resource
//! (`edge::store`); each box plans from that and from what it observes (`core::plan`), takes the steps
//! (`host`), observes again, and shows the view.
//!
//! | where | what |
//! |---|---|
//! | `core` | PURE: all decisions, in rooms that its head names |
//! | `tree` | PURE: one table of files; paths, values as text, verbs to wishes |
//! | `daemon` | the loop: carries inputs to the node and its outputs to the edges; the threads that look, the cluster's store |
//! | `own_store` | who this box is, and the last state that it saw |
//! | `host` | the seam: observe, apply |
//! | `edge` | one file a neighbour: LVM, DRBD, udev, blkid, FUSE, peers, stores, the kernel that asks about a peer |
//! | `sim` | the model world: another host, with power, wires and time of its own |
//! | `top` | the screen of `holdfast top`, drawn from `status.json` and `events` |
//! | `api` | `holdfast api`: LINSTOR's REST API, metrics and the web page, over `edge::socket` |
//! | `serve` | `holdfast serve`: the mount, addresses, units and export of one volume |
//! | `cli` | argv; the sandbox |
//! | `log`, `random` | lines for journald; ids, keys and secrets |
//!
//! Deliberately absent: async outside `api`; a consensus protocol of its own (DRBD's is used); records of operations in
//! progress (everything is found out again by looking); any part in the I/O path; shrinking; forcing.

pub mod api;
pub mod cli;
pub mod core;
pub mod daemon;
pub mod edge;
pub mod host;
pub mod log;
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
