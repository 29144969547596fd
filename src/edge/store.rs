//! A small durable key-value store: what survives a power cut once `commit` has returned.
//!
//! It is sled, used in the one way that was found to hold, and named nowhere else:
//! - sled's `flush` does not reach the disk on Linux (it ends in sync_file_range). Each commit therefore ends
//!   with our own fdatasync of its data file; tests/store/power_cut.rs fails without it.
//! - A kill while it opens can leave `snap.*.generating` behind, after which it never opens again: deleted
//!   before opening.
//! - It may panic on I/O errors, in Drop too: every call is made inside catch_unwind. It may hang on them:
//!   the caller owns it from a thread of its own ([`StoreThread`]) and watches the time.
//! - Its locks and worker threads are the process's, not the store's: one whose I/O may be frozen has a
//!   process of its own (see `apart`).
//! - Its worker threads may hold its locked file for a moment after Drop: closing and opening wait for that.
//! - After any error nothing it says is believed: the store is dead until it is opened anew.
//! - It cannot open on a full disk: a reserve file is given up for that.
//! - Records are framed and sealed (see `record`), so damage is found at open and named.
//!
//! A damaged store is rebuilt from its newest good export. An absent one beside an export is damaged as well,
//! and so is one that is older than its export: sled takes a damaged end of its log for a write that was cut
//! short, and opens with what was before. An empty store is made only where there never was one, or where its
//! owner has something else to begin with ([`Care`]).
//!
//! What records mean, when to export, what to do about a dead store: not here.

mod apart;
pub mod db;
mod dir;
mod export;
mod record;
mod thread;
pub mod types;

pub use apart::serve;
pub use export::{export_paths, read_export, write_export};
pub use record::{MAX_KEY_BYTES, MAX_PAYLOAD_BYTES};
pub use thread::{COMMIT_QUEUE, STOP_AFTER_MS, StoreEvent, StoreThread};

#[cfg(test)]
mod tests;
