//! Renders the [costly](tree::is_costly) files in a thread of its own, so that a scrape delays no other request.

use std::{
    io,
    sync::{
        Arc,
        mpsc::{Sender, channel},
    },
    thread,
};

use holdfast_tree::{self as tree};

use super::{
    handles::Read,
    shared::{Shared, guarded},
};

/// An open file keeps its text, so one of these counts as this many towards the limit for non-root users.
pub(super) const WEIGHT: usize = 64;

/// Starts the thread, which ends with the sender. Each queued read has a process waiting for it, which bounds the queue.
pub(super) fn start(shared: &Arc<Shared>) -> io::Result<Sender<Read>> {
    let ((sender, reads), shared) = (channel(), Arc::clone(shared));
    let serve = move || reads.iter().for_each(|read| guarded("read", || render(&shared, read)));
    thread::Builder::new().name("costly-reads".to_owned()).spawn(serve)?;
    Ok(sender)
}

fn render(shared: &Shared, read: Read) {
    let path = shared.files.lock().get(read.handle).map(|file| file.path.clone());
    let text = path.and_then(|path| tree::read(&shared.view(), &path));
    if let Some(file) = shared.files.lock().get(read.handle) {
        file.text = text;
        read.answer(file.text.as_deref());
    }
}
