//! Polls the usage of thin pools while something depends on it. No event tells of writes or of freed space.

use holdfast_model::{
    drbd::{DiskState, Resource, numbers::META_NAME},
    report::{Source, Vg},
};

use crate::node::{Node, Output};

/// The shortest time between two looks.
const PAUSE_MS: u64 = 2_000;
/// A writer of 1 GiB/s takes at most a quarter of the remaining space between two looks.
const BYTES_PER_MS: u64 = 4 << 20;

impl Node {
    /// The trash has to go before a pool is full, and the copies in a full one wait for space. Whether those that are still attached
    /// leave depends on the usage of the other boxes.
    pub(in crate::node) fn look_at_usage(&mut self) {
        let (checked_ms, looked_ms) = self.looks.usage_ms;
        if self.now_ms < checked_ms + PAUSE_MS {
            return;
        }
        let is_written = |it: &Resource| {
            it.name != META_NAME && (it.has_primary() || it.disk() == Some(DiskState::Inconsistent))
        };
        let may_fill = |vg: &Vg| {
            self.now_ms >= looked_ms + vg.unwritten().bytes() / BYTES_PER_MS
                && self.world().kept(vg) > 0
                && self.mine().drbd.known().is_some_and(|all| all.values().any(is_written))
        };
        let is_full = |vg: &Vg| vg.thin.is_some_and(|thin| thin.full);
        let is_full_anywhere = |pool| {
            let reports = self.alive.iter().filter_map(|on| Some(&**self.reports.get(on)?));
            reports
                .chain([self.mine()])
                .any(|report| report.vgs.known().and_then(|all| all.get(pool)).is_some_and(is_full))
        };
        let mut vgs = self.mine().vgs.known().into_iter().flatten();
        let is_due = vgs.any(|(pool, vg)| vg.thin.is_some() && (is_full_anywhere(pool) || may_fill(vg)));
        self.looks.usage_ms = (self.now_ms, if is_due { self.now_ms } else { looked_ms });
        self.out.extend(is_due.then_some(Output::Observe(Source::Vgs, 0)));
    }
}
