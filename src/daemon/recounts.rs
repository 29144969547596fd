//! The thread that carries out [`Output::Recount`](crate::core::node::Output::Recount), with one look for all that wait: a cut
//! takes the quorum of many at once.

use std::sync::{
    Arc,
    mpsc::{Sender, channel},
};

use crate::host::Host;

/// Starts the thread. It takes names of resources, and ends when the sender is dropped.
///
/// # Errors
/// The system has no thread left.
pub fn start(host: Arc<dyn Host>) -> std::io::Result<Sender<String>> {
    let (sender, resources) = channel::<String>();
    std::thread::Builder::new().name("recounts".to_owned()).spawn(move || {
        for first in &resources {
            let batch = resources.try_iter().chain([first]).collect();
            if let Err(error) = host.have_peers_count(&batch) {
                log::warn!("the clients of a volume may have a stale quorum state: {error}");
            }
        }
    })?;
    Ok(sender)
}
