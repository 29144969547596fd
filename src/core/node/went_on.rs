//! DRBD 9: keeps [`WentOn`] as the kernel changes, also in the box's own store.

use std::collections::{BTreeMap, BTreeSet};

use super::{Node, Output};
use crate::core::{
    model::{
        drbd::{DiskState, DrbdVersion, Peer, Resource},
        names::VolumeId,
        went_on::WentOn,
    },
    world::replica::Replica,
};

impl Node {
    /// What the box's own store says at start.
    pub fn remember_went_on(&mut self, all: BTreeMap<VolumeId, WentOn>) {
        self.change_mine().went_on = all;
    }

    /// The kernel has `new`. Without `old` it is not known how it came to that.
    pub(super) fn note_went_on(&mut self, old: Option<&Resource>, new: &Resource) {
        let nine = self.mine().drbd_version.is_some_and(DrbdVersion::is_9);
        let Some(a) = self.intent.assignment_of(&new.name).filter(|a| nine && !a.is_meta()) else {
            return;
        };
        let Some(own) = a.legs.get(&self.me) else { return };
        let known = self.mine().went_on.get(&a.id);
        let covered = old.filter(|_| !self.work.lost.alone().contains(&a.resource));
        let now = WentOn::after(known, a, old, new).or_else(|| WentOn::apart(a, own, covered?, new));
        if now.as_ref() != known {
            self.keep_went_on(a.id.clone(), now);
        }
    }

    /// The kernel has voted without its disk while no daemon looked. Of several copies that went on, one may have been
    /// away and another written meanwhile, unless all are linked now.
    pub(super) fn doubt_went_on(&mut self, found: &Resource) {
        let Some(a) = self.intent.assignment_of(&found.name) else { return };
        let is_linked = |id: &u8| found.peers.get(id).is_some_and(Peer::has_good_copy);
        if let Some(known) = self.mine().went_on.get(&a.id)
            && found.disk_of(a.minor) == Some(DiskState::Diskless)
            && known.copies.len() > 1
            && !known.copies.iter().all(is_linked)
        {
            self.keep_went_on(a.id.clone(), Some(WentOn { unwitnessed: true, ..known.clone() }));
        }
    }

    /// A kernel that [voted for some copies](WentOn::voted_for) has ended unseen, as by a loss of power.
    pub(super) fn narrow_went_on(&mut self) {
        let Some(up) = self.mine().drbd.known() else { return };
        let narrowed = |(id, known): (&VolumeId, &WentOn)| {
            let a = self.intent.assignments.get(id)?;
            let is_due = !known.voted_for.is_empty() && !known.unwitnessed && !up.contains_key(&a.resource);
            let (copies, voted_for) = (known.voted_for.clone(), BTreeSet::new());
            is_due.then(|| (id.clone(), WentOn { copies, voted_for, ..known.clone() }))
        };
        for (id, known) in self.mine().went_on.iter().filter_map(narrowed).collect::<Vec<_>>() {
            self.keep_went_on(id, Some(known));
        }
    }

    /// The disk went while no daemon looked, and no good copy is linked: any other may have been written since.
    /// It comes before [`Node::tell_alone`], which would hide what the box's own store said.
    pub(super) fn suspect_all(&mut self, found: &Resource) {
        let Some(a) = self.intent.assignment_of(&found.name) else { return };
        let all = self.intent.with_leaving(a);
        let others = all.legs.iter().filter(|(on, leg)| **on != self.me && leg.pool.is_some());
        let copies: BTreeSet<u8> = others.map(|(_, leg)| leg.node_id).collect();
        // Of two copies, the box's own store or its kernel may know that this one went last.
        let went_before = |id: &u8| {
            let disk = found.peers.get(id).and_then(Peer::disk);
            self.mine().alone.contains(&found.name)
                || matches!(disk, Some(DiskState::Inconsistent | DiskState::Outdated))
        };
        let is_open = copies.len() > 1 || !copies.iter().all(went_before);
        if is_open && found.disk_of(a.minor) == Some(DiskState::Diskless) {
            let known = WentOn { copies, whole: true, unwitnessed: true, ..WentOn::default() };
            self.keep_went_on(a.id.clone(), Some(known));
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

    /// Of a loss that is [unwitnessed](WentOn::unwitnessed), the linked copies' boxes tell whether they were there.
    pub(super) fn ask_witnesses(&mut self) {
        let unwitnessed = self.mine().went_on.iter().filter(|(_, known)| known.unwitnessed);
        for (id, known) in unwitnessed.map(|(id, known)| (id.clone(), known.clone())).collect::<Vec<_>>() {
            let Some(a) = self.intent.assignments.get(&id) else { continue };
            let linked =
                || Replica::copies(&self.world(), a).filter(|copy| known.copies.contains(&copy.leg.node_id));
            let is_diskless =
                self.mine().resource(&a.resource).and_then(Resource::disk) == Some(DiskState::Diskless);
            // Else its box may have died before the loss.
            let has_noticed = |copy: &Replica<'_>| {
                !Replica::of(&self.world(), a, &self.me)
                    .is_some_and(|own| is_diskless && copy.sees_good(&own))
            };
            if linked().any(|copy| copy.has_quorum() && !copy.lacks_votes() && has_noticed(&copy))
                || self.work.lost.is_surely_covered(&a.resource, self.now_ms)
            {
                self.keep_went_on(id, Some(WentOn { unwitnessed: false, ..known }));
            } else if is_diskless
                && !known.apart
                && linked().any(|copy| copy.lacks_votes())
                && self.work.lost.note_alone(&a.resource)
            {
                self.work.planned.resource_changed(&a.resource);
                self.tell_alone();
            }
        }
    }

    /// A copy that went on has lost its disk, too. Those that went on without it have all that it had.
    pub(super) fn follow_went_on(&mut self) {
        if self.reports.iter().all(|(on, report)| *on == self.me || report.went_on.is_empty()) {
            return;
        }
        let grown = |(id, known): (&VolumeId, &WentOn)| {
            let a = self.intent.assignments.get(id)?;
            let (all, own) = (self.intent.with_leaving(a), a.legs.get(&self.me)?.node_id);
            let is_lost = |copy: &Replica<'_>| {
                known.copies.contains(&copy.leg.node_id) && copy.disk() == Some(DiskState::Diskless)
            };
            let theirs =
                Replica::copies(&self.world(), &all).filter(is_lost).filter_map(|copy| copy.went_on());
            let mut next = theirs.filter(|theirs| !theirs.unwitnessed).flat_map(|theirs| &theirs.copies);
            let next = next.find(|next| **next != own && !known.copies.contains(next))?;
            let copies = known.copies.iter().chain([next]).copied().collect();
            Some((id.clone(), a.resource.clone(), WentOn { copies, ..known.clone() }))
        };
        for (id, resource, known) in self.mine().went_on.iter().filter_map(grown).collect::<Vec<_>>() {
            self.work.planned.resource_changed(&resource);
            self.keep_went_on(id, Some(known));
        }
    }

    fn keep_went_on(&mut self, id: VolumeId, went_on: Option<WentOn>) {
        match &went_on {
            Some(went_on) => drop(self.change_mine().went_on.insert(id.clone(), went_on.clone())),
            None => drop(self.change_mine().went_on.remove(&id)),
        }
        self.out.push(Output::KeepWentOn { id, went_on });
    }
}
