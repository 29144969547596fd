//! A thin snapshot of an LV that holdfast has suspended.
//!
//! `lvcreate -s` must not do this. It sends the pool's messages only while it suspends the origin itself, so it would
//! record a thin device that does not exist (`_lv_suspend` in activate.c, 2.03.16 and 2.03.31). So LVM takes the
//! snapshot before the hold, and during the hold device-mapper replaces that thin device under the same id. LVM's
//! metadata and transaction id stay valid, and `lvremove` accepts a device that is missing after a crash.
//! Messages: the kernel's thin-provisioning.rst.

use std::collections::BTreeMap;

use holdfast_model::{
    step::{SnapRef, StepError, Take, errors::refused},
    storage::lv,
};
use parking_lot::{Mutex, MutexGuard};

use super::{DEADLINE, Lvm, find_in, foreign, site::Site, thin::find_snapshot};
use crate::{
    outcome::step_error,
    run::{Tool, run},
};

/// A snapshot's LV that is to be taken again.
struct Placeholder {
    /// Device-mapper's name of its pool.
    pool: String,
    id: u32,
    origin_id: u32,
}

/// By LV name. They are looked up beforehand, so that the pause waits for no LVM command.
#[derive(Default)]
pub(super) struct Placeholders(Mutex<BTreeMap<String, Placeholder>>);

impl Placeholders {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Placeholder>> {
        self.0.lock()
    }

    pub(super) fn forget(&self, lv: &SnapRef) {
        self.lock().remove(&lv.name);
    }
}

impl Lvm {
    /// Creates the LVs of thin snapshots for [`Lvm::retake_snapshot`]. Refused for one that exists.
    pub fn prepare_retakes(&self, takes: &[&Take]) -> Result<(), StepError> {
        if takes.is_empty() {
            return Ok(());
        }
        takes.iter().try_for_each(|take| self.take_snapshot(take))?;

        let report = self.report()?;
        for take in takes {
            let name = lv::vg_name(&take.lv.pool);
            let vg = report.vgs.get(&name).ok_or_else(|| foreign(&name))?;
            let ids = find_snapshot(vg, &take.lv)?.thin_id.zip(find_in(&report, &take.of)?.thin_id);
            let (id, origin_id) =
                ids.ok_or_else(|| refused(format!("LV {name}/{} is not thin", take.of.name)))?;

            let pool = format!("{}-tpool", Site::of(vg).mapped_thin_pool());
            self.placeholders.lock().insert(take.lv.name.clone(), Placeholder { pool, id, origin_id });
        }
        Ok(())
    }

    /// Gives a prepared snapshot the data that its suspended origin has now. Refused if it was not prepared, or was
    /// activated meanwhile.
    pub fn retake_snapshot(&self, take: &Take) -> Result<(), StepError> {
        let prepared = self.placeholders.lock().remove(&take.lv.name);
        let Placeholder { pool, id, origin_id } =
            prepared.ok_or_else(|| refused(format!("the role of {} has changed meanwhile", take.of.name)))?;

        [format!("delete {id}"), format!("create_snap {id} {origin_id}")].iter().try_for_each(|message| {
            let cmd = self.programs.cmd(Tool::Dmsetup, DEADLINE).args(["message", &pool, "0", message]);
            run(&cmd).map(drop).map_err(|error| step_error(&error))
        })
    }
}
