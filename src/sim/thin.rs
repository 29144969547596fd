//! Thin pools and snapshots on a model box.
//!
//! A thin pool is an LV without tags; what lies in it lies on all of its disks, and takes no room there. Only
//! `occupy` writes into it. After `overflow` it is full until it grows or loses a snapshot.

use holdfast_model::{
    report::Vg,
    step::{LvRef, SnapRef, SnapStep, StepClass, StepError, Take},
    storage::{
        lv::lv_name,
        thin::{LAST_RANK, THIN_LV, Thin},
    },
    values::{names::PoolName, size::Size},
};

use super::{
    drbd::{BoxId, Kernels},
    storage::{LogicalVolume, Part, Storage, failed, refused},
    world::{Ev, World},
};

impl LogicalVolume {
    /// It lies in the thin pool.
    pub(super) fn is_thin(&self) -> bool {
        matches!(self.part, Part::Thin | Part::Incoming | Part::Snapshot(_, None))
    }
}

impl Storage {
    /// The LV of that name.
    pub(super) fn named(&self, pool: &PoolName, name: &str) -> Option<&LogicalVolume> {
        self.groups.get(pool)?.iter().find(|lv| lv.name == name)
    }

    /// The group's thin pool.
    pub(super) fn thin(&self, pool: &PoolName) -> Option<Thin> {
        if let Part::Pool(thin) = self.named(pool, THIN_LV)?.part { Some(thin) } else { None }
    }

    pub(super) fn lvs(&mut self, pool: &PoolName) -> &mut Vec<LogicalVolume> {
        self.groups.entry(pool.clone()).or_default()
    }

    fn set_thin(&mut self, pool: &PoolName, thin: Thin) {
        self.lvs(pool).iter_mut().filter(|lv| lv.name == THIN_LV).for_each(|lv| lv.part = Part::Pool(thin));
    }

    /// Begins or ends the check of the thin pool. None: there is none.
    pub(super) fn check_thin(&mut self, pool: &PoolName, checking: bool) -> Option<()> {
        self.thin(pool).map(|thin| self.set_thin(pool, Thin { checking, ..thin }))
    }

    /// What lies in the thin pool lies where that does.
    pub(super) fn follow_thin(&mut self, pool: &PoolName) {
        let on = self.named(pool, THIN_LV).into_iter().flat_map(|lv| &lv.on);
        let on: Vec<_> = on.map(|(drive, _)| (*drive, 0)).collect();
        self.lvs(pool).iter_mut().filter(|lv| lv.is_thin()).for_each(|lv| lv.on.clone_from(&on));
    }

    /// Makes the thin pool, or has it grow.
    pub(super) fn fit(
        &mut self,
        pool: &PoolName,
        more: Size,
        rank: u8,
        kernels: &mut Kernels,
    ) -> Result<(), StepError> {
        self.must_be_whole(pool)?;
        let Some(vg) = self.look_vgs().remove(pool).map(|vg| Vg { rank, ..vg }) else {
            return refused(format!("pool {pool} is not there"));
        };
        if !vg.manages_thin() {
            return Ok(());
        }
        let (now, mut wanted) = (vg.thin.unwrap_or_default(), vg.thin_wanted(more));
        if wanted.data.bytes() == 0 {
            return refused(format!("insufficient free space in pool {pool}"));
        }
        let bytes = |thin: Thin| thin.data.bytes() + 2 * thin.meta.bytes();
        let on = self.allocate(pool, bytes(wanted) - bytes(now), |_| true)?;
        if vg.thin.is_none() {
            let made = LogicalVolume::new(THIN_LV, Size(0), kernels.new_backing(Size(0)), self.now_ms);
            self.lvs(pool).push(made);
        }
        wanted.full &= wanted.data == now.data;
        self.lvs(pool).iter_mut().filter(|lv| lv.name == THIN_LV).for_each(|lv| lv.on.extend(&on));
        self.set_thin(pool, wanted);
        self.follow_thin(pool);
        Ok(())
    }

