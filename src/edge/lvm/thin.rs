//! A group's thin pool, the LVs in it, and snapshots in pools of both kinds.
//!
//! Formats and flags: lvmthin(7), LVM 2.03.16. What must not go in: how large a thin pool is to be
//! (model/storage/thin.rs).

use std::{
    collections::BTreeMap,
    fs::{File, OpenOptions},
    io::{self, Read},
    path::Path,
};

use holdfast_model::{
    report::{SnapLv, Vg},
    step::{LvRef, SnapRef, StepClass, StepError, Take, errors::refused},
    storage::{
        extent::Extent,
        lv,
        thin::{CHUNK_BYTES, LAST_RANK, THIN_LV, Thin},
    },
    values::{names::PoolName, size::Size},
};

use super::{
    Call, Lvm,
    activation::{IGNORE_SKIP, NO_AUTOACTIVATION, SKIP, autoactivated},
    find_in, foreign,
    growth::{counted, size_tag},
    lv_facts,
    report::{self, Kind},
    site::Site,
    size_arg, thin_tools, vg_facts,
};
use crate::{
    outcome::system_error,
    tags::{self, OURS, ROUND},
};

/// On a copy's LV: the snapshot's that it is made of.
pub(super) const FROM: &str = "holdfast.from=";
/// A thin pool is created with this much data at most, and then extended. `lvcreate` writes zeroes over all metadata
/// and its spare, 2 GiB for each TiB; `lvextend` writes none.
const FIRST_DATA: Size = Size(8 << 30);

fn pool_in(vg: &report::Vg) -> Option<&report::Lv> {
    vg.lvs.iter().find(|lv| lv.name == THIN_LV && lv.kind == Kind::ThinPool && lv.tags.contains(OURS))
}

/// The same, unless it belongs to another program.
pub(super) fn own_pool_in(vg: &report::Vg) -> Option<&report::Lv> {
    pool_in(vg).filter(|_| Site::of(vg).foreign_thin().is_none())
}

pub(super) fn is_snapshot(lv: &report::Lv) -> bool {
    tags::value(&lv.tags, ROUND).is_some()
}

pub(super) fn part(bytes: u64, hundredths: u16) -> Size {
    Size(u64::try_from(u128::from(bytes) * u128::from(hundredths) / 10_000).unwrap_or(bytes))
}

/// The group's thin pool, if it has ours.
pub(super) fn pool_facts(vg: &report::Vg) -> Option<Thin> {
    let pool = pool_in(vg)?;
    let is_others = |lv: &report::Lv| {
        lv.pool == THIN_LV && lv_facts(lv).is_none() && !is_snapshot(lv) && !lv.tags.contains(tags::INCOMING)
    };
    let others = vg.lvs.iter().filter(|lv| vg.shared.is_some() && is_others(lv) && !lv.read_only);
    Some(Thin {
        data: Size(pool.size_bytes),
        used: part(pool.size_bytes, pool.data_hundredths),
        meta: Size(pool.meta_bytes),
        meta_used: part(pool.meta_bytes, pool.meta_hundredths),
        full: pool.health == "out_of_data" || pool.health == "metadata_read_only" && !needs_check(pool),
        freeing: Size(0),
        inactive: !pool.active,
        failed: has_failed_pool(vg),
        autoactivates: autoactivated(vg).next().is_some(),
        checking: false,
        has_others: vg.lvs.iter().any(is_others),
        others: others.map(|lv| Size(lv.size_bytes)).fold(Size(0), Size::plus),
    })
}

/// Its metadata could not be written, and not for lack of room.
fn needs_check(pool: &report::Lv) -> bool {
    pool.health == "failed" || pool.health == "metadata_read_only" && pool.meta_hundredths < 9_000
}

/// Our own thin pool fails all I/O, although it has all its disks.
fn has_failed_pool(vg: &report::Vg) -> bool {
    own_pool_in(vg).is_some_and(|pool| pool.health == "failed" && !pool.partial)
}

/// Its snapshots. What a thin one costs is not in LVM's report.
pub(super) fn snapshot_facts(vg: &report::Vg) -> BTreeMap<String, SnapLv> {
    let facts = |lv: &report::Lv| {
        let is_thick = lv.kind != Kind::Thin;
        let size = if is_thick { Size(lv.origin_bytes) } else { counted(lv) };
        SnapLv { size, cost: is_thick.then_some(Size(lv.size_bytes)), active: lv.active, invalid: lv.invalid }
    };
    vg.lvs.iter().filter(|lv| is_snapshot(lv)).map(|lv| (lv.name.clone(), facts(lv))).collect()
}

