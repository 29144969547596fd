//! `holdfast serve RESOURCE`, for holdfast-serve@.service.

use super::{Outcome, fail, network};

pub(super) fn run(resource: &str) -> Outcome {
    holdfast_edge::log::start(false);
    network::check_root()?;
    // A run cannot go on without one of its threads. systemd starts a process that cleans up.
    std::panic::set_hook(Box::new(|panic| {
        log::error!("{panic}");
        std::process::abort();
    }));
    // Huge pages would cost each service several MiB.
    nix::sys::prctl::set_thp_disable(true)?;
    holdfast_daemon::serve::run(resource).or_else(fail)
}

/// `--check`, for the daemon.
pub(super) fn check(resource: &str) -> Outcome {
    holdfast_daemon::serve::check(resource).or_else(fail)
}
