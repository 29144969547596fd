//! `holdfast guard`: the parts of the [guard](holdfast_model::drbd::guard) that run without the daemon.

use std::{env, process, sync::Arc};

use holdfast_edge::{drbd::Drbd, run::Programs};
use holdfast_model::{drbd::fence::FenceCode, values::names::VolumeName};

use super::{Outcome, fail, wait::goes_down, warn};

/// DRBD's `fence-peer` handler. Any failure leaves a closed copy closed, and a Primary running.
pub(super) fn answer() -> Outcome {
    let Some(resource) = env::var("DRBD_RESOURCE").ok().and_then(|name| VolumeName::new(name).ok()) else {
        return fail("guard is for use by DRBD only: DRBD_RESOURCE is not a resource name");
    };
    if Drbd::new(Arc::new(Programs::resolve()?)).may_outdate_peer(resource.as_str())? {
        process::exit(FenceCode::PeerOutdated.exit_code().into());
    }
    fail(format!("{resource} may be stale here, since the other box is not connected: see holdfast health"))
}

/// Runs after each end of the daemon. Only a shutdown of the box changes anything.
pub(super) fn shut_down() -> Outcome {
    if goes_down() {
        Drbd::new(Arc::new(Programs::resolve()?)).leave_guarded().into_iter().for_each(warn);
    }
    Ok(())
}
