//! The leader's store on the model's meta resource: mounting, commits in batches, and what a power cut leaves
//! of one.

use std::collections::VecDeque;

use holdfast_core::node::Input;
use holdfast_model::{
    drbd::{fence::may_miss_write, numbers::META_NAME},
    intent::{Assignment, Change, Record, Txn},
    storage::disk::Standing,
};

use super::{
    drbd::{BoxId, IoError},
    machine::{MetaStore, Records, apply},
    world::{Ev, World},
};

/// A write that hangs is tried again so soon.
const HANGS_MS: u64 = 300;

impl World {
    fn set_store(&mut self, at: BoxId, store: MetaStore) {
        if let Some(mind) = self.boxes[at].mind.as_mut() {
            mind.store = store;
        }
    }

    /// Takes the pins of this resource out of every stored state, while all daemons are stopped.
    pub(super) fn unpin(&mut self, resource: &str) {
        let all = 0..self.boxes.len();
        all.clone().for_each(|at| self.crash(at));

        let local = self.boxes.iter_mut().filter_map(|machine| machine.saved.as_mut());
        for records in local.chain(self.contents.values_mut()).chain(self.check.all_records()) {
            let unpinned = |record: &Record| {
                let Record::Assignment(a) = record else { return None };
                let new = Assignment { pins: [].into(), ..a.clone() };
                (a.resource == resource).then_some(Change::Put(Record::Assignment(new)))
            };
            let txn = Txn::from_iter(records.values().filter_map(unpinned));
            apply(records, false, &txn);
        }
        all.for_each(|at| self.start(at));
    }

    /// Promote, mount, open, read: as daemon/event_loop/cluster_store.rs has it done.
    pub(super) fn store_open(&mut self, at: BoxId, found: bool) {
        let opening = self.boxes[at].mind.as_ref().is_some_and(|m| matches!(m.store, MetaStore::Opening));
        if !opening {
            return;
        }
        if self.kernels.promotion_waits(at, META_NAME) {
            return self.after(50, Ev::StoreOpen(at, self.life(at), found)); // the kernel asks about the peer
        }
        match self.mount(at, found) {
            Ok(records) => {
                self.check.begins(at, &records);
                let all = records.values().cloned().collect();
                let (queue, batch) = (VecDeque::new(), VecDeque::new());
                self.set_store(at, MetaStore::Open { records, queue, batch, writing: false, dead: false });
                self.take(at, Input::StoreOpened(Ok(all)));
            }
            Err(why) => {
                self.set_store(at, MetaStore::Closed);
                self.unmount(at);
                self.take(at, Input::StoreOpened(Err(why)));
            }
        }
    }

    fn mount(&mut self, at: BoxId, found: bool) -> Result<Records, String> {
        let io = |error: IoError| match error {
            IoError::Gone => "it is not there".to_owned(),
            IoError::Io => "Input/output error".to_owned(),
            IoError::Frozen => "I/O hangs".to_owned(),
        };
        self.kernels.promote(at, META_NAME).map_err(|e| e.text)?;
        if std::mem::take(&mut self.boxes[at].lingers) {
            self.boxes[at].mounted = true; // the same file system once more
        }
        if !self.boxes[at].mounted {
            self.kernels.open(at, META_NAME).map_err(|e| format!("mounting: {e:?}"))?;
            self.boxes[at].mounted = true;
        }
        let content = self.kernels.read(at, META_NAME).map_err(io)?;
        self.check_meta_read(at, content);
        match self.contents.get(&content) {
            Some(records) => Ok(records.clone()),
            None if found => Ok(Records::new()),
            None => Err("the meta resource is empty, though this cluster was founded before".to_owned()),
        }
    }

    /// What is frozen is taken out of the tree; its device stays open until its I/O has ended.
    fn unmount(&mut self, at: BoxId) {
        if std::mem::take(&mut self.boxes[at].mounted) {
            self.boxes[at].lingers = true;
        }
        self.end_lingering();
        if self.boxes[at].lingers {
            return;
        }
        // One that is not there, or not Primary, is Secondary already.
        drop(self.kernels.demote(at, META_NAME));
    }

    /// File systems that were unmounted while their I/O was frozen let go of their devices when it is over.
    pub(super) fn end_lingering(&mut self) {
        for at in 0..self.boxes.len() {
            let frozen = |world: &Self| {
                world.kernels.used(at, META_NAME).is_some_and(|used| used.suspended_since_ms.is_some())
            };
            if self.boxes[at].lingers && !frozen(self) {
                self.boxes[at].lingers = false;
                self.kernels.close(at, META_NAME);
            }
        }
    }

    pub(super) fn store_close(&mut self, at: BoxId) {
        self.set_store(at, MetaStore::Closed);
        self.unmount(at);
    }

