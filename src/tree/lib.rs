//! PURE: the files of /cluster, the text that a read returns, and the request that a write makes.
//!
//! One static [`table`] defines every file and directory, for lookup, listing, reading, writing, the README and
//! docs/tree.md. A read formats a [`View`](holdfast_core::world::view::View). A write, mkdir or rmdir returns a
//! [`Wish`](holdfast_model::wish::Wish) for the leader, or a refusal. This module checks syntax; `admit`
//! decides whether a request is accepted. It must not use FUSE, files, clocks or threads, and never blocks.
//!
//! Paths are relative to /cluster, without a leading slash: `volumes/db/size`; the empty path is /cluster
//! itself.
#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod access;
pub mod args;
mod backings;
mod backups;
mod docs;
mod groups;
pub mod inventory;
mod json;
mod lines;
mod metrics;
mod moves;
mod names;
mod operators;
mod path;
mod properties;
mod read;
mod read_volume;
mod refusals;
mod row;
mod secrets;
mod services;
mod sets;
mod snapshots;
mod table;
mod value;
mod verbs;
pub mod wait;
mod write;

pub use access::{Role, authorise, authorised};
pub use docs::{manual, tree_text};
pub use json::{plain_file, typed_file};
pub use lines::{Lines, needs_staging};
pub use operators::{all_operators, operators};
pub use path::{Entry, NodeRef, about, is_costly, list, read, resolve, target};
pub use read::room;
pub use refusals::Refused;
pub use row::Kind;
pub use secrets::has_secret;
pub use verbs::{chmod, fixed, mkdir, rename, rmdir, transaction, unlink, write, write_command};
