//! `holdfast probe DEVICE`: whether a disk reads as zeroes. The daemon calls it for each disk, so that one
//! that does not answer holds up a process that can be killed, and nobody else.

use std::path::Path;

use crate::edge::disks::blkid::zeroes;

use super::{Args, Failure, Outcome, fail, say};

/// Says what [`zeroes::look`] finds.
pub(super) fn run(args: &Args) -> Outcome {
    let [device] = &args.words[..] else {
        return Err(Failure::used_wrongly("holdfast probe takes one device"));
    };
    match zeroes::look(Path::new(device)) {
        Ok(found) => say(found),
        Err(error) => return fail(format!("{device} cannot be read: {error}")),
    }
    Ok(())
}