    pub(super) fn store_commit(&mut self, at: BoxId, seq: u64, txn: Txn) {
        // A disk that is missing or dead is said to be gone for good. If it is back all the same, it has what nobody
        // knows of any more.
        let gone = txn.iter().filter_map(|change| match change {
            Change::Delete(key) => key.strip_prefix("disk/")?.split('/').next(),
            Change::Put(Record::Disk(wish)) if wish.pool.is_none() => {
                let view = self.view(at)?;
                let mut disks = view.reports.get(&wish.on)?.disks.known()?.values();
                let is_fine = disks.any(|d| {
                    d.ident == wish.ident && matches!(d.standing, Standing::Claimed(_) | Standing::Blank)
                });
                (!is_fine).then(|| wish.on.as_str())
            }
            Change::Put(_) => None,
        });
        let boxes: Vec<BoxId> = gone.filter_map(|name| self.find(name)).collect();
        boxes.into_iter().for_each(|on| self.boxes[on].has_past = true);
        self.check_given_up(&txn);
        self.note_unheard(at, &txn);
        let life = self.life(at);
        let Some(mind) = self.boxes[at].mind.as_mut() else { return };
        let MetaStore::Open { queue, writing, dead: false, .. } = &mut mind.store else {
            let result = Err("the store accepts no more commits".to_owned());
            return self.after(1, Ev::Tell(at, life, Box::new(Input::Committed { seq, result })));
        };
        queue.push_back((seq, txn));
        if !std::mem::replace(writing, true) {
            let delay = self.streams.of(at, &["commit"]).within(3, 30);
            self.after(delay, Ev::StoreWrite(at, life));
        }
    }

    /// All that waits becomes one write to the device; each commit of it is answered.
    pub(super) fn store_write(&mut self, at: BoxId) {
        let life = self.life(at);
        let Some(mind) = self.boxes[at].mind.as_mut() else { return };
        let MetaStore::Open { records, queue, batch, writing, dead: false } = &mut mind.store else { return };
        if batch.is_empty() {
            std::mem::swap(batch, queue);
        }
        let mut after = records.clone();
        batch.iter().for_each(|(_, txn)| apply(&mut after, false, txn));
        let before = records.clone();
        let result = match self.kernels.write(at, META_NAME) {
            Ok(content) => {
                self.check.durable(at, life, records, &after);
                self.check.head = content;
                *records = after.clone();
                self.contents.insert(content, after);
                Ok(())
            }
            Err(IoError::Frozen) => {
                if let Some(begun) = self.kernels.used(at, META_NAME).and_then(|used| used.unanswered) {
                    self.contents.insert(begun, after);
                }
                return self.after(HANGS_MS, Ev::StoreWrite(at, life));
            }
            Err(IoError::Io | IoError::Gone) => Err("Input/output error".to_owned()),
        };
        let done = std::mem::take(batch);
        *writing = result.is_ok() && !queue.is_empty();
        let again = *writing;
        if let (Err(_), MetaStore::Open { dead, .. }) = (&result, &mut mind.store) {
            *dead = true;
        }
        if result.is_ok() {
            let mut before = before;
            for (_, txn) in &done {
                let mut after = before.clone();
                apply(&mut after, false, txn);
                // Once more: the other copies may have been written while the order was on its way to the disk.
                self.check_given_up(txn);
                self.check_leaves(&before, &after);
                self.note_recalled(&before, &after);
                self.check_snapshots(&before, &after);
                before = after;
            }
        }
        let next_ms = again.then(|| self.streams.of(at, &["commit"]).within(3, 30));
        // The store answers in order.
        let mut delay = self.boxes[at].answers_ms.saturating_sub(self.now_ms).max(1);
        let other = || self.kernels.look(at, META_NAME)?.peers.values().next()?.disk();
        if result.is_ok() && !self.version.is_9() && may_miss_write(other()) {
            self.after(delay, Ev::Tell(at, life, Box::new(Input::WrittenAlone)));
        }
        for (seq, _) in done {
            delay += self.streams.of(at, &["committed"]).below(3);
            let input = Input::Committed { seq, result: result.clone() };
            self.after(delay, Ev::Tell(at, life, Box::new(input)));
        }
        self.boxes[at].answers_ms = self.now_ms + delay;
        next_ms.into_iter().for_each(|next_ms| self.after(next_ms, Ev::StoreWrite(at, life)));
    }

    /// The power goes while a batch is on its way: some replicas have it, or none, and nobody was told.
    pub(super) fn tear_store(&mut self, at: BoxId) {
        let Some(mind) = self.boxes[at].mind.as_mut() else { return };
        let MetaStore::Open { records, queue, batch, writing: true, dead: false } = &mind.store else {
            return;
        };
        let mut after = records.clone();
        batch.iter().chain(queue).for_each(|(_, txn)| apply(&mut after, false, txn));
        let reached: Vec<bool> =
            (0..self.boxes.len()).map(|_| self.streams.of(at, &["torn write"]).percent(50)).collect();
        let torn = self.kernels.write_torn(at, META_NAME, &|to| reached.get(to).copied().unwrap_or(false));
        if let Some(content) = torn {
            self.contents.insert(content, after);
        }
    }
}
