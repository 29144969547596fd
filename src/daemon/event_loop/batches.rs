//! Threads that prompt DRBD outside any job. Each serves all waiting resources with one look, since one failure hits many at once.

use std::{
    collections::BTreeSet,
    io,
    sync::{
        Arc,
        mpsc::{RecvTimeoutError, Sender, channel},
    },
    time::Duration,
};

use holdfast_model::step::StepError;

use crate::host::Host;

/// The pause before a batch that has failed is repeated.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// Starts the thread for [`Output::Recount`](holdfast_core::node::Output::Recount). It ends when the sender is dropped.
///
/// # Errors
/// The system has no thread left.
pub fn recounts(host: Arc<dyn Host>) -> io::Result<Sender<String>> {
    start("recounts", "the clients of a volume may have a stale quorum state", move |batch| {
        host.have_peers_count(batch)
    })
}

/// The same for [`Output::CheckLinks`](holdfast_core::node::Output::CheckLinks).
///
/// # Errors
/// The system has no thread left.
pub fn link_checks(host: Arc<dyn Host>) -> io::Result<Sender<String>> {
    start("link-checks", "writes or a resync may stall until a peer reconnects", move |batch| {
        host.drop_stuck_links(batch)
    })
}

fn start(
    name: &str,
    on_error: &'static str,
    work: impl Fn(&BTreeSet<String>) -> Result<(), StepError> + Send + 'static,
) -> io::Result<Sender<String>> {
    let (sender, resources) = channel::<String>();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        let mut batch = BTreeSet::new();
        loop {
            match resources.recv_timeout(if batch.is_empty() { Duration::MAX } else { RETRY_AFTER }) {
                Err(RecvTimeoutError::Disconnected) => return,
                first => batch.extend(first.into_iter().chain(resources.try_iter())),
            }
            match work(&batch) {
                Ok(()) => batch.clear(),
                Err(error) => log::warn!("{on_error}: {error}"),
            }
        }
    })?;
    Ok(sender)
}
