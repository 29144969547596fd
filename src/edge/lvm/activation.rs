//! Giving LVs their device nodes.
//!
//! LVM's autoactivation would check a whole thin pool at each boot (lvm/thin_check.rs). It is therefore off for our
//! thin LVs and our own thin pools, and the daemon activates these.

use std::{path::Path, thread, time::Duration};

use holdfast_model::{
    step::{LvRef, SnapRef, StepError},
    storage::{lv, thin::THIN_LV},
    values::names::PoolName,
};
use parking_lot::{Mutex, MutexGuard};

use super::{
    Call, Lvm, find_in, lv_facts,
    report::{self, Kind},
    thin::{find_snapshot, is_snapshot, own_pool_in},
    thin_check::is_active,
};

/// For the `lvcreate` of a thin LV, which refuses `--setautoactivation` (2.03.16).
pub(super) const SKIP: &str = "-ky";
/// Activates an LV that still has [`SKIP`].
pub(super) const IGNORE_SKIP: &str = "-K";
/// For the first `lvchange` of a thin LV. It replaces [`SKIP`], which would also stop an operator's or an older
/// version's `lvchange -ay`.
pub(super) const NO_AUTOACTIVATION: [&str; 3] = ["--setautoactivation", "n", "-kn"];
/// LVM commits each LV's change separately, so other commands get a turn after so many.
const CHANGED_AT_ONCE: usize = 16;
const TRY_LOCK_EVERY: Duration = Duration::from_millis(50);

/// Our own thin pool and our LVs in it, as far as LVM would activate them at boot.
pub(super) fn autoactivated(vg: &report::Vg) -> impl Iterator<Item = &report::Lv> {
    let pool = own_pool_in(vg);
    let is_ours = |lv: &report::Lv| lv_facts(lv).is_some() || is_snapshot(lv);
    let inside = vg.lvs.iter().filter(move |lv| pool.is_some() && lv.pool == THIN_LV && is_ours(lv));
    inside.chain(pool).filter(|lv| lv.autoactivates)
}

fn is_idle(lv: &report::Lv) -> bool {
    !lv.active && !lv.partial
}

fn has_node(pool: &PoolName, name: &str) -> bool {
    Path::new(&lv::lv_path(pool, name)).exists()
}

impl Lvm {
    /// Gives the LV its device node. After a boot all of a group may lack theirs, so the same command activates our
    /// other copies of its kind. A thick LV never depends on a thin pool.
    ///
    /// # Errors
    /// The LV is not ours, LVM fails, or its thin pool is being checked (Busy).
    pub fn activate(&self, lv: &LvRef) -> Result<(), StepError> {
        let vg = lv::vg_name(&lv.pool);
        let lock = self.lock(&vg);
        let _turn = self.turn_unless_checked(&vg, &lock)?;
        if has_node(&lv.pool, &lv.name) {
            return Ok(());
        }

        let report = self.report()?;
        let kind = find_in(&report, lv)?.kind;
        let joins = |it: &report::Lv| it.kind == kind && is_idle(it) && lv_facts(it).is_some();
        let lvs = report.vgs.get(&vg).into_iter().flat_map(|group| &group.lvs);
        self.activate_with(&vg, kind, &lv.name, lvs.filter(|it| joins(it)))
    }

    /// Gives a snapshot its device node; a thin one together with the others in its pool.
    ///
    /// # Errors
    /// As [`Lvm::activate`].
    pub fn activate_snapshot(&self, lv: &SnapRef) -> Result<(), StepError> {
        if has_node(&lv.pool, &lv.name) {
            return Ok(());
        }
        self.on_group_by(Self::recent_report, &lv.pool, |vg| {
            let found = find_snapshot(vg, lv)?;
            if found.kind != Kind::Thin {
                return self.lvchange_ay(found.kind).lv(&vg.name, &found.origin).run_in_kernel();
            }
            self.activate_thin_snapshot(vg, found)
        })
    }

    pub(super) fn activate_thin_snapshot(&self, vg: &report::Vg, lv: &report::Lv) -> Result<(), StepError> {
        if lv.skips_activation && vg.missing_pvs == 0 {
            // One process for both. LVM changes the flags first, and accepts no IGNORE_SKIP here.
            let lvchange = self.lvm_on(Kind::Thin, "lvchange").args(NO_AUTOACTIVATION).arg("-ay");
            return lvchange.lv(&vg.name, &lv.name).run();
        }
        let joins = |it: &&report::Lv| {
            it.kind == Kind::Thin && is_idle(it) && is_snapshot(it) && !it.skips_activation
        };
        self.activate_with(&vg.name, Kind::Thin, &lv.name, vg.lvs.iter().filter(joins))
    }

    /// Activates our own thin pool. Its usage is unknown until then, and it may have no copy whose activation does it.
    pub(super) fn activate_thin_pool(&self, vg: &report::Vg) -> Result<(), StepError> {
        self.lvchange_ay(Kind::ThinPool).lv(&vg.name, THIN_LV).run_in_kernel()
    }

    /// Turns autoactivation off for some LVs that still have it, as those from before 0.4.0 do. True: more are left.
    pub(super) fn end_autoactivation(&self, vg: &report::Vg) -> Result<bool, StepError> {
        let all = Vec::from_iter(autoactivated(vg));
        let Some(batch) = all.chunks(CHANGED_AT_ONCE).next() else { return Ok(false) };
        let lvchange = self.lvm("lvchange").args(NO_AUTOACTIVATION);
        batch.iter().fold(lvchange, |cmd, lv| cmd.lv(&vg.name, &lv.name)).run()?;
        Ok(all.len() > batch.len())
    }

    pub(super) fn lvchange_ay(&self, kind: Kind) -> Call<'_> {
        self.lvm_on(kind, "lvchange").args(["-ay", IGNORE_SKIP])
    }

    /// Activates one LV, and `others` too unless their thin pool is inactive: if its check refuses the pool, LVM would
    /// repeat that for each of them.
    fn activate_with<'l>(
        &self,
        vg: &str,
        kind: Kind,
        name: &str,
        others: impl Iterator<Item = &'l report::Lv>,
    ) -> Result<(), StepError> {
        let may_join = kind == Kind::Thick || is_active(&self.site(vg));
        let others = others.filter(|it| may_join && it.name != name);
        others.fold(self.lvchange_ay(kind).lv(vg, name), |cmd, it| cmd.lv(vg, &it.name)).run_in_kernel()
    }

    /// Another program's pool is checked within our command. Workers must not queue up behind that, or none would be
    /// left for other pools.
    pub(super) fn turn_unless_checked<'l>(
        &self,
        vg: &str,
        lock: &'l Mutex<()>,
    ) -> Result<MutexGuard<'l, ()>, StepError> {
        let site = self.site(vg);
        if site.foreign_thin().is_none() || is_active(&site) {
            return Ok(lock.lock());
        }
        loop {
            if let Some(turn) = lock.try_lock() {
                return Ok(turn);
            }
            self.checks.refuse_during(&site)?;
            thread::sleep(TRY_LOCK_EVERY);
        }
    }
}