/// The snapshot of that name, if its tag is this. Gone: there is none.
pub(super) fn find_snapshot<'v>(vg: &'v report::Vg, lv: &SnapRef) -> Result<&'v report::Lv, StepError> {
    let (name, tag) = (format!("{}/{}", vg.name, lv.name), format!("{ROUND}{}", lv.round));
    match vg.lvs.iter().find(|found| found.name == lv.name) {
        Some(found) if found.tags.contains(&tag) => Ok(found),
        Some(_) => Err(refused(format!(
            "LV {name} has no tag {tag}, so it is not the expected snapshot: left unchanged"
        ))),
        None => Err(StepError { class: StepClass::Gone, text: format!("there is no LV {name}") }),
    }
}

impl Lvm {
    /// Creates the group's thin pool, or activates it, also after a failure, and grows it to what is promised in it.
    /// Afterwards LVM no longer activates it at boot.
    pub fn fit_thin(&self, pool: &PoolName, rank: u8) -> Result<(), StepError> {
        let one_turn = |vg: &report::Vg| {
            if has_failed_pool(vg) {
                return self.deactivate_all(vg).and_then(|()| self.activate_thin_pool(vg)).and(Ok(false));
            }
            let has_more = self.end_autoactivation(vg)?;
            // Its size depends on its usage, which the next report has.
            if own_pool_in(vg).is_some_and(|pool| !pool.active) {
                self.activate_thin_pool(vg)?;
            } else {
                self.fit_as(vg, Size(0), rank)?;
            }
            Ok(has_more)
        };
        while self.on_group(pool, one_turn)? {}
        Ok(())
    }

    /// Makes the thin pool, or has it grow, for `more` bytes of LVs than there are. In the group's turn.
    pub(super) fn fit(&self, vg: &report::Vg, more: Size) -> Result<(), StepError> {
        self.fit_as(vg, more, LAST_RANK)
    }

    fn fit_as(&self, vg: &report::Vg, more: Size, rank: u8) -> Result<(), StepError> {
        let facts = Vg { rank, ..vg_facts(vg) };
        if !facts.manages_thin() {
            return Ok(());
        }
        let wanted = facts.thin_wanted(more);
        let now = match facts.thin {
            Some(now) => now,
            None => self.create_pool(
                vg,
                Thin::default().fitted(
                    facts.size_for_thin(),
                    facts.free_for_thin(),
                    rank,
                    facts.extent,
                    wanted.data.min(FIRST_DATA),
                ),
            )?,
        };
        for (option, wanted, now) in
            [("--poolmetadatasize", wanted.meta, now.meta), ("-L", wanted.data, now.data)]
        {
            if wanted > now {
                self.lvm_on(Kind::ThinPool, "lvextend")
                    .args([option, &size_arg(wanted)])
                    .lv(&vg.name, THIN_LV)
                    .run()?;
            }
        }
        if pool_in(vg).is_some_and(|pool| pool.errors_when_full) {
            return Ok(());
        }
        // Else writes wait for a minute when it is full, and with them the writer on another box.
        self.lvm("lvchange")
            .args(["--errorwhenfull", "y"])
            .args(NO_AUTOACTIVATION)
            .lv(&vg.name, THIN_LV)
            .run()
    }

    /// Creates the thin pool with these sizes, and returns them.
    fn create_pool(&self, vg: &report::Vg, thin: Thin) -> Result<Thin, StepError> {
        if vg.shared.is_none() {
            self.unmap_predecessor(vg)?;
        }

        // An interrupted lvcreate leaves the empty metadata as a plain LV with the pool's name and tag.
        let is_unfinished =
            |lv: &&report::Lv| lv.name == THIN_LV && lv.kind == Kind::Thick && lv.tags.contains(OURS);
        if let Some(unfinished) = vg.lvs.iter().find(is_unfinished) {
            self.remove_lv(&vg.name, unfinished)?;
        }
        // With zeroing: else what a removed volume had would show in a new one, and differ between copies.
        let how = ["-y", "--type", "thin-pool", "-Zy", "--discards", "passdown", "--addtag", OURS];
        let [data, meta, chunk] = [thin.data, thin.meta, Size(CHUNK_BYTES)].map(size_arg);
        let sizes = ["-L", &data, "--poolmetadatasize", &meta, "-c", &chunk];
        self.lvm("lvcreate")
            .args(how)
            .args(sizes)
            .arg("-n")
            .name(&vg.name, THIN_LV)
            .group(&vg.name)
            .run()
            .map(|()| thin)
    }

