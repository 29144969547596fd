//! The thread that makes the meta resource Primary, mounts it and opens the store in it, and undoes that in
//! order.
//!
//! All of it may hang on a DRBD device whose I/O is suspended; the loop never waits for it.

use std::{
    fs::{self, File},
    io::Write,
    os::unix::fs::DirBuilderExt,
    path::Path,
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, channel, sync_channel},
    },
    time::Duration,
};

use holdfast_core::node::Input;
use holdfast_edge::{
    drbd::{is_written_alone, meta::Meta},
    run::OWN,
    store::{
        StoreEvent, StoreThread,
        db::Store,
        types::{Op, Records, StoreError},
    },
};
use holdfast_model::drbd::numbers::META_MINOR;
use parking_lot::Mutex;

use super::event::Event;

/// How long the end of the daemon waits for the meta resource to be given back.
const STOP_WITHIN: Duration = Duration::from_secs(20);

enum Order {
    Open { found: bool },
    Close,
    Stop(SyncSender<()>),
}

type Shared = Arc<Mutex<Option<StoreThread>>>;

/// The way to the thread.
pub struct ClusterStore {
    orders: Sender<Order>,
    store: Shared,
}

impl ClusterStore {
    /// Starts the thread; what the store says is posted to `events`.
    /// `rebuilt`: the id of the cluster that was founded anew from here, if one was.
    pub fn start(mount: Meta, rebuilt: Option<String>, events: SyncSender<Event>) -> std::io::Result<Self> {
        let (orders, queue) = channel();
        let store = Shared::default();
        let shared = Arc::clone(&store);
        std::thread::Builder::new()
            .name("meta".to_owned())
            .spawn(move || serve(&mount, rebuilt.as_deref(), &queue, &shared, &events))?;
        Ok(Self { orders, store })
    }

    /// Answered by [`StoreEvent::Opened`], or by [`Input::StoreOpened`] if it does not come so far.
    pub fn open(&self, found: bool) {
        drop(self.orders.send(Order::Open { found }));
    }

    /// Takes no commits from now on, then closes everything.
    pub fn close(&self) {
        drop(self.orders.send(Order::Close));
    }

    /// False: there will be no answer.
    pub fn commit(&self, seq: u64, ops: Vec<Op>) -> bool {
        self.store.lock().as_ref().is_some_and(|store| store.commit(seq, ops))
    }

    /// Writes the text export beside the store.
    pub fn export(&self, records: Records) {
        let taken = self.store.lock().as_ref().is_some_and(|store| store.export(records));
        if !taken {
            log::warn!(
                "the export (backup) of the cluster store on holdfast-meta was not written: the store \
                 accepts no more requests"
            );
        }
    }

    /// Closes everything and waits for it, within a bound.
    pub fn stop(self) {
        let (done, wait) = sync_channel(1);
        drop(self.orders.send(Order::Stop(done)));
        if let Err(RecvTimeoutError::Timeout) = wait.recv_timeout(STOP_WITHIN) {
            log::warn!(
                "the meta resource (holdfast-meta, the cluster store) was not released within {} s; it \
                 stays mounted",
                STOP_WITHIN.as_secs()
            );
        }
    }
}

fn serve(
    mount: &Meta,
    rebuilt: Option<&str>,
    queue: &Receiver<Order>,
    store: &Shared,
    events: &SyncSender<Event>,
) {
    while let Ok(order) = queue.recv() {
        match order {
            Order::Open { found } => {
                if let Err(why) = open(mount, found, rebuilt, store, events) {
                    // It may be Primary by now, or mounted.
                    give_back(mount, false);
                    drop(events.send(Event::Node(Input::StoreOpened(Err(why)))));
                }
            }
            Order::Close => close(mount, store),
            Order::Stop(done) => {
                close(mount, store);
                let _ = done.send(());
                return;
            }
        }
    }
}

