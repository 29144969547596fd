//! `holdfast meta-store DIR`: the store on the meta resource, for the daemon that calls it. What it says:
//! edge/store/apart.rs.

use std::{io, path::Path};

use holdfast_daemon::own_store::META_CARE;
use holdfast_edge::store;
use nix::sys::{prctl, signal::Signal};

use super::Outcome;

/// Until its input ends.
pub(super) fn run(dir: &Path) -> Outcome {
    holdfast_edge::log::start(false);
    // Else it would be seen as `exe`.
    prctl::set_name(c"holdfast")?;
    // The next daemon may open the store at once.
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    Ok(store::serve(dir, META_CARE, io::stdin().lock(), io::stdout().lock())?)
}
