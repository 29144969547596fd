//! `holdfast offsite`: scheduled backups with restic, and a standby at a second cluster. The format and the reasons
//! are in docs/internals/offsite.md.

pub(crate) mod accept;
mod catalog;
mod check;
mod child;
mod claim;
mod link;
mod manifest;
pub(crate) mod options;
mod restic;
pub(crate) mod restore;
pub(crate) mod restore_all;
pub(crate) mod schedule;
mod settings;
pub(crate) mod setup;
mod standby;
pub(crate) mod store;
