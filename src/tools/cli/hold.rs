//! `holdfast hold SECONDS RESOURCE[:LV...]...`: holds I/O for the daemon that calls it. See edge/drbd/hold/process.rs.

use std::{io, sync::mpsc, thread, time::Duration};

use holdfast_edge::{drbd::hold, run::Programs, system::mounts};
use nix::sys::{
    prctl,
    signal::{SigSet, Signal},
};

use super::{Outcome, say};

/// Until it is told, its input ends, or the time is over.
pub(super) fn run(seconds: u8, resources: &[String]) -> Outcome {
    // Else it would be seen as `exe`.
    prctl::set_name(c"holdfast")?;
    // It ends soon enough by itself, and not before it has let go.
    SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP]).thread_block()?;
    let (tell, order) = mpsc::channel();
    thread::Builder::new()
        .spawn(move || io::stdin().lines().map_while(Result::ok).next().map(|_| tell.send(())))?;
    let limit = Duration::from_secs(seconds.into());
    let held = hold(Programs::resolve()?, resources, limit, &order, mounts::places, |line| say(line));
    Ok(held.inspect_err(|error| say(error))?)
}
