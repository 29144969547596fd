//! A fact about now: what is wanted, and what each box last said of itself.

mod backings;
pub mod blocker;
pub mod blocks;
pub mod differences;
pub mod history;
pub mod holds;
pub mod inactive_replicas;
pub mod layouts;
pub mod links;
mod lost_disks;
pub mod membership;
pub mod replica;
pub mod services;
pub mod shown;
pub mod snapshots;
mod thin;
mod trash;
pub mod usage;
pub mod view;
mod wipe;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Assignment, DiskWish, Duty, Intent, Leg, Removal},
    report::{Lv, Report, Vg},
    storage::{
        backing::STORE_LV,
        disk::{Disk, Standing},
        lv_sizes::lv_sizes,
    },
    values::{
        addresses::Addresses,
        names::{BoxName, PoolName, VolumeId},
        size::Size,
    },
};

/// What decisions are made from: what is wanted, and what each box last said of itself.
#[derive(Clone, Copy)]
pub struct World<'a> {
    /// Wishes and assignments.
    pub intent: &'a Intent,
    /// The last report of each box.
    pub reports: &'a BTreeMap<BoxName, Arc<Report>>,
    /// The boxes whose reports are current.
    pub alive: &'a BTreeSet<BoxName>,
}

impl<'a> World<'a> {
    /// The report of a box, if it is current.
    pub fn current(&self, name: &BoxName) -> Option<&'a Report> {
        self.alive.contains(name).then(|| self.reports.get(name))?.map(Arc::as_ref)
    }

    /// The DRBD module of a box, by its current or last report.
    pub fn drbd(&self, name: &BoxName) -> Option<DrbdVersion> {
        self.reports.get(name)?.drbd_version
    }

    /// Where boxes are looked for until a leader has stored that, by the word of any box that is heard.
    pub fn sought(&self) -> Addresses {
        let told =
            self.reports.iter().filter(|(by, report)| !report.sought.is_empty() && self.alive.contains(*by));
        told.flat_map(|(_, report)| report.sought.clone()).collect()
    }

    /// What the operator has the box do.
    pub fn duty(&self, name: &BoxName) -> Duty {
        self.intent.members.get(name).map(|member| member.duty).unwrap_or_default()
    }

    /// The operator removes it from the cluster.
    pub fn is_leaving(&self, name: &BoxName) -> bool {
        self.intent.members.get(name).is_some_and(|member| member.leaving)
    }

    /// It has been away for so long that the others do without it.
    pub fn is_evicted(&self, name: &BoxName) -> bool {
        !self.alive.contains(name) && self.intent.members.get(name).is_some_and(|member| member.evicted)
    }

    /// A blank disk cannot be taken into the box's part of the pool: LVM adds none to a group that misses
    /// one; and where all are missing the group would be made a second time, and be in the way of the first
    /// when its disks are back.
    pub fn misses_disk(&self, name: &BoxName, report: &Report, pool: &PoolName) -> bool {
        match report.vgs.known().and_then(|vgs| vgs.get(pool)) {
            Some(vg) => vg.missing_pvs > 0,
            None => self.waits_for_disk(name, report, pool),
        }
    }

    /// The operator gave the box a disk of the pool that may hold data of it and cannot be used now: it is
    /// not plugged in, or cannot be read, or LVM does not show it.
    pub fn waits_for_disk(&self, name: &BoxName, report: &Report, pool: &PoolName) -> bool {
        let Some(disks) = report.disks.known() else { return true };
        let vg = report.vgs.known().and_then(|vgs| vgs.get(pool));
        if self.intent.backing(name, pool).is_some() {
            return vg.is_none_or(|vg| vg.missing_pvs > 0);
        }
        // Disks and groups are looked at apart. One that has just come back must not pass for one that is evicted.
        let is_just_back = |disk: &Disk| {
            let lacks = |vg: &Vg| {
                vg.missing_pvs > 0
                    && !vg.pvs.contains_key(&disk.device)
                    && !vg.returned.contains(&disk.device)
            };
            let wish = || self.intent.disks.get(&DiskWish::key(name, &disk.ident));
            matches!(&disk.standing, Standing::Claimed(there) if there == pool)
                && vg.is_none_or(lacks)
                && wish().is_some_and(|wish| wish.pool.as_ref() == Some(pool))
        };
        disks.values().any(is_just_back) || self.awaited_disk(name, report, pool).is_some()
    }

    /// That disk.
    pub fn awaited_disk(&self, name: &BoxName, report: &Report, pool: &PoolName) -> Option<&'a DiskWish> {
        let disks = report.disks.known()?;
        let is_fine = |disk: &Disk| matches!(disk.standing, Standing::Claimed(_) | Standing::Blank);
        let there = |wish: &DiskWish| {
            wish.wipe.is_some() || disks.values().any(|disk| disk.ident == wish.ident && is_fine(disk))
        };
        let mut wishes =
            self.intent.disks.values().filter(|w| &w.on == name && w.pool.as_ref() == Some(pool));
        wishes.find(|wish| !there(wish))
    }

    /// Its box sees the disk, whether that works or not.
    pub fn is_plugged_in(&self, wish: &DiskWish) -> bool {
        let disks = self.current(&wish.on).and_then(|report| report.disks.known());
        disks.is_some_and(|disks| disks.values().any(|disk| disk.ident == wish.ident))
    }

    /// The box's volume group of the pool is not there, and the operator gave it no disk that might bring it
    /// back.
    /// One that is seen in another pool does not.
    pub fn pool_is_gone(&self, name: &BoxName, report: &Report, pool: &PoolName) -> bool {
        let is_elsewhere = |wish: &DiskWish| {
            let mut disks = report.disks.known().into_iter().flatten().filter(|(_, d)| d.ident == wish.ident);
            disks.any(|(_, disk)| matches!(&disk.standing, Standing::Claimed(there) if there != pool))
        };
        let mut wishes =
            self.intent.disks.values().filter(|w| &w.on == name && w.pool.as_ref() == Some(pool));
        let expected = wishes.any(|wish| !is_elsewhere(wish)) || self.intent.backing(name, pool).is_some();
        !expected && report.vgs.known().is_some_and(|vgs| !vgs.contains_key(pool))
    }

    /// Device nodes of the box's disks that are in the pool, and that the operator wants to have back.
    pub fn given_back(&self, name: &BoxName, report: &'a Report, pool: &PoolName) -> BTreeSet<&'a str> {
        let disks = report.disks.known().into_iter().flatten().map(|(_, disk)| disk);
        let of_pool =
            disks.filter(|disk| matches!(&disk.standing, Standing::Claimed(there) if there == pool));
        let back = of_pool.filter(|disk| {
            let wish = self.intent.disks.get(&DiskWish::key(name, &disk.ident));
            wish.is_some_and(|wish| wish.pool.is_none())
        });
        back.map(|disk| disk.device.as_str()).collect()
    }

    /// Device nodes of the box's disks in the pool that get nothing new: the operator wants to have them
    /// back, or they are about to fail.
    pub fn avoided(&self, name: &BoxName, report: &'a Report, pool: &PoolName) -> BTreeSet<&'a str> {
        let mut avoided = self.given_back(name, report, pool);
        let ailing = report.disks.known().into_iter().flatten().filter(|(_, disk)| disk.ails.is_some());
        avoided.extend(ailing.map(|(_, disk)| disk.device.as_str()));
        avoided
    }

    /// What lies on this disk finds room on the others of the same group.
    pub fn fits_elsewhere(&self, name: &BoxName, report: &Report, pool: &PoolName, device: &str) -> bool {
        let Some(vg) = report.vgs.known().and_then(|vgs| vgs.get(pool)) else { return false };
        let room = self.room_beside(name, report, pool, vg, device);
        vg.used.get(device).is_none_or(|used| used.bytes() <= room)
    }

    /// The cluster's own state stays in the box: when the volumes have left this disk for other boxes, which
    /// may all have a copy of it already, the rest fits on the group's other disks.
    pub fn follows(
        &self,
        name: &BoxName,
        report: &Report,
        pool: &PoolName,
        device: &str,
        a: &Assignment,
    ) -> bool {
        let Some(vg) = report.vgs.known().and_then(|vgs| vgs.get(pool)) else { return false };
        let lies_there = |lv: &&Lv| vg.lying.get(device).is_some_and(|names| names.contains(&lv.name));
        let removals = |lv: &&Lv| self.intent.assignments.get(&lv.id).is_some_and(|a| !a.is_meta());
        let leaving = vg.lvs.iter().filter(lies_there).filter(removals).map(|lv| lv.size.bytes());
        let used = vg.used.get(device).map_or(0, |used| used.bytes());
        // A thin pool is removed with its last volume.
        let rest = if vg.thin.is_some() {
            STORE_LV.bytes()
        } else {
            used.saturating_sub(leaving.fold(0, u64::saturating_add))
        };
        a.is_meta() && rest <= self.room_beside(name, report, pool, vg, device)
    }

    /// Bytes that are free on the group's other disks, without those that are to go.
    pub fn room_beside(
        &self,
        name: &BoxName,
        report: &Report,
        pool: &PoolName,
        vg: &Vg,
        device: &str,
    ) -> u64 {
        let back = self.avoided(name, report, pool);
        let others = vg.pvs.iter().filter(|(other, _)| *other != device && !back.contains(other.as_str()));
        others.map(|(_, free)| free.bytes()).fold(0, u64::saturating_add)
    }

    /// The resources whose copies were on disks of this pool that the box misses.
    pub fn lost_with(&self, on: &'a BoxName, pool: &'a PoolName) -> impl Iterator<Item = &'a Assignment> {
        let vg = self.current(on).and_then(|report| report.vgs.known()?.get(pool));
        self.intent.assignments.values().filter(move |a| {
            let leg = a.legs.get(on).filter(|leg| leg.pool.as_ref() == Some(pool));
            let is_partial = |leg: &Leg| {
                let lv = vg.and_then(|vg| vg.lvs.of_leg(&a.id, leg.life));
                lv.zip(vg).is_some_and(|(lv, vg)| vg.partial.contains(&lv.name))
            };
            leg.is_some_and(|leg| vg.is_none() || is_partial(leg))
        })
    }

    /// Bytes in a logical block of the disks that a box has in a pool, by what it said last: LVM does not mix
    /// them. A zvol has 512 on any disk. 0: not told.
    pub fn block_bytes(&self, name: &BoxName, pool: &PoolName) -> u32 {
        let vg = self.reports.get(name).and_then(|report| report.vgs.known()?.get(pool));
        if vg.is_some_and(|vg| vg.zpool) {
            return 512;
        }
        if let Some(shared) = vg.and_then(|vg| vg.shared.as_ref()) {
            return shared.block_bytes;
        }
        let disks = self.reports.get(name).and_then(|report| report.disks.known()).into_iter().flatten();
        // LVM may tell of a disk that was just taken before udev does.
        let of_pool = disks.filter(|(_, disk)| {
            matches!(&disk.standing, Standing::Claimed(p) if p == pool)
                || disk.standing == Standing::Blank && vg.is_some_and(|vg| vg.pvs.contains_key(&disk.device))
        });
        of_pool.map(|(_, disk)| disk.block_bytes).max().unwrap_or_default()
    }

    /// Why a volume with this sector size cannot have a copy in a box's pool. Unless `exact`, smaller sectors will do.
    pub fn wrong_blocks(
        &self,
        name: &BoxName,
        pool: &PoolName,
        block_bytes: u32,
        exact: bool,
    ) -> Option<String> {
        let there = self.block_bytes(name, pool);
        (block_bytes > 0 && there > block_bytes || exact && (1..block_bytes).contains(&there)).then(|| {
            format!(
                "{name}: the disks of pool {pool} have {there}-byte blocks, but this volume uses \
                 {block_bytes}-byte blocks"
            )
        })
    }

    /// The LV of a leg that leaves may come back: its volume group is not there, and the operator did not say
    /// that its disks are gone.
    pub fn may_return(&self, name: &BoxName, report: &Report, removal: &Removal) -> bool {
        let vgs = report.vgs.known();
        removal.leg.pool.as_ref().is_some_and(|pool| {
            !vgs.is_some_and(|vgs| vgs.contains_key(pool)) && !self.pool_is_gone(name, report, pool)
        })
    }

    /// Bytes that can still be promised on a box: free extents, and those of what is in the trash, less what
    /// is promised already. None where that is not known, or a disk is missing: LVM changes nothing in such a
    /// group.
    pub fn room(&self, name: &BoxName, pool: &PoolName) -> Option<Size> {
        self.room_by(name, self.current(name)?, pool)
    }

    /// The same by what the box said last: it may be away.
    pub fn last_room(&self, name: &BoxName, pool: &PoolName) -> Option<Size> {
        self.room_by(name, self.reports.get(name)?, pool)
    }

    /// Bytes for which LVs can still be made in a group. In a thin pool that is what its overcommit leaves,
    /// and none once it is full.
    pub fn free(&self, pool: &PoolName, vg: &Vg) -> Size {
        match self.thin_limit(pool, vg) {
            Some(_) if vg.thin.is_some_and(|thin| thin.full) => Size(0),
            Some(limit) => limit.minus(vg.promised()),
            None => vg.free,
        }
    }

    /// By how many bytes a thin pool exceeds its overcommit. That much has to be deleted before any is [free](Self::free).
    pub fn excess(&self, pool: &PoolName, vg: &Vg) -> u64 {
        self.thin_limit(pool, vg).map_or(0, |limit| vg.promised().minus(limit).bytes())
    }

    fn thin_limit(&self, pool: &PoolName, vg: &Vg) -> Option<Size> {
        let pool = self.intent.pools.get(pool).filter(|pool| pool.kind.is_thin())?;
        let limit = (vg.thin_room().bytes() / 100).saturating_mul(pool.overcommit().into());
        Some(Size(limit - limit % vg.extent.bytes().max(1)))
    }

    fn room_by(&self, name: &BoxName, report: &'a Report, pool: &PoolName) -> Option<Size> {
        let vg = report.vgs.known()?.get(pool).filter(|vg| vg.missing_pvs == 0)?;
        report.drbd_version?;
        let back = self.avoided(name, report, pool);
        let lost = back.iter().filter_map(|device| vg.pvs.get(*device)).map(|free| free.bytes());
        let free = self.free(pool, vg).bytes().saturating_sub(lost.fold(0, u64::saturating_add));
        let free = free.saturating_add(self.kept(vg)).saturating_sub(self.excess(pool, vg));
        Some(Size(free.saturating_sub(self.promised(name, report, pool))))
    }

    /// Bytes that the LVs of assigned legs will take of a box's group: those that are not there yet, and what
    /// others still have to grow.
    pub fn promised(&self, name: &BoxName, report: &Report, pool: &PoolName) -> u64 {
        self.needs(name, report, pool).into_iter().map(|(_, bytes)| bytes).fold(0, u64::saturating_add)
    }

    /// The same for each resource that still needs space.
    fn needs(&self, name: &BoxName, report: &Report, pool: &PoolName) -> Vec<(&'a VolumeId, u64)> {
        let vg = report.vgs.known().and_then(|vgs| vgs.get(pool));
        let Some((vg, drbd)) = vg.zip(report.drbd_version) else { return Vec::new() };
        let lacks = |a: &Assignment| {
            let Some(leg) = a.legs.get(name).filter(|leg| leg.pool.as_ref() == Some(pool)) else { return 0 };
            let lacks = lv_sizes(a, drbd).map(|(nr, size)| {
                let there = vg.lvs.of(&a.id).find(|lv| (lv.life, lv.device_nr) == (leg.life, nr));
                size.bytes().saturating_sub(there.map_or(0, |lv| lv.size.bytes()))
            });
            lacks.fold(0, u64::saturating_add)
        };
        let site = (name.clone(), pool.clone(), drbd);
        let unmet = vg.lvs.unmet(&self.intent.assignments, site, |a| lacks(a) > 0);
        unmet.into_iter().map(|a| (&a.id, lacks(a))).collect()
    }

    /// Bytes of LVs in a group that are in the trash.
    pub fn kept(&self, vg: &Vg) -> u64 {
        let trash: BTreeSet<&VolumeId> = self.intent.trash.values().map(|r| &r.assignment.id).collect();
        let kept = trash.into_iter().flat_map(|id| vg.lvs.of(id)).map(|lv| lv.size.bytes());
        kept.fold(0, u64::saturating_add)
    }

    /// Bytes of LVs in a box's group that are about to be removed.
    pub fn leaving(&self, name: &BoxName, vg: &Vg) -> u64 {
        let removals = self.intent.removals.values().filter(|removal| &removal.on == name && !removal.keep);
        let leaving: BTreeSet<_> = removals.map(|removal| (&removal.id, removal.leg.life)).collect();
        let lvs = leaving.into_iter().flat_map(|(id, life)| vg.lvs.of(id).filter(move |lv| lv.life == life));
        lvs.map(|lv| lv.size.bytes()).fold(0, u64::saturating_add)
    }
}
