//! The numbers that the operators' Unix groups have on this box. The kernel checks writes against them.
//!
//! In a thread of its own: a directory service may take long to answer.

use std::{
    io,
    sync::{
        Arc,
        mpsc::{RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

use holdfast_core::world::view::View;
use holdfast_model::values::names::UnixGroup;
use holdfast_tree::{self as tree};
use nix::unistd::Group;

use super::shared::{Gids, Shared};

/// A group may be made, or get another number, at any time.
const AGAIN: Duration = Duration::from_secs(10);

/// Starts the thread. It also looks whenever something is sent, and ends with the sender.
pub(super) fn start(shared: &Arc<Shared>) -> io::Result<SyncSender<()>> {
    let (changed, changes) = sync_channel(1);
    let shared = Arc::clone(shared);
    thread::Builder::new().name("operators".to_owned()).spawn(move || {
        loop {
            look(&shared);
            if changes.recv_timeout(AGAIN) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    })?;
    Ok(changed)
}

fn look(shared: &Shared) {
    let gid = |name: &UnixGroup| Some(Group::from_name(name.as_str()).ok()??.gid.as_raw());
    let found: Gids =
        tree::all_operators(&shared.view()).into_iter().map(|name| (name.clone(), gid(name))).collect();
    *shared.gids.lock() = found;
    // `health` may have a line more or less.
    let mut view = shared.view.write();
    note_unknown(&mut view, &shared.gids.lock());
}

/// Gives the view a line in `health` for each group that is not known here, and for no other.
pub(super) fn note_unknown(view: &mut Arc<View>, gids: &Gids) {
    const BEGINS: &str = "operators: ";
    let unknown = gids.iter().filter(|(_, gid)| gid.is_none());
    let lines = unknown.map(|(name, _)| {
        format!(
            "{BEGINS}this box knows no Unix group {name}: create it with addgroup {name}, or write another \
             group into the `operators` file"
        )
    });
    let notes: Vec<_> =
        view.notes.iter().filter(|note| !note.starts_with(BEGINS)).cloned().chain(lines).collect();
    if notes != view.notes {
        Arc::make_mut(view).notes = notes;
    }
}
