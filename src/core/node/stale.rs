//! Feeds [`core::stale`](crate::stale), and puts its results into this box's report and own store.

mod contested;
mod continue_without;
pub(super) mod prompts;
mod vouches;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{Resource, numbers::META_NAME},
    report::{Report, missed_writes::MissedWrites},
    values::names::{BoxName, VolumeId},
};

use super::{Node, Output};
use crate::{
    stale::{
        dual_primary::rulings,
        missed_writes::{Records, Testimony, Update},
        unnoticed_partition::primaries_by_tie,
    },
    world::{World, links::has_namesake},
};

impl Node {
    /// Restores the records in the box's own store.
    pub fn remember_missed_writes(&mut self, all: BTreeMap<VolumeId, MissedWrites>) {
        self.change_mine().missed_writes = all;
    }

    /// Restores the resources whose lost copy may be the newest.
    pub fn remember_alone(&mut self, resources: BTreeSet<String>) {
        for resource in &resources {
            self.work.stale.lost.note_alone(resource);
        }
        self.change_mine().alone = resources;
    }

    /// Expires evidence, and extends it by what other boxes have reported.
    pub(super) fn review_stale_copies(&mut self) {
        self.check_doubts();
        self.keep_missed_writes(self.records().expired());
        self.sweep_alone();
        self.sweep_ahead();
        self.ask_witnesses();
        let inherited = self.records().inherited();
        for a in inherited.iter().filter_map(|(id, _)| self.intent.assignments.get(id)) {
            self.work.planned.resource_changed(&a.resource);
        }
        self.keep_missed_writes(inherited);
        self.review_vouches();
        self.review_dual_primaries();
    }

    /// Each part uses the one before it, from this box's report.
    fn review_dual_primaries(&mut self) {
        let claims = self.work.stale.dual.claims(&self.world(), &self.me, self.now_ms);
        if claims != self.mine().claims {
            self.change_mine().claims = claims;
        }

        let rulings = rulings(&self.world(), &self.me);
        if rulings != self.mine().rulings {
            self.change_mine().rulings = rulings;
        }

        let world = World { intent: &self.intent, reports: &self.reports, alive: &self.alive };
        for resource in self.work.stale.dual.judge(&world, &self.me, self.now_ms) {
            self.work.planned.resource_changed(&resource);
        }
    }

    /// The kernel has this resource, and no event has told its history.
    pub(super) fn resource_found(&mut self, found: &Resource) {
        self.prompt_kernel(None, found);
        self.keep_missed_writes(self.records().on_unwatched_vote(found));
        self.keep_missed_writes(self.records().on_change(None, found));
        let unaccounted = self.records().is_unaccounted(found);
        self.work.stale.resource_found(found, unaccounted);
        // Before `tell_alone`, which overwrites what the box's own store said.
        if unaccounted {
            self.keep_missed_writes(self.records().on_unwatched_loss(found));
        }
        self.tell_alone();
    }

    pub(super) fn records(&self) -> Records<'_> {
        Records { world: self.world(), me: &self.me, mine: self.mine(), lost: &self.work.stale.lost }
    }

    pub(super) fn keep_missed_writes(&mut self, updates: impl IntoIterator<Item = Update>) {
        for (id, missed_writes) in updates {
            match &missed_writes {
                Some(record) => self.change_mine().missed_writes.insert(id.clone(), record.clone()),
                None => self.change_mine().missed_writes.remove(&id),
            };
            self.out.push(Output::KeepMissedWrites { id, missed_writes });
        }
    }

    fn ask_witnesses(&mut self) {
        let unwitnessed = self.mine().missed_writes.iter().filter(|(_, known)| known.unwitnessed);
        for (id, known) in unwitnessed.map(|(id, known)| (id.clone(), known.clone())).collect::<Vec<_>>() {
            let Some(a) = self.intent.assignments.get(&id) else { continue };
            match self.records().testimony(a, &known, self.now_ms) {
                Some(Testimony::Covered) => {
                    self.keep_missed_writes([(id, Some(MissedWrites { unwitnessed: false, ..known }))])
                }
                Some(Testimony::Alone) if self.work.stale.lost.note_alone(&a.resource) => {
                    self.work.planned.resource_changed(&a.resource);
                    self.tell_alone();
                }
                Some(Testimony::Alone) | None => {}
            }
        }
    }

    /// Reports and stores what has changed. Of the cluster's own state the votes are stored instead.
    pub(super) fn tell_alone(&mut self) {
        if &self.mine().alone == self.work.stale.lost.alone() {
            return;
        }
        let now = self.work.stale.lost.alone().clone();
        let before = std::mem::replace(&mut self.change_mine().alone, now.clone());
        for resource in before.symmetric_difference(&now).filter(|resource| *resource != META_NAME) {
            self.out.push(Output::KeepAlone { resource: resource.clone(), alone: now.contains(resource) });
        }
        self.facts_changed = true;
    }

    /// Forgets `alone` for resources that this box has no part of any more: another volume may get the name, or is just being
    /// made under it.
    fn sweep_alone(&mut self) {
        let (intent, me) = (&self.intent, &self.me);
        self.work.stale.lost.keep_alone(|resource| {
            let Some(a) = intent.assignment_of(resource) else { return false };
            (a.legs.contains_key(me) || intent.removals_of(&a.id).any(|(_, order)| &order.on == me))
                && (a.born || !has_namesake(intent, a, me))
        });
        self.tell_alone();
    }

    /// Whose votes this box's copies do not take.
    fn check_doubts(&mut self) {
        let world = World { intent: &self.intent, reports: &self.reports, alive: &self.alive };
        let doubted = self.work.stale.votes.left(&world, &self.me);
        if doubted != self.mine().doubted {
            (&doubted ^ &self.mine().doubted)
                .iter()
                .for_each(|name| self.work.planned.resource_changed(name));
            self.change_mine().doubted = doubted;
            self.facts_changed = true;
        }
    }

    /// That box is not heard any more.
    pub(super) fn note_ahead(&mut self, gone: &BoxName) {
        let ahead = primaries_by_tie(&self.world(), &self.me, gone);
        self.change_mine().ahead.extend(ahead);
        let world = World { intent: &self.intent, reports: &self.reports, alive: &self.alive };
        self.work.stale.links.box_goes(&world, &self.me, gone);
        self.review_all_vouches();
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

    /// Forgets `ahead` for a removed box, which will never report again.
    fn sweep_ahead(&mut self) {
        if let Some(removed) = self.mine().ahead.values().find(|on| !self.intent.members.contains_key(*on)) {
            self.forget_ahead(&removed.clone());
        }
    }
}
