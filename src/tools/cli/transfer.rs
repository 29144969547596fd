//! `holdfast transfer`: moves the bytes of one transfer for the daemon that calls it. See edge/transfer.rs.

use std::{env, io, os::fd::AsFd};

use holdfast_edge::transfer::process;
use nix::sys::{prctl, signal::Signal};

use super::{Outcome, say};
use crate::backup::send::reported_changes;

pub(super) fn run() -> Outcome {
    // Else it would be seen as `exe`.
    prctl::set_name(c"holdfast-xfer")?;
    // The next daemon would start a second writer.
    prctl::set_pdeathsig(Signal::SIGKILL)?;

    let socket = io::stdin().as_fd().try_clone_to_owned()?;
    process::run(reported_changes, &env::var(process::ORDER)?, socket.into(), |line| say(line));
    Ok(())
}
