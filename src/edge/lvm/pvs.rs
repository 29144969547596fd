//! The disks of a pool's volume group: claiming, adopting, emptying and releasing them.

use std::{collections::BTreeSet, path::Path, thread};

use holdfast_model::{
    step::{StepClass, StepError, errors::refused},
    storage::lv,
    values::names::{DiskIdent, PoolName},
};

use super::{
    Lvm, METADATA_AREA, TOGETHER, ambiguous, foreign, pool_of,
    report::Vg,
    wipe::{CLEAN, DIRTY},
};
use crate::{disks::residue::is_marked, tags::OURS};

fn shared(vg: &str) -> StepError {
    refused(format!(
        "{vg} lives in a shared volume group, whose devices holdfast does not manage: left unchanged"
    ))
}

impl Lvm {
    fn on_own_group<T>(
        &self,
        pool: &PoolName,
        act: impl FnOnce(&Vg) -> Result<T, StepError>,
    ) -> Result<T, StepError> {
        self.on_group(pool, |vg| if vg.shared.is_some() { Err(shared(&vg.name)) } else { act(vg) })
    }

    /// Makes `device` a PV of the pool's group, which is made if there is none. Without `-y`: LVM itself asks
    /// about signatures that it finds, and nobody says yes. `check` is asked last of all: the turn and the
    /// report may take minutes, in which another disk may have come by that name. Who has the turn takes the
    /// disks along that wait for theirs. `clean` wipes one that LVM made a PV of and then did not take.
    /// `released`: see [`Step::ClaimDisk`](holdfast_model::step::Step::ClaimDisk).
    pub fn claim(
        &self,
        pool: &PoolName,
        device: &str,
        ident: &DiskIdent,
        released: &BTreeSet<String>,
        check: impl Fn(&str, &DiskIdent) -> Result<(), StepError> + Sync,
        clean: impl Fn(&str, &DiskIdent) -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        let vg = lv::vg_name(pool);
        let claims = || self.claims.lock();
        claims().insert(device.to_owned(), (vg.clone(), ident.clone()));
        thread::sleep(TOGETHER);
        let lock = self.lock(&vg);
        let _turn = lock.lock();
        if claims().remove(device).is_none() {
            return Ok(());
        }
        // It makes PVs of all disks before it takes one in: without this none of them would be blank any
        // more.
        let take = |how: &[&str], disks: &[(&str, &DiskIdent)]| {
            let devices = disks.iter().map(|(device, _)| *device);
            self.lvm(how[0])
                .args(how[1..].iter().copied())
                .args(METADATA_AREA)
                .arg(&vg)
                .args(devices)
                .run()
                .inspect_err(|error| {
                    for (device, ident) in disks.iter().filter(|_| error.class != StepClass::Wedged) {
                        // Refused for one that is a PV in a group, or is none.
                        let cleaned =
                            self.lvm("pvremove").arg(device).run().and_then(|()| clean(device, ident));
                        log::debug!("{device} was not claimed; PV removed: {cleaned:?}");
                    }
                })
        };
        let extend = |disks: &[(&str, &DiskIdent)]| {
            let used = disks.iter().map(|(device, _)| *device).filter(|device| is_marked(Path::new(device)));
            self.extending(&vg, &Vec::from_iter(used), || take(&["vgextend"], disks))
        };
        let report = self.report()?;
        match report.vgs.get(&vg) {
            _ if report.ambiguous.contains(&vg) => Err(ambiguous(&vg)),
            None => {
                self.clear_away(&vg, released)?;
                check(device, ident)?;
                let mut how = vec!["vgcreate", "--addtag", OURS, "--addtag", CLEAN];
                if is_marked(Path::new(device)) {
                    how.extend(["--addtag", DIRTY]);
                }
                take(&how, &[(device, ident)])
            }
            Some(found) if pool_of(found).is_none() => Err(foreign(&vg)),
            Some(found) if found.shared.is_some() => Err(shared(&vg)),
            Some(found) if found.pvs.iter().any(|pv| pv.device == device) => Ok(()),
            Some(_) => {
                let mut others = claims().clone();
                others.retain(|_, (of, _)| *of == vg);
                let (mine, others) = thread::scope(|scope| {
                    let looks: Vec<_> = others
                        .iter()
                        .map(|(device, (_, ident))| {
                            (device, ident, scope.spawn(|| check(device, ident).is_ok()))
                        })
                        .collect();
                    let mine = check(device, ident);
                    let blank = looks.into_iter().filter_map(|(device, ident, look)| {
                        look.join().unwrap_or_default().then_some((device.as_str(), ident))
                    });
                    (mine, blank.collect::<Vec<_>>())
                });
                mine?;
                let all = [&[(device, ident)], &others[..]].concat();
                let extended = extend(&all);
                if others.is_empty() {
                    return extended;
                }
                // One that does not fit is in the others' way.
                let alone = extended.is_err();
                let mine = if alone { extend(&all[..1]) } else { Ok(()) };
                for other in others.into_iter().filter(|other| !alone || extend(&[*other]).is_ok()) {
                    claims().remove(other.0);
                }
                mine
            }
        }
    }

