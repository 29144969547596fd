//! Who polls a file is woken when its text changes.
//!
//! In a thread of its own: all texts that are polled are made anew for each view, and any user may poll any
//! file.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
};

use holdfast_tree::{self as tree};

use super::shared::{Shared, guarded};

/// Starts the thread. It looks at the newest view whenever something is sent, and ends with the sender.
pub(super) fn start(shared: &Arc<Shared>) -> io::Result<SyncSender<()>> {
    let (published, views) = sync_channel(1);
    let shared = Arc::clone(shared);
    thread::Builder::new().name("polls".to_owned()).spawn(move || follow(&shared, &views))?;
    Ok(published)
}

fn follow(shared: &Shared, views: &Receiver<()>) {
    while views.recv().is_ok() {
        guarded("poll", || wake(shared));
    }
}

fn wake(shared: &Shared) {
    let view = shared.view();
    let polled: BTreeSet<String> =
        shared.files.lock().iter_mut().filter(|f| f.waiter.is_some()).map(|f| f.path.clone()).collect();
    // Whoever reads goes on meanwhile; and each path's text is made once.
    let texts = polled.into_iter().map(|path| (tree::read(&view, &path), path));
    let texts: BTreeMap<_, _> = texts.map(|(text, path)| (path, text)).collect();
    let mut woken = Vec::new();
    for file in shared.files.lock().iter_mut() {
        if texts.get(&file.path).is_some_and(|text| *text != file.text) {
            woken.extend(file.waiter.take());
        }
    }
    for waiter in woken {
        if let Err(why) = waiter.notify() {
            log::debug!("a poll could not be woken, because its file is closed: {why}");
        }
    }
}
