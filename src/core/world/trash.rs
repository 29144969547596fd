//! The copies of a removed volume: whether those that were chosen for the trash are still the right ones.
//!
//! The leader chose them by what boxes had said a moment before, and some may not have been heard. What must not
//! go in: what is done about it (leader, plan).

use super::{World, replica::Replica};
use crate::core::model::{
    drbd::{DiskState, DrbdVersion},
    intent::{Removal, Removed},
};

impl<'a> World<'a> {
    /// The volume in the trash that this copy is to be removed from, and as bits the node ids under which its
    /// kernel knows the copies that are kept.
    pub fn kept_instead(&self, removal: &Removal) -> Option<(&'a Removed, u32)> {
        if removal.keep || !removal.is_linked() || removal.leg.pool.is_none() {
            return None;
        }
        let removed = self.intent.trash.values().find(|removed| removed.assignment.id == removal.id)?;
        let nine = self.drbd(&removal.on).is_some_and(DrbdVersion::is_9);
        let ids =
            Replica::copies(self, &removed.assignment).map(|kept| if nine { kept.leg.node_id } else { 0 });
        Some((removed, ids.filter_map(|id| 1_u32.checked_shl(id.into())).fold(0, |all, one| all | one)))
    }

    /// The same, if none of the copies that are kept can be seen, and this one can.
    pub fn trash_out_of_sight(&self, removal: &Removal) -> Option<&'a Removed> {
        let (removed, _) = self.kept_instead(removal).filter(|_| self.stays(removal))?;
        let copy = Replica::new(self, &removed.assignment, &removal.on, &removal.leg);
        let is_there = copy.has_disk() && copy.lv().is_some_and(|(lv, _)| !lv.fresh);
        (is_there && !Replica::copies(self, &removed.assignment).any(|kept| kept.has_disk()))
            .then_some(removed)
    }

    /// The same, if this copy is to be kept, too: those that were chosen are gone; or it is UpToDate, and DRBD calls
    /// none of them so or (9) gives it a majority.
    pub fn trash_that_needs(&self, removal: &Removal) -> Option<&'a Removed> {
        let (removed, kept) = self.kept_instead(removal)?;
        let copy = Replica::new(self, &removed.assignment, &removal.on, &removal.leg);
        let is_last = self.trash_out_of_sight(removal).is_some()
            && Replica::copies(self, &removed.assignment).all(|kept| kept.is_gone());
        let file = copy.report()?.conf.known().and_then(|files| files.get(&removal.resource));
        let is_good = copy.running().is_some_and(|(resource, device)| {
            let has_majority = device.quorum == Some(true) && file.is_some_and(|file| file.majority);
            resource.is_better_than(kept) || copy.is_up_to_date() && has_majority && self.stays(removal)
        });
        (is_last || is_good).then_some(removed)
    }

    /// A box that is being removed keeps nothing more.
    fn stays(&self, removal: &Removal) -> bool {
        self.intent.members.get(&removal.on).is_some_and(|member| !member.leaving)
    }

    /// The volume in the trash that is to keep this copy, and another one.
    pub fn kept_beside(&self, removal: &Removal) -> Option<&'a Removed> {
        let mut trash = self.intent.trash.values().filter(|_| removal.keep);
        trash.find(|removed| removed.assignment.id == removal.id && removed.assignment.legs.len() > 1)
    }

    /// The same, if this copy has become Inconsistent since it was chosen: the volume was growing. Once it is
    /// down, nothing tells it from a good one.
    pub fn trash_that_spares(&self, removal: &Removal) -> Option<&'a Removed> {
        let removed = self.kept_beside(removal)?;
        let disk = Replica::new(self, &removed.assignment, &removal.on, &removal.leg).disk();
        (disk == Some(DiskState::Inconsistent)).then_some(removed)
    }
}
