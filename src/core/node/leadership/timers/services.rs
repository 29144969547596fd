//! The leader's clock for [`services::decide`]. A new leader starts each back-off again.

use holdfast_model::{
    drbd::vote::majority,
    intent::{Change, Record, Txn},
};

use super::{Context, Timers, unless_empty};
use crate::leader::{assign::Tip, services};

/// Without new facts, back-offs are checked so often.
const CHECK_EVERY_MS: u64 = 1_000;

impl Timers {
    /// All services that are due move in one commit.
    pub(super) fn place_services(
        &mut self,
        cx: &Context<'_>,
        tip: Option<&Tip>,
        has_news: bool,
        has_room: bool,
    ) -> Option<Txn> {
        if cx.world.alive.len() < majority(cx.intent.members.len()) {
            self.cut_off_ms = cx.now_ms;
        }
        let linked_ms = cx.now_ms.saturating_sub(self.cut_off_ms);
        let Some(tip) = tip else {
            self.services.clear();
            return None;
        };
        if !has_news && cx.now_ms < self.services_ms || !has_room {
            return None;
        }
        self.services_ms = cx.now_ms + CHECK_EVERY_MS;
        let world = cx.world_at(tip);
        let (mut before, mut txn) = (std::mem::take(&mut self.services), Txn::new());
        for volume in tip.open_volumes() {
            let Some(service) = volume.wanted_service() else { continue };
            let same = before
                .remove(&volume.id)
                .filter(|(old, _)| old == service && !services::is_held_up(&world, volume));
            let (service, since_ms) = same.unwrap_or_else(|| (service.clone(), cx.now_ms));
            self.services.insert(volume.id.clone(), (service, since_ms));
            let new = services::decide(&world, volume, cx.now_ms.saturating_sub(since_ms), linked_ms);
            txn.extend(new.map(|new| Change::Put(Record::Volume(new))));
        }
        unless_empty(txn)
    }
}
