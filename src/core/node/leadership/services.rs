//! The leader's clock for [`services::decide`]. A new leader starts each back-off again.

use holdfast_model::{
    drbd::vote::majority,
    intent::{Change, Record, Txn},
};

use crate::{
    leader::services,
    node::{Lead, Node},
    world::World,
};

/// Without new facts, back-offs are checked so often.
const CHECK_EVERY_MS: u64 = 1_000;

impl Node {
    /// All services that are due move in one commit.
    pub(in crate::node) fn place_services(&mut self, has_news: bool) {
        if self.alive.len() < majority(self.intent.members.len()) {
            self.timers.cut_off_ms = self.now_ms;
        }
        let linked_ms = self.now_ms.saturating_sub(self.timers.cut_off_ms);
        let Lead::Yes { tip, durable: true, .. } = &self.lead else { return self.timers.services.clear() };
        if !has_news && self.now_ms < self.timers.services_ms || !self.has_room() {
            return;
        }
        self.timers.services_ms = self.now_ms + CHECK_EVERY_MS;
        let world = World { intent: &tip.intent, reports: &self.reports, alive: &self.alive };
        let (mut before, mut txn) = (std::mem::take(&mut self.timers.services), Txn::new());
        for volume in tip.open_volumes() {
            let Some(service) = volume.wanted_service() else { continue };
            let same = before
                .remove(&volume.id)
                .filter(|(old, _)| old == service && !services::is_held_up(&world, volume));
            let (service, since_ms) = same.unwrap_or_else(|| (service.clone(), self.now_ms));
            self.timers.services.insert(volume.id.clone(), (service, since_ms));
            let new = services::decide(&world, volume, self.now_ms.saturating_sub(since_ms), linked_ms);
            txn.extend(new.map(|new| Change::Put(Record::Volume(new))));
        }
        if !txn.is_empty() {
            self.commit(txn, Vec::new());
        }
    }
}
