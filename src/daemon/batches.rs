//! Threads that prompt DRBD outside any job. Each serves all waiting resources with one look, since one failure hits many at once.

use std::{
    collections::BTreeSet,
    io,
    sync::{
        Arc,
        mpsc::{Sender, channel},
    },
};

use crate::{core::model::step::StepError, host::Host};

/// Starts the thread for [`Output::Recount`](crate::core::node::Output::Recount). It ends when the sender is dropped.
///
/// # Errors
/// The system has no thread left.
pub fn recounts(host: Arc<dyn Host>) -> io::Result<Sender<String>> {
    start("recounts", "the clients of a volume may have a stale quorum state", move |batch| {
        host.have_peers_count(batch)
    })
}

/// The same for [`Output::CloseEpoch`](crate::core::node::Output::CloseEpoch).
///
/// # Errors
/// The system has no thread left.
pub fn epochs(host: Arc<dyn Host>) -> io::Result<Sender<String>> {
    start("epochs", "writes may stall until a failed disk's box reconnects", move |batch| {
        host.close_epochs(batch)
    })
}

fn start(
    name: &str,
    on_error: &'static str,
    work: impl Fn(&BTreeSet<String>) -> Result<(), StepError> + Send + 'static,
) -> io::Result<Sender<String>> {
    let (sender, resources) = channel::<String>();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        for first in &resources {
            if let Err(error) = work(&resources.try_iter().chain([first]).collect()) {
                log::warn!("{on_error}: {error}");
            }
        }
    })?;
    Ok(sender)
}
