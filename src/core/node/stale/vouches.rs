//! Feeds [`vouching`], stores its records, and reports those that a copy waits for.

use holdfast_model::{
    drbd::Resource,
    intent::{Change, Record, Txn},
    report::{Known, Report, vouch::Vouches},
    util::shared::Shared,
    values::names::BoxName,
};

use crate::{
    node::{Node, Output},
    stale::vouching,
    world::replica::Replica,
};

impl Node {
    /// Restores the records from before a power cut.
    pub fn remember_vouches(&mut self, records: Vouches) {
        self.work.stale.vouching.records = records;
    }

    /// Runs after each input, so no state of the kernel is skipped.
    pub(super) fn review_vouches(&mut self) {
        let mut changed = false;
        for name in std::mem::take(&mut self.work.stale.vouching.due) {
            let own = self.intent.assignment_of(&name).and_then(|a| Replica::of(&self.world(), a, &self.me));
            let old = self.work.stale.vouching.records.get(&name);
            let new = own.and_then(|own| vouching::review(&own, old));
            let told = new.clone().filter(|_| own.as_ref().is_some_and(vouching::is_awaited));
            if new.as_ref() != old {
                self.work.stale.vouching.records.set(name.clone(), new);
                changed = true;
            }
            if told.as_ref() != self.mine().vouches.get(&name) {
                self.work.planned.resource_changed(&name);
                self.change_mine().vouches.set(name, told);
            }
        }
        if changed {
            self.keep_vouches();
        }
    }

    /// A box is gone, or any assignment may have changed.
    pub(in crate::node) fn review_all_vouches(&mut self) {
        let up = self.reports[&self.me].drbd.known().into_iter().flat_map(Shared::keys);
        let vouching = &mut self.work.stale.vouching;
        vouching.due.extend(up.chain(vouching.records.keys()).cloned());
    }

    /// DRBD's events have ended or begun. Whatever was or is up may have changed unseen.
    pub(in crate::node) fn void_vouches(&mut self, now: &Known<Shared<String, Resource>>) {
        let up = [&self.reports[&self.me].drbd, now].into_iter().filter_map(Known::known);
        let vouching = &mut self.work.stale.vouching;
        let before = vouching.records.len();
        for name in up.flat_map(Shared::keys) {
            vouching.records.remove(name);
            vouching.due.insert(name.clone());
        }
        if vouching.records.len() < before {
            self.keep_vouches();
        }
    }

    /// Another box has just sent this report.
    pub(in crate::node) fn hear_of_copies(&mut self, from: &BoxName, new: &Report) {
        let Some(old) =
            self.reports.get(from).filter(|old| old.doubted == new.doubted && old.alone == new.alone)
        else {
            return self.review_all_vouches();
        };
        let due = &mut self.work.stale.vouching.due;
        due.extend(changed(&old.drbd, &new.drbd).into_iter().chain(changed(&old.conf, &new.conf)));
    }

    /// `txn` is about to be applied.
    pub(in crate::node) fn note_changed_legs(&mut self, txn: &Txn) {
        let resources = txn.iter().filter_map(|change| match change {
            Change::Put(Record::Assignment(a)) => Some(a.resource.clone()),
            Change::Put(_) => None,
            Change::Delete(key) => self.intent.removals.get(key).map(|order| order.resource.clone()),
        });
        self.work.stale.vouching.due.extend(resources);
    }

    fn keep_vouches(&mut self) {
        self.out.push(Output::KeepVouches(self.work.stale.vouching.records.clone()));
    }
}

fn changed<V: PartialEq>(old: &Known<Shared<String, V>>, new: &Known<Shared<String, V>>) -> Vec<String> {
    let [old, new] = [old, new].map(|facts| facts.known().cloned().unwrap_or_default());
    old.changes(&new).map(|(name, ..)| name.clone()).collect()
}