    /// Removes the group's thin pool if nothing lies in it.
    pub fn remove_thin(&self, pool: &PoolName) -> Result<(), StepError> {
        self.on_group(pool, |vg| {
            if own_pool_in(vg).is_none() || vg.lvs.iter().any(|lv| lv.pool == THIN_LV) {
                return Ok(());
            }
            // The pool may become thick.
            self.mark_dirty(vg, |pv| pv.used_bytes > 0)?;
            self.lvm("lvremove").arg("-y").lv(&vg.name, THIN_LV).run()
        })
    }

    /// Makes a copy's LV in the thin pool, or of a snapshot; or finds it made. One of a thick snapshot is
    /// filled when it gets its metadata.
    pub fn create_thin(
        &self,
        lv: &LvRef,
        volume: &str,
        size: Size,
        headroom: Size,
        of: Option<&SnapRef>,
    ) -> Result<(), StepError> {
        let batch = self.fresh.batch(&lv.pool);
        let _queued = batch.read();
        self.on_group_by(Self::recent_report, &lv.pool, |vg| {
            if vg.lvs.iter().any(|there| there.name == lv.name) {
                return self.reuse(lv);
            }
            if let Some((shared, why)) = vg.shared.as_ref().and_then(|it| Some((it, it.unfit.as_ref()?))) {
                return Err(refused(format!("{} cannot be used: {why}", shared.backing)));
            }
            let source = of.map(|of| find_snapshot(vg, of)).transpose()?;
            let cmd = self.lvm_on(source.map_or(Kind::Thin, |of| of.kind), "lvcreate").arg("-y");
            let mut cmd = match source {
                None => cmd
                    .args(["-Wn", "-V", &size_arg(size.plus(headroom))])
                    .in_thin_pool(&vg.name)
                    .group(&vg.name),
                Some(of) if of.kind == Kind::Thin => cmd.args(["-s", "-ay", "-prw"]).lv(&vg.name, &of.name),
                Some(of) => cmd
                    .args(["-Wn", "-Zn", "-L", &size_arg(Size(of.origin_bytes))])
                    .group(&vg.name)
                    .args(self.allocatable(&vg.name, None)?.iter().map(String::as_str)),
            };
            let is_thin = source.is_none_or(|of| of.kind == Kind::Thin);
            if is_thin {
                self.fit(vg, size)?;
                cmd = cmd.args([SKIP, IGNORE_SKIP]);
            }
            let counted = match source {
                Some(of) => Some(counted(of)).filter(|size| size.bytes() < of.size_bytes),
                None => (headroom > Size(0)).then_some(size),
            };
            let from = of.map(|of| format!("{FROM}{}", of.name));
            for tag in tags::of_new(lv, volume).into_iter().chain(from).chain(counted.map(size_tag)) {
                cmd = cmd.args(["--addtag", &tag]);
            }
            self.run_create(cmd, lv, is_thin.then_some(Kind::Thin))
        })
    }

    /// Whether a fresh LV has what all first copies have without being zeroed. One that is to have what a
    /// thick snapshot has gets that now, however long it takes.
    pub(super) fn fill(&self, lv: &LvRef, found: &report::Lv) -> Result<bool, StepError> {
        let from = tags::value(&found.tags, FROM);
        let Some(from) = from.filter(|_| found.kind != Kind::Thin) else {
            return Ok(found.kind == Kind::Thin);
        };
        let (source, target) = (lv::lv_path(&lv.pool, from), lv::lv_path(&lv.pool, &lv.name));
        let copy = || {
            let mut to = OpenOptions::new().write(true).open(&target)?;
            io::copy(
                &mut io::BufReader::with_capacity(1 << 20, File::open(&source)?).take(found.size_bytes),
                &mut to,
            )?;
            to.sync_all()
        };
        copy().map_err(|error| system_error(&format!("copying {source}"), &error))?;
        // What was read last may have come from the page cache.
        let is_whole = |vg: &report::Vg| Ok(vg.lvs.iter().any(|lv| lv.name == from && !lv.invalid));
        self.on_group(&lv.pool, is_whole)?
            .then_some(true)
            .ok_or_else(|| refused(format!("{source} ran out of space while it was copied")))
    }

    /// A thin pool that lost its disk takes no writes before it is activated anew, which checks its metadata.
    /// LVM refuses that while an LV in it is open. False: it is not such a one.
    pub(super) fn revive(&self, lv: &LvRef) -> Result<bool, StepError> {
        self.on_group(&lv.pool, |vg| {
            if !own_pool_in(vg).is_some_and(needs_check) {
                return Ok(false);
            }
            self.deactivate_all(vg)?;
            self.lvchange_active(vg, "-ay").arg(IGNORE_SKIP).copy(lv).run_in_kernel().and(Ok(true))
        })
    }

