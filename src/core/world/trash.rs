//! The copies of a removed volume: whether those that were chosen for the trash are still the right ones.
//!
//! The leader chose them by what boxes had said a moment before, and some may not have been heard. What must not
//! go in: what is done about it (leader, plan).

use holdfast_model::{
    drbd::{DiskState, DrbdVersion},
    intent::{Duty, Removal, Removed},
};

use super::{World, replica::Replica};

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

    /// The volume in the trash for whose sake this copy is not deleted yet: none of the kept ones can be seen, and
    /// this one is in nobody's way. It may be old, so only an operator goes on with it.
    pub fn trash_out_of_sight(&self, removal: &Removal) -> Option<&'a Removed> {
        let (removed, _) = self.kept_instead(removal)?;
        let (on, pool) = (&removal.on, removal.leg.pool.as_ref()?);
        let copy = Replica::new(self, &removed.assignment, on, &removal.leg);
        let (report, (lv, vg)) = copy.report().zip(copy.lv())?;
        let is_in_the_way = || {
            self.is_leaving(on)
                || self.duty(on) == Duty::Drain
                || !self.given_back(on, report, pool).is_empty()
                || self.promised(on, report, pool) > self.free(pool, vg).bytes()
        };
        let is_other_seen = Replica::copies(self, &removed.assignment).any(|kept| kept.has_disk());
        (copy.has_disk() && !lv.fresh && !is_other_seen && !is_in_the_way()).then_some(removed)
    }

    /// The volume in the trash that is to keep this copy after all. The copy is UpToDate, and either DRBD calls all
    /// kept ones worse, or (9) it has a majority.
    pub fn trash_that_needs(&self, removal: &Removal) -> Option<&'a Removed> {
        let (removed, kept) = self.kept_instead(removal)?;
        let copy = Replica::new(self, &removed.assignment, &removal.on, &removal.leg);
        let (resource, device) = copy.running()?;
        let file = copy.report()?.conf.known().and_then(|files| files.get(&removal.resource));
        let has_majority = device.quorum == Some(true) && file.is_some_and(|file| file.majority);
        let is_good = copy.is_up_to_date() && has_majority && !self.is_leaving(&removal.on);
        (resource.is_better_than(kept) || is_good).then_some(removed)
    }

    /// The volume in the trash that is to keep this copy, and another one.
    pub fn kept_beside(&self, removal: &Removal) -> Option<&'a Removed> {
        let mut trash = self.intent.trash.values().filter(|_| removal.keep);
        trash.find(|removed| removed.assignment.id == removal.id && removed.assignment.legs.len() > 1)
    }

    /// The volume in the trash that is to do without this copy: it has become Inconsistent since it was chosen, as
    /// when the volume was growing. Once it is down, nothing tells it from a good one.
    pub fn trash_that_spares(&self, removal: &Removal) -> Option<&'a Removed> {
        let removed = self.kept_beside(removal)?;
        let disk = Replica::new(self, &removed.assignment, &removal.on, &removal.leg).disk();
        (disk == Some(DiskState::Inconsistent)).then_some(removed)
    }
}