    /// Makes a copy's LV in the thin pool, or of a snapshot.
    pub(super) fn create_thin(
        &mut self,
        lv: &LvRef,
        size: Size,
        headroom: Size,
        of: Option<&SnapRef>,
        kernels: &mut Kernels,
    ) -> Result<(), StepError> {
        if self.named(&lv.pool, &lv.name).is_some() {
            return self.activate(lv);
        }
        let source = of.map(|of| self.snapshot(of).cloned()).transpose()?;
        let is_thin = source.as_ref().is_none_or(LogicalVolume::is_thin);
        let on = if is_thin {
            self.fit(&lv.pool, size, LAST_RANK, kernels).map(|()| Vec::new())
        } else {
            self.allocate_clean(&lv.pool, size.bytes(), None)
        }?;
        let backing = source.as_ref().map_or_else(|| None, |of| kernels.copy_backing(of.backing));
        let made = LogicalVolume::new(
            &lv.name,
            size,
            backing.unwrap_or_else(|| kernels.new_backing(size.plus(headroom))),
            self.now_ms,
        );
        let part = if is_thin { Part::Thin } else { Part::Linear };
        self.lvs(&lv.pool).push(LogicalVolume {
            tags: Some(lv.clone()),
            fresh: true,
            zeroed: true,
            headroom: source.map_or(headroom, |of| of.size.plus(of.headroom).minus(size)),
            was_empty: headroom > Size(0),
            on,
            part,
            ..made
        });
        self.follow_thin(&lv.pool);
        Ok(())
    }

    fn snapshot(&self, lv: &SnapRef) -> Result<&LogicalVolume, StepError> {
        let is_it =
            |found: &&LogicalVolume| matches!(&found.part, Part::Snapshot(round, _) if *round == lv.round);
        let found = self
            .named(&lv.pool, &lv.name)
            .filter(|found| is_it(found) && self.usable(found) && !found.invalid);
        found.ok_or_else(|| failed(StepClass::Gone, format!("there is no LV {}", lv.name)))
    }

    pub(super) fn take(&mut self, take: &Take, kernels: &mut Kernels) -> Result<(), StepError> {
        let pool = &take.lv.pool;
        self.must_be_whole(pool)?;
        let of = self.named(pool, &take.of.name).filter(|_| self.named(pool, &take.lv.name).is_none());
        let Some((size, headroom, backing)) =
            of.and_then(|of| Some((of.size, of.headroom, kernels.copy_backing(of.backing)?)))
        else {
            return refused(format!("LV {} is there already, or its origin is not", take.lv.name));
        };
        let on =
            self.allocate(pool, take.room.map_or(0, |room| room.bytes().next_multiple_of(4 << 20)), |_| {
                true
            })?;
        let part = Part::Snapshot(take.lv.round.clone(), take.room.map(|_| take.of.name.clone()));
        let made = LogicalVolume::new(&take.lv.name, size, backing, self.now_ms);
        self.lvs(pool).push(LogicalVolume { on, part, headroom, active: take.room.is_some(), ..made });
        self.follow_thin(pool);
        Ok(())
    }

    /// All that the thin pool has is written, and more is: DRBD lets go of the copies in it.
    pub(super) fn fill_thin(&mut self, pool: &PoolName, kernels: &mut Kernels) -> Option<()> {
        let thin = self.thin(pool)?;
        self.set_thin(pool, Thin { used: thin.data, full: true, ..thin });
        for lv in
            self.groups.get(pool)?.iter().filter(|lv| lv.part == Part::Thin && self.usable(lv) && !lv.stale)
        {
            kernels.fail_write(&[lv.backing]);
        }
        Some(())
    }

    /// More is overwritten than the group's thick snapshots have room for. Their origins go on. None: it has none.
    pub(super) fn fill_snapshots(&mut self, pool: &PoolName) -> Option<()> {
        let is_thick = |lv: &LogicalVolume| matches!(lv.part, Part::Snapshot(_, Some(_)));
        let lvs = self.groups.get_mut(pool).filter(|lvs| lvs.iter().any(is_thick))?;
        lvs.iter_mut().for_each(|lv| lv.invalid = is_thick(lv));
        Some(())
    }

    /// An LV that took so much is gone.
    pub(super) fn free_thin(&mut self, pool: &PoolName, written: Size) {
        if let Some(thin) = self.thin(pool).filter(|_| written > Size(0)) {
            self.set_thin(pool, Thin { used: thin.used.minus(written), full: false, ..thin });
        }
    }

