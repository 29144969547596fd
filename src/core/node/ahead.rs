//! DRBD 9: keeps [`Report::ahead`](crate::core::model::report::Report::ahead). Who leads next may be the box that
//! was cut off, and has not heard the Primary's last word.

use super::Node;
use crate::core::{
    model::{names::BoxName, report::Report},
    world::{World, replica::Replica},
};

impl Node {
    /// That box is not heard any more.
    pub(super) fn note_ahead(&mut self, gone: &BoxName) {
        let all = self.intent.assignments.values();
        let voted = all.filter(|a| a.legs.get(&self.me).is_some_and(|leg| leg.pool.is_none()));
        let ahead =
            voted.filter(|a| Replica::of(&self.world(), a, gone).is_some_and(|it| it.was_primary_by_tie()));
        let ahead: Vec<_> = ahead.map(|a| (a.id.clone(), gone.clone())).collect();
        self.change_mine().ahead.extend(ahead);
        let world = World { intent: &self.intent, reports: &self.reports, alive: &self.alive };
        self.work.lost.last_links.box_goes(&world, &self.me, gone);
    }

    /// Another box has just said this. A copy here may have to give up its quorum for it.
    pub(super) fn hear_ahead(&mut self, from: &BoxName, report: &Report) {
        let old = self.reports.get(from).map(|old| &old.ahead);
        let news = report.ahead.iter().filter(|(id, on)| old.is_none_or(|old| old.get(*id) != Some(on)));
        for a in news.filter_map(|(id, _)| self.intent.assignments.get(id)) {
            self.work.planned.resource_changed(&a.resource);
        }
    }

    /// That box speaks for itself again.
    pub(super) fn forget_ahead(&mut self, back: &BoxName) {
        if self.mine().ahead.values().any(|on| on == back) {
            self.change_mine().ahead.retain(|_, on| on != back);
        }
    }

    /// A box that was removed never will.
    pub(super) fn sweep_ahead(&mut self) {
        if let Some(removed) = self.mine().ahead.values().find(|on| !self.intent.members.contains_key(*on)) {
            self.forget_ahead(&removed.clone());
        }
    }
}
