//! What lies on a disk that is missing or has failed. LVM tells that; DRBD notices it only at its next request.

use holdfast_model::{
    intent::{DiskWish, Removal, Snapshot, SnapshotState},
    report::Report,
    storage::disk::{Disk, Standing},
    values::names::{BoxName, PoolName},
};

use super::{World, replica::Replica, snapshots::lvs_on};

impl<'a> World<'a> {
    /// The box is heard, and reports its LVs.
    pub fn knows_lvs(&self, on: &BoxName) -> bool {
        self.current(on).is_some_and(|report| report.vgs.known().is_some())
    }

    /// The box reports that an LV of this pool is on a lost disk, or that all the pool's disks there are lost.
    fn is_lv_lost(&self, on: &BoxName, pool: &PoolName, is_partial: bool) -> bool {
        let Some((report, vgs)) = self.current(on).and_then(|it| Some((it, it.vgs.known()?))) else {
            return false;
        };
        (is_partial || !vgs.contains_key(pool)) && !self.has_unlisted_disk(on, report, pool)
    }

    /// A disk of the pool works, although LVM does not list it.
    fn has_unlisted_disk(&self, on: &BoxName, report: &Report, pool: &PoolName) -> bool {
        let is_unlisted =
            |disk: &&Disk| disk.standing == Standing::hidden() || matches!(disk.standing, Standing::InUse(_));
        let disks = report.disks.known().into_iter().flatten().map(|(_, disk)| disk);
        disks
            .filter(is_unlisted)
            .filter_map(|disk| self.intent.disks.get(&DiskWish::key(on, &disk.ident)))
            .any(|wish| wish.pool.as_ref() == Some(pool))
    }

    /// The snapshot was taken, and its LVs on this box are on a lost disk.
    pub fn is_snapshot_on_lost_disk(&self, snapshot: &Snapshot, on: &BoxName) -> bool {
        let Some(pool) = snapshot.on.get(on).filter(|_| snapshot.state == SnapshotState::Ready) else {
            return false;
        };
        let vg = self.current(on).and_then(|report| report.vgs.known()?.get(pool));
        let is_partial = vg.is_some_and(|vg| snapshot.lv_names().any(|name| vg.partial.contains(&name)));
        self.is_lv_lost(on, pool, is_partial)
    }

    /// The box whose lost disk has the snapshot, if no box can read it.
    pub fn snapshot_lost_on<'s>(&self, snapshot: &'s Snapshot) -> Option<&'s BoxName> {
        let lost = snapshot.on.keys().find(|on| self.is_snapshot_on_lost_disk(snapshot, on))?;
        snapshot.on.keys().all(|on| lvs_on(self, snapshot, on).is_none()).then_some(lost)
    }

    /// The snapshot for whose sake the LV of a [lost copy](Removal::for_snapshot) stays.
    pub fn snapshot_keeping(&self, removal: &'a Removal) -> Option<&'a Snapshot> {
        let a = self.intent.assignments.get(&removal.id).filter(|_| removal.for_snapshot)?;
        Replica::new(self, a, &removal.on, &removal.leg).thick_snapshot()
    }

    /// No volume needs the removal any more. Only its LV is left, which waits for its disk or for a snapshot.
    pub fn is_dormant(&self, removal: &Removal) -> bool {
        let is_needed = removal.is_linked() && self.intent.assignments.contains_key(&removal.id);
        let waits_for_disk =
            self.current(&removal.on).is_some_and(|it| self.may_return(&removal.on, it, removal));
        !is_needed && (waits_for_disk || self.snapshot_keeping(removal).is_some())
    }
}

impl<'a> Replica<'a> {
    /// The copy is on a lost disk, whatever DRBD calls it.
    pub fn is_on_lost_disk(&self) -> bool {
        self.leg.pool.as_ref().is_some_and(|pool| self.world.is_lv_lost(self.on, pool, self.misses_disk()))
    }

    /// The volume has no other copy, not even a stale one that is yet to be removed.
    pub fn is_only_copy(&self) -> bool {
        let mut removals = self.world.intent.removals_of(&self.a.id);
        self.a.replicas().eq([self.on]) && removals.all(|(_, it)| it.leg.pool.is_none() || &it.on == self.on)
    }

    /// The snapshot in a thick pool that LVM would delete with this copy.
    pub fn thick_snapshot(&self) -> Option<&'a Snapshot> {
        let intent = self.world.intent;
        let pool = self.leg.pool.as_ref().filter(|pool| !intent.is_thin(pool))?;
        intent
            .snapshots_of(intent.volume_of(self.a)?)
            .find(|it| it.state == SnapshotState::Ready && it.on.get(self.on) == Some(pool))
    }
}
