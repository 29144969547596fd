//! `holdfast probe DEVICE`: whether a disk reads as zeroes. The daemon calls it for each disk, so that one
//! that does not answer holds up a process that can be killed, and nobody else.

use std::{io, path::Path};

use holdfast_edge::disks::blkid::{
    openers::is_held_open,
    zeroes::{self, Found},
};
use holdfast_model::storage::disk::HELD_OPEN;

use super::{Outcome, fail, say};

fn look(device: &Path) -> io::Result<String> {
    let found = zeroes::look(device)?;
    Ok(if found == Found::Nothing && is_held_open(device)? {
        HELD_OPEN.to_owned()
    } else {
        found.to_string()
    })
}

/// Says what [`zeroes::look`] finds, or that the disk is empty but open.
pub(super) fn run(device: &str) -> Outcome {
    match look(Path::new(device)) {
        Ok(found) => say(found),
        Err(error) => return fail(format!("{device} cannot be read: {error}")),
    }
    Ok(())
}
