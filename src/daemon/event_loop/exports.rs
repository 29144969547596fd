//! Schedules the text exports from which a damaged store is rebuilt.

use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use holdfast_core::node::Input;
use holdfast_edge::store::types::Records;

use super::Daemon;
use crate::own_store;

/// The stores' text exports are written so often at most.
const EXPORT_EVERY: Duration = Duration::from_secs(5);

/// The export state of the cluster's store (`meta`) and of the box's store (`own`).
pub(super) struct Exports {
    pub meta_due: bool,
    meta_at: Instant,
    pub own_due: bool,
    own_at: Instant,
    /// Queued exports of the box's store, in order. The last of a complete set carries an input for the node.
    in_flight: VecDeque<Option<Input>>,
    /// The identity records that were last exported to `who_dir`.
    who: Records,
    who_dir: PathBuf,
}

impl Exports {
    pub fn new(state_dir: &Path) -> Self {
        let now = Instant::now();
        Self {
            meta_due: false,
            meta_at: now,
            own_due: true,
            own_at: now,
            in_flight: VecDeque::new(),
            who: Records::new(),
            who_dir: own_store::identity_dir(state_dir),
        }
    }

    /// Removes the oldest queued export. Returns what to tell the node if it succeeded.
    pub fn finish_own(&mut self) -> Option<Input> {
        self.in_flight.pop_front().flatten()
    }

    /// After a failed write, nothing counts as durable until everything is exported again.
    pub fn invalidate_own(&mut self) {
        self.in_flight.iter_mut().for_each(|kept| *kept = None);
        self.who.clear();
        self.own_due = true;
    }
}

impl Daemon {
    pub(super) fn export_if_due(&mut self) {
        if self.exports.meta_due && self.exports.meta_at.elapsed() >= EXPORT_EVERY && self.node.leads() {
            self.exports.meta_due = false;
            self.exports.meta_at = Instant::now();
            self.edges.meta.export(own_store::as_records(self.node.intent()));
        }
        if self.exports.own_due && self.exports.own_at.elapsed() >= EXPORT_EVERY {
            self.export_own();
        }
    }

    /// Written by the box's store's thread, after what was saved before. What it does not take is due again.
    /// Once all of it is on disk, the node is told which keys it has there: neither the loss of the store nor
    /// that of an export takes them.
    fn export_own(&mut self) {
        self.exports.own_at = Instant::now();
        let intent = self.node.intent();
        let taken = self.edges.local.export(self.keeper.whole(intent));
        let who = self.keeper.who(intent);
        let kept = Input::Kept { own: self.identity.public_keys(), known: intent.keys_crc() };
        self.exports.in_flight.extend(taken.then_some(None));
        let told =
            who == self.exports.who || self.edges.local.export_to(self.exports.who_dir.clone(), who.clone());
        if told && who != self.exports.who {
            self.exports.in_flight.push_back(Some(kept).filter(|_| taken && self.save_all.is_none()));
        }
        // What the store did not take is not kept yet.
        self.exports.who = if told && taken && self.save_all.is_none() { who } else { Records::new() };
        self.exports.own_due = self.exports.who.is_empty();
    }
}
