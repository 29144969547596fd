//! Keeps which lost copies of this box may be the newest, also in its own store: once such a copy's resource is
//! down, no kernel knows.

use std::collections::BTreeSet;

use super::{Node, Output};
use crate::core::{model::numbers::META_NAME, world::links::has_namesake};

impl Node {
    /// The resources of which the box's own store says so at start.
    pub fn remember_alone(&mut self, resources: BTreeSet<String>) {
        for resource in &resources {
            self.work.lost.note_alone(resource);
        }
        self.change_mine().alone = resources;
    }

    /// Reports and stores what has changed. Of the cluster's own state the votes are stored instead.
    pub(super) fn tell_alone(&mut self) {
        if &self.mine().alone == self.work.lost.alone() {
            return;
        }
        let now = self.work.lost.alone().clone();
        let before = std::mem::replace(&mut self.change_mine().alone, now.clone());
        for resource in before.symmetric_difference(&now).filter(|resource| *resource != META_NAME) {
            self.out.push(Output::KeepAlone { resource: resource.clone(), alone: now.contains(resource) });
        }
        self.facts_changed = true;
    }

    /// Forgets it of resources that this box has no part of any more: another volume may get the name, or is just being
    /// made under it.
    pub(super) fn sweep_alone(&mut self) {
        let (intent, me) = (&self.intent, &self.me);
        self.work.lost.keep_alone(|resource| {
            let Some(a) = intent.assignment_of(resource) else { return false };
            (a.legs.contains_key(me) || intent.removals_of(&a.id).any(|(_, order)| &order.on == me))
                && (a.born || !has_namesake(intent, a, me))
        });
        self.tell_alone();
    }
}
