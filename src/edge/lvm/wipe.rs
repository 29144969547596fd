//! Zeroing freed extents. All state is in LVM's tags, and is written before the extents are freed, so that a
//! crash at any point only repeats work. See docs/internals/wipe.md.

use std::{path::Path, time::Duration};

use holdfast_model::{
    step::{StepError, errors::refused},
    storage::{
        lv,
        wipe::{LV_PREFIX, Unwiped, WipeStep},
    },
    values::{names::PoolName, size::Size},
};

use super::{
    Lvm, foreign,
    report::{Lv, MARKER, Pv, Vg},
    size_arg,
};
use crate::{disks::zero, outcome::system_error, tags::Tags};

/// On an LV that only holds freed extents.
const WIPE: &str = "holdfast.wipe";
/// On a group whose free extents are zero, except on dirty PVs.
pub(super) const CLEAN: &str = "holdfast.clean";
/// On a group: with `=UUID` that PV is dirty, and without it all are. A PV's own tags cannot be set before it
/// joins the group, or while it is missing.
pub(super) const DIRTY: &str = "holdfast.dirty";

fn dirty_tag(pv: &Pv) -> String {
    format!("{DIRTY}={}", pv.uuid)
}

fn is_dirty(vg: &Vg, pv: &Pv) -> bool {
    vg.tags.contains(DIRTY) || vg.tags.contains(&dirty_tag(pv))
}

fn devices(vg: &Vg, dirty: bool) -> impl Iterator<Item = String> {
    vg.pvs.iter().filter(move |pv| !pv.missing && is_dirty(vg, pv) == dirty).map(|pv| pv.device.clone())
}

/// The devices on which a thick copy may be allocated. None: all.
pub(super) fn clean_devices(vg: &Vg) -> Option<Vec<String>> {
    devices(vg, true).next().map(|_| devices(vg, false).collect())
}

pub(super) fn facts(vg: &Vg) -> Unwiped {
    let parts = |lv: &Lv| lv.bytes_on.iter().map(|(device, bytes)| (device.clone(), Size(*bytes))).collect();
    Unwiped {
        lvs: retired(vg).map(|lv| (lv.name.clone(), parts(lv))).collect(),
        dirty: devices(vg, true).collect(),
        unknown: !vg.tags.contains(CLEAN),
    }
}

fn retired(vg: &Vg) -> impl Iterator<Item = &Lv> {
    vg.lvs.iter().filter(|lv| lv.tags.contains(WIPE))
}

/// Never reused, so that a late step cannot free another LV's extents.
fn new_name() -> Result<String, StepError> {
    let number = getrandom::u64().map_err(|error| refused(format!("no random numbers: {error}")))?;
    Ok(format!("{LV_PREFIX}{number:016x}"))
}

impl Lvm {
    /// See [`WipeStep`].
    ///
    /// # Errors
    /// The group is not ours, or LVM or the disk fails.
    pub fn wipe(&self, pool: &PoolName, step: &WipeStep) -> Result<(), StepError> {
        match step {
            WipeStep::MarkAll => self.on_group(pool, |vg| self.set_marks(vg, true, |_| true)),
            WipeStep::Forget => self.on_group(pool, |vg| self.set_marks(vg, false, |_| false)),
            WipeStep::Collect(device) => self.collect(pool, device),
            WipeStep::Zero { lv, is_urgent, .. } => self.zero(pool, lv, *is_urgent),
            WipeStep::Abandon(name) => self.on_group(pool, |vg| {
                retired(vg).find(|lv| lv.name == *name).map_or(Ok(()), |lv| self.abandon(vg, lv))
            }),
        }
    }

    /// The PV arguments that keep a thick copy off dirty devices, and on `wanted` if that is given.
    pub(super) fn allocatable(&self, vg: &str, wanted: Option<&str>) -> Result<Vec<String>, StepError> {
        let ours = self.ours.lock();
        let Some(mut clean) = ours.get(vg).ok_or_else(|| foreign(vg))?.clean.clone() else {
            return Ok(Vec::from_iter(wanted.map(str::to_owned)));
        };
        clean.retain(|device| wanted.is_none_or(|wanted| wanted == device));
        if clean.is_empty() {
            Err(refused(format!("the free space of {vg} is not wiped yet")))
        } else {
            Ok(clean)
        }
    }

    /// Hands a thick LV or snapshot over for wiping. The caller holds the group's lock.
    pub(super) fn retire(&self, vg: &Vg, lv: &Lv) -> Result<(), StepError> {
        if vg.missing_pvs > 0 {
            return self.abandon(vg, lv);
        }
        let on_lv = |command| self.lvm(command).lv(&vg.name, &lv.name);
        if !lv.tags.contains(WIPE) {
            let old = lv.tags.iter().flat_map(|tag| ["--deltag", tag]);
            on_lv("lvchange").args(old).args(["--addtag", WIPE]).run()?;
        }
        if !lv.origin.is_empty() {
            on_lv("lvconvert").args(["-y", "--splitsnapshot"]).run()?;
        }
        if lv.read_only {
            on_lv("lvchange").arg("-prw").run()?;
        }
        on_lv("lvrename").lv(&vg.name, &new_name()?).run()
    }

