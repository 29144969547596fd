//! The speed of each resync, from how fast its remainder shrinks.

use std::collections::{BTreeMap, VecDeque};

use holdfast_model::{
    intent::Volume,
    values::names::{BoxName, VolumeId},
};

use crate::{
    status::{redundancy::out_of_sync_bytes, sync_done_hundredths},
    world::view::View,
};

/// DRBD reports progress in steps, so the rate is an average over this time.
const WINDOW_MS: u64 = 30_000;

/// A volume, and the box whose copy is written.
type Target = (VolumeId, BoxName);

#[derive(Debug, Default)]
pub(super) struct Resyncs {
    left_bytes: BTreeMap<Target, u64>,
    /// Earlier times and remainders, oldest first.
    history: BTreeMap<Target, VecDeque<(u64, u64)>>,
}

impl Resyncs {
    pub fn observe(&mut self, view: &View, volumes: &[&Volume]) {
        let assignments = volumes.iter().filter_map(|volume| view.intent.assignments.get(&volume.id));
        let copies = assignments.chain(view.intent.meta()).flat_map(|a| a.replicas().map(move |on| (a, on)));
        let targets = copies.filter(|(a, on)| sync_done_hundredths(view, a, on).is_some());
        self.left_bytes = targets
            .filter_map(|(a, on)| Some(((a.id.clone(), on.clone()), out_of_sync_bytes(view, a, on)?)))
            .collect();
        self.history.retain(|target, _| self.left_bytes.contains_key(target));
    }

    /// Bytes per second, for those that have been seen twice.
    pub fn rates(&mut self, now_ms: u64) -> BTreeMap<Target, u64> {
        let rate = |(target, left): (&Target, &u64)| {
            let history = self.history.entry(target.clone()).or_default();
            // The remainder grows while the bitmaps are exchanged.
            history.retain(|(_, before)| before >= left);
            history.push_back((now_ms, *left));
            while history.get(1).is_some_and(|(at_ms, _)| at_ms + WINDOW_MS <= now_ms) {
                history.pop_front();
            }
            let (since_ms, before) = history.front()?;
            Some((target.clone(), (before - left).saturating_mul(1_000).checked_div(now_ms - since_ms)?))
        };
        self.left_bytes.iter().filter_map(rate).collect()
    }
}
