//! The processes that run on a box: the daemon, and the one that serves a volume. They connect the decisions to the edges.
//!
//! | module | purpose |
//! |---|---|
//! | `event_loop` | passes events to the node, and its outputs to the observer and worker threads |
//! | `host` | the interface to the machine: observe, and apply a step |
//! | `own_store` | the local store: this box's identity, votes and cached cluster store |
//! | `fuse`, `socket` | the tree as a mount, and its views and requests on a local socket |
//! | `serve` | `holdfast serve`: the mount, addresses, units and export of one volume |

pub mod event_loop;
pub mod fuse;
pub mod host;
pub mod own_store;
pub mod serve;
pub mod socket;
