//! `holdfast probe DEVICE`: whether a disk reads as zeroes. The daemon calls it for each disk, so that one
//! that does not answer holds up a process that can be killed, and nobody else.

use std::path::Path;

use holdfast_edge::disks::blkid::zeroes;

use super::{Outcome, fail, say};

/// Says what [`zeroes::look`] finds.
pub(super) fn run(device: &str) -> Outcome {
    match zeroes::look(Path::new(device)) {
        Ok(found) => say(found),
        Err(error) => return fail(format!("{device} cannot be read: {error}")),
    }
    Ok(())
}