fn open(
    mount: &Meta,
    found: bool,
    rebuilt: Option<&str>,
    store: &Shared,
    events: &SyncSender<Event>,
) -> Result<(), String> {
    let dir = mount.open(found).map_err(|e| e.to_string())?.join("store");
    if let Some(cluster) = rebuilt {
        make_way(&dir, cluster).map_err(|e| e.to_string())?;
    }
    let (events, alone) = (events.clone(), events.clone());
    let look = move || {
        if is_written_alone(META_MINOR) {
            drop(alone.send(Event::Node(Input::WrittenAlone)));
        }
    };
    let tell = move |event: StoreEvent| drop(events.send(Event::Meta(event)));
    let thread = StoreThread::start_apart(OWN.into(), dir, look, tell).map_err(|e| e.to_string())?;
    *store.lock() = Some(thread);
    Ok(())
}

/// After `holdfast rebuild`: the store that lies there is the lost cluster's, and is kept aside. Ours is
/// known by a file with the cluster's id in its directory, so that this happens once, whatever is cut short.
fn make_way(dir: &Path, cluster: &str) -> Result<(), StoreError> {
    let mark = dir.join("cluster");
    if fs::read_to_string(&mark).is_ok_and(|text| text.trim_end() == cluster) {
        return Ok(());
    }
    if let Some(aside) = Store::put_all_aside(dir)? {
        log::warn!("the lost cluster's store was moved aside to {}", aside.display());
    }
    let failed = |cause| StoreError::Io { doing: "write", path: mark.clone(), cause: Arc::new(cause) };
    let made = fs::DirBuilder::new().mode(0o700).create(dir);
    let write = || {
        made?;
        let mut file = File::create(&mark)?;
        writeln!(file, "{cluster}")?;
        file.sync_all()?;
        File::open(dir)?.sync_all()?;
        dir.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
    };
    write().map_err(failed)
}

fn close(mount: &Meta, store: &Shared) {
    let thread = store.lock().take();
    let stopped = thread.map_or(Ok(()), StoreThread::stop);
    if let Err(error) = &stopped {
        log::warn!("the store on holdfast-meta: {error}");
    }
    give_back(mount, matches!(stopped, Err(StoreError::Stuck { .. })));
}

fn give_back(mount: &Meta, stuck: bool) {
    if let Err(error) = mount.close(stuck) {
        log::warn!("the meta resource (holdfast-meta, the cluster store): {error}");
    }
}

#[cfg(test)]
mod tests {
    use holdfast_edge::store::write_export;

    use super::*;
    use crate::own_store::META_CARE;

    #[test]
    fn the_lost_clusters_store_is_kept_aside_once_and_the_new_one_stays() {
        let temp = tempfile::tempdir().unwrap();
        let place = temp.path();
        let dir = place.join("store");
        let lost = Records::from([("volume/lost".to_owned(), b"1".to_vec())]);
        fs::create_dir_all(dir.join("db")).unwrap();
        fs::write(dir.join("db/db"), "damaged").unwrap();
        write_export(&dir, &lost).unwrap();
        make_way(&dir, "new").unwrap();
        let open = || Store::open_or_rebuild(&dir, META_CARE).unwrap();
        let (mut store, records, rebuilt) = open();
        assert!(records.is_empty() && rebuilt.is_none(), "nothing of the lost cluster is in it");
        store.commit(&[Op::Put("volume/db".to_owned(), b"2".to_vec())]).unwrap();
        store.close().unwrap();
        make_way(&dir, "new").unwrap();
        let (store, records, _) = open();
        assert_eq!(records.len(), 1, "the new one's is left where it is");
        store.close().unwrap();
        let asides =
            || fs::read_dir(place).unwrap().map(|entry| entry.unwrap().path()).filter(|path| *path != dir);
        let aside: Vec<_> = asides().collect();
        assert_eq!(aside.len(), 1);
        assert_eq!(fs::read(aside[0].join("db/db")).unwrap(), b"damaged");
        fs::write(dir.join("cluster"), "cut o").unwrap();
        make_way(&dir, "new").unwrap();
        assert_eq!(asides().count(), 2, "in doubt it is kept");
    }
}
