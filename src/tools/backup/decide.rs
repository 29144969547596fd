//! PURE: what off-site backups decide. What could not be read is Unknown, and leads to no destructive step.
#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub(super) mod checks;
pub(super) mod choice;
pub(super) mod exclusions;
pub(super) mod init;
pub(super) mod listing;
pub(super) mod retention;
pub(super) mod turn;