    /// Deactivates the thin pool, and all LVs in it.
    fn deactivate_all(&self, vg: &report::Vg) -> Result<(), StepError> {
        self.lvchange_active(vg, "-an").lv(&vg.name, THIN_LV).run_in_kernel()
    }

    fn lvchange_active(&self, vg: &report::Vg, how: &str) -> Call<'_> {
        let active = vg.lvs.iter().filter(|lv| lv.pool == THIN_LV && lv.active);
        active.fold(self.lvm_on(Kind::Thin, "lvchange").arg(how), |cmd, lv| cmd.lv(&vg.name, &lv.name))
    }

    /// Makes room for these snapshots, and sees that each is of a copy of ours.
    pub fn prepare_snapshots(&self, takes: &[&Take]) -> Result<(), StepError> {
        if takes.is_empty() {
            return Ok(());
        }
        let (report, mut more) = (self.recent_report()?, BTreeMap::new());
        for take in takes {
            let vg = lv::vg_name(&take.lv.pool);
            // Work in progress, such as the removal of the previous snapshot, would otherwise prolong the pause.
            drop(self.lock(&vg).lock());
            let group = report.vgs.get(&vg);
            // Another program's thin pool is never extended, so it needs no second report.
            let is_foreign = group.is_some_and(|vg| Site::of(vg).foreign_thin().is_some());
            if find_in(&report, &take.of)?.kind == Kind::Thin && !is_foreign {
                *more.entry(&take.lv.pool).or_default() += take.size.bytes();
            }
        }
        more.into_iter().try_for_each(|(pool, bytes)| {
            self.on_group_by(Self::recent_report, pool, |vg| self.fit(vg, Size(bytes)))
        })
    }

    /// Takes one. I/O is held meanwhile, so this is one command, and a thin one is activated later.
    pub fn take_snapshot(&self, take: &Take) -> Result<(), StepError> {
        let vg = lv::vg_name(&take.lv.pool);
        let lock = self.lock(&vg);
        let _turn = lock.lock();
        if !self.is_ours(&vg)? {
            return Err(foreign(&vg));
        }
        let [round, called] = tags::of_snapshot(&take.lv, &take.called);
        let cmd = self.lvm("lvcreate").args(["-s", "-pr", "--addtag", &round, "--addtag", &called]);
        let cmd = match take.room {
            // With chunks of 4 KiB, LVM's default, writes to the copy take five times as long.
            Some(room) => cmd.args(["-L", &size_arg(room), "-c", &size_arg(Size(CHUNK_BYTES))]),
            None => cmd.args([SKIP, "-an", "--addtag", &size_tag(take.size)]),
        };
        cmd.arg("-n").name(&vg, &take.lv.name).copy(&take.of).run()
    }

    /// Removes a snapshot that is not open. One that is not there is removed already.
    pub fn remove_snapshot(&self, lv: &SnapRef) -> Result<(), StepError> {
        self.placeholders.forget(lv);
        self.on_group(&lv.pool, |vg| match find_snapshot(vg, lv) {
            Err(error) if error.class == StepClass::Gone => Ok(()),
            Ok(found) if found.open => {
                let text = format!("{} is open: unmount it", lv::lv_path(&lv.pool, &lv.name));
                Err(StepError { class: StepClass::Busy, text })
            }
            Ok(found) if found.kind == Kind::Thick => self.retire(vg, found),
            found => self.remove_lv(&vg.name, found?),
        })
    }

    /// The bytes in which the snapshot with this device may differ from another, or from zeroes. The error says
    /// why its pool cannot tell.
    pub fn changed(&self, device: &Path, since: Option<&Path>) -> Result<Vec<Extent>, String> {
        let report = self.report().map_err(|error| error.text)?;
        let find = |device: &Path| {
            let vg = report.vgs.get(device.parent()?.file_name()?.to_str()?)?;
            Some((&vg.name, vg.lvs.iter().find(|lv| device.ends_with(&lv.name))?.thin_id?))
        };
        let Some((vg, id)) = find(device) else { return Ok(Extent::everything()) };
        let since = since.map(|old| {
            find(old)
                .filter(|(other, _)| *other == vg)
                .ok_or("the two snapshots are not in the same thin pool")
        });
        thin_tools::changed(&self.programs, &self.site(vg), since.transpose()?.map(|(_, id)| id), id)
    }

    /// LVM tells a thin pool of each LV that goes. Where that lies on a missing disk it has to be forced to go
    /// on without.
    pub(super) fn remove_lv(&self, vg: &str, lv: &report::Lv) -> Result<(), StepError> {
        let force = (lv.kind == Kind::Thin && lv.partial).then_some("-ff");
        self.lvm_on(lv.kind, "lvremove").arg("-y").args(force).lv(vg, &lv.name).run()
    }
}
