//! Helpers that the tests of all crates share. It depends on none of them, so no edit of theirs rebuilds it.
#![allow(clippy::unwrap_used)]

pub mod golden;
pub mod poll;
pub mod random;
pub mod rules;
pub mod runs;
pub mod skip;

use std::path::{Path, PathBuf};

/// The absolute path of a file in the repository. A crate's tests run in that crate's folder.
pub fn in_repo(path: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().join(path)
}
