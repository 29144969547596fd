//! DRBD 9: keeps [`WentOn`] as the kernel changes, also in the box's own store.

use std::collections::BTreeMap;

use super::{Node, Output};
use crate::core::model::{
    drbd::{DrbdVersion, Resource},
    names::VolumeId,
    went_on::WentOn,
};

impl Node {
    /// What the box's own store says at start.
    pub fn remember_went_on(&mut self, all: BTreeMap<VolumeId, WentOn>) {
        self.change_mine().went_on = all;
    }

    /// The kernel has `new`. Without `old` it is not known how it came to that.
    pub(super) fn note_went_on(&mut self, old: Option<&Resource>, new: &Resource) {
        let nine = self.mine().drbd_version.is_some_and(DrbdVersion::is_9);
        let Some(a) = self.intent.assignment_of(&new.name).filter(|a| nine && a.born && !a.is_meta()) else {
            return;
        };
        let known = self.mine().went_on.get(&a.id);
        let now = WentOn::after(known, a, old, new);
        if now.as_ref() != known && a.legs.contains_key(&self.me) {
            self.keep_went_on(a.id.clone(), now);
        }
    }

    /// The copy here is another than the one that was lost. An old copy is not to have its vote, either.
    pub(super) fn note_new_lv(&mut self, id: &VolumeId) {
        if let Some(known) = self.mine().went_on.get(id).filter(|known| known.whole) {
            self.keep_went_on(id.clone(), Some(WentOn { whole: false, ..known.clone() }));
        }
    }

    /// Forgets it of volumes that this box has no part of any more.
    pub(super) fn sweep_went_on(&mut self) {
        let is_gone =
            |id: &&VolumeId| !self.intent.assignments.get(*id).is_some_and(|a| a.legs.contains_key(&self.me));
        let gone: Vec<_> = self.mine().went_on.keys().filter(is_gone).cloned().collect();
        gone.into_iter().for_each(|id| self.keep_went_on(id, None));
    }

    fn keep_went_on(&mut self, id: VolumeId, went_on: Option<WentOn>) {
        match &went_on {
            Some(went_on) => drop(self.change_mine().went_on.insert(id.clone(), went_on.clone())),
            None => drop(self.change_mine().went_on.remove(&id)),
        }
        self.out.push(Output::KeepWentOn { id, went_on });
    }
}