    fn abandon(&self, vg: &Vg, lv: &Lv) -> Result<(), StepError> {
        self.mark_dirty(vg, |pv| if pv.missing { lv.partial } else { lv.devices.contains(&pv.device) })?;

        // LVM reloads an active origin without its snapshot, and refuses that for a partial one.
        let is_stuck_origin = |it: &&Lv| it.name == lv.origin && it.partial && it.active && !it.open;
        if let Some(origin) = vg.lvs.iter().find(is_stuck_origin) {
            self.lvm("lvchange").arg("-an").lv(&vg.name, &origin.name).run()?;
        }
        self.remove_lv(&vg.name, lv)
    }

    /// To be called before extents with data are freed on these PVs, with the group's lock.
    pub(super) fn mark_dirty(&self, vg: &Vg, which: impl Fn(&Pv) -> bool) -> Result<(), StepError> {
        // Wiping a dirty PV reserves all its free extents. In a shared group, the operator has to ask for that.
        if vg.shared.is_some() {
            return self.set_marks(vg, false, |pv| is_dirty(vg, pv));
        }
        self.set_marks(vg, vg.tags.contains(CLEAN), |pv| is_dirty(vg, pv) || which(pv))
    }

    /// Runs `vgextend` for disks of which the `used` ones have old data. The caller holds the group's lock.
    pub(super) fn extending(
        &self,
        vg: &str,
        used: &[&str],
        vgextend: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        if used.is_empty() {
            return vgextend();
        }
        let look = || self.report()?.vgs.get(vg).cloned().ok_or_else(|| foreign(vg));
        let before = look()?;
        // The new PVs have no UUID yet.
        self.lvm("vgchange").args(["--addtag", DIRTY, vg]).run()?;
        self.report()?;
        let result = vgextend();
        let dirty = |pv: &Pv| is_dirty(&before, pv) || used.contains(&pv.device.as_str());
        result.and(self.set_marks(&look()?, before.tags.contains(CLEAN), dirty))
    }

    fn set_marks(&self, vg: &Vg, clean: bool, dirty: impl Fn(&Pv) -> bool) -> Result<(), StepError> {
        let old: Tags =
            vg.tags.iter().filter(|tag| *tag == CLEAN || tag.starts_with(DIRTY)).cloned().collect();
        let new: Tags = vg
            .pvs
            .iter()
            .filter(|pv| dirty(pv))
            .map(dirty_tag)
            .chain(clean.then(|| CLEAN.to_owned()))
            .collect();
        if old == new {
            return Ok(());
        }
        let remove = old.difference(&new).flat_map(|tag| ["--deltag", tag]);
        let add = new.difference(&old).flat_map(|tag| ["--addtag", tag]);
        let cmd = match vg.shared {
            Some(_) => self.lvm("lvchange").lv(&vg.name, MARKER),
            None => self.lvm("vgchange").arg(&vg.name),
        };
        cmd.args(remove).args(add).run()?;
        // `allocatable` answers from the last report.
        self.report().map(drop)
    }

    fn collect(&self, pool: &PoolName, device: &str) -> Result<(), StepError> {
        // A pvmove frees more extents when it ends, even if the disk is to stay after all.
        if self.is_moving(&lv::vg_name(pool), device)? {
            return Ok(());
        }
        self.on_group(pool, |vg| {
            let Some(found) = vg.pvs.iter().find(|pv| pv.device == device && is_dirty(vg, pv)) else {
                return Ok(());
            };
            if found.free_bytes > 0 {
                let (name, size) = (new_name()?, size_arg(Size(found.free_bytes)));
                let how = ["-y", "-Wn", "-Zn", "--addtag", WIPE, "-L", &size, "-n"];
                self.lvm("lvcreate").args(how).name(&vg.name, &name).group(&vg.name).arg(device).run()?;
            }
            self.set_marks(vg, vg.tags.contains(CLEAN), |pv| pv != found && is_dirty(vg, pv))
        })
    }

    fn zero(&self, pool: &PoolName, name: &str, is_urgent: bool) -> Result<(), StepError> {
        let on_lv = |command| self.lvm(command).lv(&lv::vg_name(pool), name);
        let extent_bytes = self.on_group(pool, |vg| {
            // A crash or a pvmove interrupted `retire`, and a new copy may need the name.
            for lv in retired(vg).filter(|lv| !lv.name.starts_with(LV_PREFIX)) {
                let result = self.retire(vg, lv);
                // Another LV's error is reported by its own step.
                if lv.name == name {
                    return result.map(|()| None);
                }
            }
            let found = retired(vg).find(|lv| lv.name == name);
            if found.is_some_and(|lv| !lv.active) {
                on_lv("lvchange").arg("-ay").run_in_kernel()?;
            }
            Ok(found.map(|_| vg.extent_bytes))
        })?;
        let Some(extent_bytes) = extent_bytes else { return Ok(()) };
        let (device, time) = (lv::lv_path(pool, name), Duration::from_millis(WipeStep::ZERO_FOR_MS));
        let zero = || {
            zero::from_end(Path::new(&device), extent_bytes, time, is_urgent)
                .map_err(|error| system_error(&device, &error))
        };
        // If its disk was unplugged, the kernel still maps the old device.
        let left =
            zero().or_else(|_| on_lv("lvchange").arg("--refresh").run_in_kernel().and_then(|()| zero()))?;
        self.on_group(pool, |vg| match retired(vg).find(|lv| lv.name == name) {
            Some(lv) if left == 0 => self.remove_lv(&vg.name, lv),
            Some(lv) if left < lv.size_bytes => {
                on_lv("lvreduce").args(["-f", "-L", &size_arg(Size(left))]).run()
            }
            Some(_) | None => Ok(()),
        })
    }
}
