//! A pool in another program's volume group or thin pool.
//!
//! An inactive marker LV says where the pool lives, and carries the tags that our own groups have. The pool's LVs are
//! added to LVM's report as a group `holdfast-POOL`, so the rest of this edge treats both cases alike.

use std::{collections::BTreeSet, fs, io};

use holdfast_model::{
    step::{StepError, errors::refused},
    storage::{backing::Backing, lv, thin::THIN_LV},
    values::names::PoolName,
};

use super::{
    Lvm, ambiguous,
    call::flush,
    candidates, pool_of,
    report::{Kind, Lv, MARKER, Vg, VgReport},
    site::Site,
};
use crate::{
    run::{NO_DEADLINE, Tool},
    tags::{OURS, Tags},
};

/// Adds a group for each marker.
pub(super) fn project(report: &mut VgReport) {
    let foreign = report.vgs.values().filter(|vg| pool_of(vg).is_none());
    let pools = Vec::from_iter(foreign.flat_map(|vg| vg.lvs.iter().filter_map(move |lv| pool_at(vg, lv))));
    for vg in pools {
        if report.vgs.remove(&vg.name).is_some() || report.ambiguous.contains(&vg.name) {
            report.ambiguous.insert(vg.name);
        } else {
            report.vgs.insert(vg.name.clone(), vg);
        }
    }
}

fn pool_at(vg: &Vg, marker: &Lv) -> Option<Vg> {
    let name = marker.marks()?;
    let thin_pool = vg.lvs.iter().find(|lv| lv.kind == Kind::ThinPool && lv.name == marker.pool);
    let prefix = lv::shared_name(name, "");
    let ours = |name: &str| match thin_pool {
        Some(pool) if pool.name == name => Some(THIN_LV.to_owned()),
        Some(_) | None => name.strip_prefix(&prefix).map(str::to_owned),
    };
    let translate = |lv: &Lv| {
        let (pool, origin) = (ours(&lv.pool), ours(&lv.origin));
        let (name, tags) = match ours(&lv.name) {
            Some(name) if Some(lv) == thin_pool => (name, Tags::from([OURS.to_owned()])),
            Some(name) => (name, lv.tags.clone()),
            // It takes space or prevents a removal. LVM refuses this name in any command.
            None if pool.is_some() || origin.is_some() => (format!("/{}", lv.name), Tags::new()),
            None => return None,
        };
        Some(Lv {
            name,
            tags,
            pool: pool.unwrap_or_default(),
            origin: origin.unwrap_or_default(),
            ..lv.clone()
        })
    };
    let pool = Vg {
        name: name.to_owned(),
        tags: marker.tags.clone(),
        shared: Some(candidates::one(vg, thin_pool)),
        lvs: vg.lvs.iter().filter(|lv| lv.name != marker.name).filter_map(translate).collect(),
        returned: BTreeSet::new(),
        ..vg.clone()
    };
    pool_of(&pool).map(|_| pool)
}

/// Does for a shared group what udev does for our own: `/dev/holdfast-POOL` has a link for each LV.
pub(super) fn link_all(vg: &Vg) -> io::Result<()> {
    let site = Site::of(vg);
    let ours = vg.lvs.iter().filter(|lv| !lv.tags.is_empty() && lv.kind != Kind::ThinPool);
    let names = BTreeSet::from_iter(ours.map(|lv| lv.name.as_str()));
    for link in fs::read_dir(site.folder()).into_iter().flatten().flatten() {
        // One that works is newer than the report.
        if !names.contains(&*link.file_name().to_string_lossy()) && !link.path().exists() {
            drop(fs::remove_file(link.path()));
        }
    }
    names.into_iter().try_for_each(|name| site.link(name))
}

impl Lvm {
    /// Creates the pool's marker in a backing, unless the pool exists.
    ///
    /// # Errors
    /// The backing is absent or unsuitable, or LVM fails.
    pub fn share(&self, pool: &PoolName, backing: &Backing) -> Result<(), StepError> {
        let (report, vg) = (self.report()?, lv::vg_name(pool));
        match report.vgs.get(&vg) {
            Some(there) if Site::of(there).backing.as_ref() == Some(backing) => return Ok(()),
            None if !report.ambiguous.contains(&vg) => {}
            Some(_) | None => return Err(ambiguous(&vg)),
        }
        if !candidates::all(&report).iter().any(|it| it.backing == *backing && it.unfit.is_none()) {
            return Err(refused(format!("{backing} is absent or unsuitable: left unchanged")));
        }
        let site = Site { vg, backing: Some(backing.clone()), ..Site::default() };
        let how = ["lvcreate", "-an", "-ky", "-Wn", "--addtag", OURS, "-n", &site.name(MARKER), site.group()];
        let cmd = self.programs.cmd(Tool::Lvm, NO_DEADLINE).args(how);
        let cmd = match site.foreign_thin() {
            Some(thin) => cmd.args(["-V", "4m", "--thinpool", thin]),
            None => cmd.args(["-Zn", "-l", "1"]),
        };
        self.settings.run(cmd, Some(&site))?;
        flush(report.vgs.get(site.group()).into_iter().flat_map(|vg| Site::of(vg).devices).collect());
        Ok(())
    }

    /// Removes the marker of an empty pool, if there is one.
    ///
    /// # Errors
    /// The pool still has an LV, or LVM fails.
    pub fn unshare(&self, pool: &PoolName) -> Result<(), StepError> {
        if self.report()?.vgs.get(&lv::vg_name(pool)).is_none_or(|vg| vg.shared.is_none()) {
            return Ok(());
        }
        self.on_group(pool, |vg| {
            let site = Site::of(vg);
            let is_ours =
                |lv: &&Lv| !lv.tags.is_empty() && (lv.name != THIN_LV || site.foreign_thin().is_none());
            if let Some(lv) = vg.lvs.iter().find(is_ours) {
                return Err(refused(format!(
                    "pool {pool} still has the LV {}/{}",
                    site.group(),
                    site.name(&lv.name)
                )));
            }
            self.lvm_on(Kind::Thin, "lvremove").arg("-y").lv(&vg.name, MARKER).run()?;
            // LVM would create no volume group of that name.
            drop(fs::remove_dir_all(site.folder()));
            Ok(())
        })
    }
}
