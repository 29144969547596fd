//! `holdfast offsite`: scheduled backups with restic. The format and the reasons are in docs/internals/offsite.md, and
//! the decisions in [`decide`](super::decide).

mod attempt;
mod catalog;
mod check;
mod expire;
mod fetch;
mod filling;
mod manifest;
pub(crate) mod options;
mod restic;
pub(crate) mod restore;
pub(crate) mod restore_all;
pub(crate) mod schedule;
pub(crate) mod search;
mod settings;
pub(crate) mod setup;
mod snapshot;
mod store;
mod targets;
