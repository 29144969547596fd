//! PURE: the tree /cluster: what is in it, what a read prints, what a write means.
//!
//! One static [`table`] defines every file and directory; lookup, listing, reading, writing, the README and
//! docs/tree.md all come from it. A read takes a [`View`](crate::core::world::view::View) and gives text; a
//! write, mkdir or rmdir gives a [`Wish`](crate::core::model::wish::Wish) for the leader, or a refusal with
//! its sentence. Here names and values are checked for what they are; whether a wish can be granted is for
//! `admit` to say.
//!
//! What must not go in: FUSE, files, clocks, threads; anything that waits.
//!
//! Paths are relative to /cluster, without a leading slash: `volumes/db/size`; the empty path is /cluster
//! itself.

pub mod args;
mod docs;
pub mod document;
pub mod inventory;
mod metrics;
mod names;
mod operators;
mod path;
mod properties;
mod read;
mod read_volume;
mod row;
mod services;
mod snapshots;
mod table;
mod value;
mod verbs;
pub mod wait;
mod write;

pub use docs::{manual, tree_text};
pub use operators::{all_operators, operators};
pub use path::{Entry, NodeRef, about, is_costly, list, read, resolve, target};
pub use read::room;
pub use row::Kind;
pub use value::is_blank_rest;
pub use verbs::{chmod, fixed, mkdir, rename, rmdir, transaction, unlink, write, write_command};