    /// Half of what was written is not needed any more.
    pub(super) fn trim_thin(&mut self, pool: &PoolName) {
        if let Some(thin) = self.thin(pool) {
            self.set_thin(pool, Thin { used: Size(thin.used.bytes() / 2), full: false, ..thin });
        }
    }
}

impl World {
    /// The attached thin copies of a resource take more space, a synced one also that of its source. Those that find too little fail at the same instant.
    pub(super) fn occupy(&mut self, resource: &str, more: Size) {
        let mut failing = Vec::new();
        let is_copy = |lv: &LogicalVolume| {
            lv.name == lv_name(resource, 0)
                && self.kernels.replica(lv.backing).is_some_and(|it| it.attached.is_some())
        };
        let lvs = self.boxes.iter().flat_map(|it| it.storage.groups.values()).flatten();
        let written = lvs.filter(|lv| is_copy(lv)).map(|lv| lv.written).max().unwrap_or_default().plus(more);

        for storage in self.boxes.iter_mut().map(|machine| &mut machine.storage) {
            for pool in Vec::from_iter(storage.groups.keys().cloned()) {
                let Some((thin, lv)) =
                    storage.thin(&pool).zip(storage.lvs(&pool).iter_mut().find(|lv| is_copy(lv)))
                else {
                    continue;
                };
                let more = written.minus(lv.written);
                let taken = more.min(thin.data.minus(thin.used));
                lv.written = lv.written.plus(taken);
                failing.extend((taken < more).then_some(lv.backing));
                storage.set_thin(&pool, Thin { used: thin.used.plus(taken), full: taken < more, ..thin });
            }
        }
        self.kernels.fail_write(&failing);
        (0..self.boxes.len()).for_each(|at| self.after(60_000, Ev::Poll(at)));
    }

    /// As host.rs does.
    pub(super) fn snap_step(&mut self, at: BoxId, step: &SnapStep) -> Result<(), StepError> {
        match step {
            SnapStep::Prepare { held, .. } => self.check_held(at, held)?,
            SnapStep::Hold { round, held, limit_s } => return self.hold(at, round, held, *limit_s),
            SnapStep::LetGo { round, all_taken } => return self.let_go(at, round, *all_taken),
            SnapStep::Transfer(step) => return self.transfer_step(at, step),
            SnapStep::FitThin(..)
            | SnapStep::RemoveThin(_)
            | SnapStep::Take { .. }
            | SnapStep::Activate(_)
            | SnapStep::Remove(_) => {}
        }
        let (machine, kernels) = (&mut self.boxes[at], &mut self.kernels);
        let storage = &mut machine.storage;
        match step {
            SnapStep::FitThin(pool, rank) => storage.fit(pool, Size(0), *rank, kernels)?,
            SnapStep::RemoveThin(pool) if !storage.lvs(pool).iter().any(LogicalVolume::is_thin) => {
                storage.abandon(pool, THIN_LV);
            }
            SnapStep::Prepare { takes, .. } => {
                let mut thin = takes.iter().filter(|take| take.room.is_none());
                thin.try_for_each(|take| storage.fit(&take.lv.pool, take.size, LAST_RANK, kernels))?;
            }
            SnapStep::Take { round, takes, .. } => {
                // LVM goes on with its command when the hold ends under it.
                let taken = takes.iter().try_for_each(|take| storage.take(take, kernels));
                taken.inspect_err(|_| drop(machine.holds.on.remove(round)))?;
            }
            SnapStep::Activate(lv) => {
                storage.snapshot(lv)?;
                storage
                    .lvs(&lv.pool)
                    .iter_mut()
                    .filter(|there| there.name == lv.name)
                    .for_each(|there| there.active = true);
            }
            SnapStep::Remove(lv) => {
                storage.retire(&lv.pool, |there| there.name == lv.name, false, kernels);
                storage.trim_thin(&lv.pool);
            }
            SnapStep::RemoveThin(_)
            | SnapStep::Hold { .. }
            | SnapStep::LetGo { .. }
            | SnapStep::Transfer(_) => {}
        }
        Ok(())
    }
}
