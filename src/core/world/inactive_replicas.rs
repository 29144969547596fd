//! PURE: copies whose disks are there, and which DRBD does not have up: neither lost nor old.
//!
//! Why: going on without a copy, by `holdfast takeover` or `only BOX`, is right only where that copy is gone.
//! One that a boot left inactive may be the newest, and comes up with one command. One that only other boxes
//! reach may be in use.

use holdfast_model::{drbd::DiskState, intent::Assignment, report::Known, values::names::BoxName};

use super::{World, replica::Replica};

impl Replica<'_> {
    /// Whether the copy lies in a thin pool that is being checked.
    pub fn awaits_check(&self) -> bool {
        !self.a.is_meta() && self.lv().is_some_and(|(_, vg)| vg.is_being_checked())
    }

    /// Why the copy is not up or not seen, with what mends that. None: it is up, or its box or disk is away.
    pub fn why_inactive(&self) -> Option<String> {
        let (on, disk) = (self.on, self.disk());
        let Some(report) = self.report() else {
            let hears =
                |by: &&BoxName| self.world.current(by).is_some_and(|report| report.hears.contains(on));
            let by = self.world.alive.iter().find(hears)?;
            return Some(format!(
                "{on} is running, and {by} can reach it, but its status reports do not arrive: repair the \
                 network"
            ));
        };
        if disk.is_some_and(|disk| !matches!(disk, DiskState::Diskless | DiskState::Failed)) {
            return None;
        }
        if self.awaited_newer_copy().is_some() {
            return None;
        }
        if let Known::Unknown(_) = report.vgs {
            return Some(format!("the state of {on} cannot be read: see health"));
        }
        let (lv, vg) = self.lv().filter(|(lv, _)| !lv.fresh && self.has_disk())?;
        if report.drbd_version.is_none() {
            return Some(format!("the DRBD module is not loaded on {on}: run `modprobe drbd` there"));
        }
        if !lv.active && vg.thin.is_some() && !self.a.is_meta() {
            let next = if self.awaits_check() {
                "wait until its thin pool has been checked"
            } else {
                "holdfast activates it, or health says why that fails"
            };
            return Some(format!("its LV on {on} is not active: {next}"));
        }
        if !lv.active {
            let path = vg.lvm_name(&self.world.intent.vg_name(self.leg.pool.as_ref()?), &lv.name);
            return Some(format!("its LV on {on} is not active: `lvchange -ay {path}` there"));
        }
        // One that the kernel let go of lies on a disk that gives errors: it is as good as lost.
        disk.is_none().then(|| format!("{on} has the copy on disk but has not brought it up yet: see health"))
    }
}

/// The boxes with such a copy, but for `but`, each with why.
pub fn inactive<'a>(
    world: &World<'a>,
    a: &'a Assignment,
    but: Option<&BoxName>,
) -> Vec<(&'a BoxName, String)> {
    let others = Replica::copies(world, a).filter(|copy| Some(copy.on) != but);
    others.filter_map(|copy| Some((copy.on, copy.why_inactive()?))).collect()
}