    /// Gives somebody's group the pool's name and our tag. `device` is one of its disks; `check` as in
    /// [`Lvm::claim`].
    pub fn adopt(
        &self,
        pool: &PoolName,
        group: &str,
        device: &str,
        check: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        let vg = lv::vg_name(pool);
        let lock = self.lock(&vg);
        let _turn = lock.lock();
        let report = self.report()?;
        if let Some(name) = [group, &vg].into_iter().find(|name| report.ambiguous.contains(*name)) {
            return Err(ambiguous(name));
        }
        if let Some(there) = report.vgs.get(&vg) {
            return pool_of(there).map(drop).ok_or_else(|| foreign(&vg));
        }
        let found = report.vgs.get(group).filter(|vg| vg.pvs.iter().any(|pv| pv.device == device));
        let found =
            found.ok_or_else(|| refused(format!("{device} is no longer in the volume group {group}")))?;
        if found.missing_pvs > 0 {
            return Err(refused(format!("the volume group {group} is missing disks: left unchanged")));
        }
        if let Some(lv) = found.lvs.iter().find(|lv| lv.open) {
            let text = format!(
                "LV {group}/{} is open, and renaming its volume group would change its path: close the LV \
                 first",
                lv.name
            );
            return Err(StepError { class: StepClass::Busy, text });
        }
        check()?;
        // In this order: a group with the pool's name and without the tag would be in the way.
        self.lvm("vgchange").args(["--addtag", OURS, "--deltag", CLEAN, group]).adopting(found).run()?;
        self.lvm("vgrename").args([group, &vg]).adopting(found).run()
    }

    /// Has the pool's group go on without the disks that are missing. LVM refuses while an LV lies on one,
    /// and is not forced.
    pub fn repair(&self, pool: &PoolName) -> Result<(), StepError> {
        self.on_own_group(pool, |vg| {
            if vg.missing_pvs == 0 {
                return Ok(());
            }
            self.lvm("vgreduce").args(["--removemissing", &vg.name]).run()
        })
    }

    /// Takes a [returned](holdfast_model::report::Vg::returned) disk back into the pool's group, with its LVs
    /// if the group still lists it. Otherwise `wipe` makes it blank, so that it is claimed like any other if this
    /// is cut short. `vgck --updatemetadata` would leave a PV without a group, which could be anybody's.
    pub fn take_back(
        &self,
        pool: &PoolName,
        device: &str,
        wipe: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        self.on_own_group(pool, |vg| {
            match vg.pvs.iter().find(|pv| pv.device == device) {
                Some(pv) if pv.is_marked_missing() => {
                    return self.lvm("vgextend").args(["--restoremissing", &vg.name, device]).run();
                }
                Some(_) => return Ok(()),
                None => {}
            }
            if !vg.returned.contains(device) {
                return Err(refused(format!(
                    "{device} is not a disk that was dropped from {}: left unchanged",
                    vg.name
                )));
            }
            wipe()?;
            self.extending(&vg.name, &[device], || {
                self.lvm("vgextend").args(METADATA_AREA).args([&vg.name, device]).run()
            })
        })
    }

    /// Has what lies on a disk moved to the group's other disks, while it is used. That goes on by itself;
    /// `check` as in [`Lvm::claim`].
    pub fn empty(
        &self,
        pool: &PoolName,
        device: &str,
        check: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        self.on_own_group(pool, |vg| {
            let is_moving = self.is_moving(&vg.name, device)?;
            let mut begun = self.moves.lock();
            // One that a daemon before this one began, or that a loss of power cut off, has nobody who ends
            // it.
            if is_moving && begun.contains(device) {
                return Ok(());
            }
            check()?;
            self.mark_dirty(vg, |pv| pv.device == device)?;
            begun.insert(device.to_owned());
            self.lvm("pvmove").args(["--background", device]).run()
        })
    }

    /// Whether a pvmove from this device is unfinished.
    pub(super) fn is_moving(&self, vg: &str, device: &str) -> Result<bool, StepError> {
        let moves = self.lvm("lvs").args(["-a", "--noheadings", "-o", "move_pv"]).group(vg).ask()?;
        Ok(moves.stdout.split_whitespace().any(|from| from == device))
    }

    /// Takes an empty disk out of the group, which goes with its last one; LVM refuses if anything lies on
    /// it. `check` as in [`Lvm::claim`]. False: it is in the group no more, and may be anybody's.
    pub fn release(
        &self,
        pool: &PoolName,
        device: &str,
        check: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<bool, StepError> {
        self.on_own_group(pool, |vg| {
            check()?;
            if vg.pvs.iter().any(|pv| pv.device == device && pv.used_bytes > 0) {
                return Err(refused(format!(
                    "{device} is not empty: it stays in the volume group {}",
                    vg.name
                )));
            }
            match &vg.pvs[..] {
                [only] if only.device == device => self.lvm("vgremove").arg(&vg.name).run()?,
                pvs if pvs.iter().any(|pv| pv.device == device) => {
                    self.lvm("vgreduce").args([&vg.name, device]).run()?;
                }
                _ => return Ok(false),
            }
            self.lvm("pvremove").arg(device).run().map(|()| true)
        })
    }
}
