//! PURE: what off-site backups decide. What could not be read is Unknown, and leads to no destructive step.

pub(super) mod checks;
pub(super) mod choice;
pub(super) mod exclusions;
pub(super) mod init;
pub(super) mod listing;
pub(super) mod retention;
pub(super) mod turn;
