//! A new LV, from lvcreate until it has its metadata and loses the tag `holdfast.fresh`.

use std::{
    collections::BTreeMap,
    fs::{self, OpenOptions},
    os::unix::fs::OpenOptionsExt,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_model::{
    report::Tail,
    step::{LvRef, StepClass, StepError, errors::refused},
    storage::lv,
    values::{
        names::{PoolName, VolumeId},
        size::Size,
    },
};
use nix::fcntl::OFlag;
use parking_lot::{Mutex, MutexGuard, RwLock};

use super::{
    Call, Lvm,
    activation::NO_AUTOACTIVATION,
    busy, foreign, full_name,
    report::{self, Kind},
    size_arg,
};
use crate::{
    disks::zero,
    outcome::system_error,
    tags::{self, FRESH, ZEROED},
};

/// For so long an LV that lvcreate has made is not asked about: the next step of its job begins at once.
const JUST_NOW: Duration = Duration::from_secs(1);
/// See udev-rules/57-holdfast-lvs.rules.
const NEW_LVS: &str = "/run/holdfast/new-lvs";

#[derive(Default)]
pub(super) struct Fresh {
    /// LVs that need no filling, were made and not asked about since, and when.
    made: Mutex<BTreeMap<LvRef, (Instant, Kind)>>,
    /// LVs that have their metadata and wait to lose the fresh mark, with their kind and whether they are zeroed.
    finished: Mutex<BTreeMap<LvRef, (Kind, bool)>>,
    batches: Mutex<BTreeMap<PoolName, Arc<RwLock<()>>>>,
}

impl Fresh {
    /// Creators share this lock, and `finish` takes it alone. So all creates that are queued go first, and one
    /// lvchange serves them all. Only speed depends on it.
    pub fn batch(&self, pool: &PoolName) -> Arc<RwLock<()>> {
        let mut batches = self.batches.lock();
        Arc::clone(batches.entry(pool.clone()).or_default())
    }

    /// lvcreate's word about an LV of this name no longer counts.
    pub fn forget(&self, lv: &LvRef) {
        self.made().retain(|made, (at, _)| made.name != lv.name && at.elapsed() < JUST_NOW);
    }

    fn made(&self) -> MutexGuard<'_, BTreeMap<LvRef, (Instant, Kind)>> {
        self.made.lock()
    }
}

/// The device exists, and nothing has mounted or assembled it, as the signatures in a clone may invite.
fn is_unclaimed(device: &str) -> bool {
    OpenOptions::new().read(true).custom_flags(OFlag::O_EXCL.bits()).open(device).is_ok()
}

impl Lvm {
    /// Runs the lvcreate of a copy, adding its name. `complete`: its kind, unless it has to be filled from a thick
    /// snapshot.
    pub(super) fn run_create(
        &self,
        lvcreate: Call<'_>,
        lv: &LvRef,
        complete: Option<Kind>,
    ) -> Result<(), StepError> {
        let site = self.site(&lv::vg_name(&lv.pool));
        let note = format!("{NEW_LVS}/{}:{}", site.group(), site.name(&lv.name));
        // An LV that has this name already may be somebody else's. Without the note it only takes longer.
        if !Path::new(&lv::lv_path(&lv.pool, &lv.name)).exists() {
            drop(fs::create_dir_all(NEW_LVS).and_then(|()| fs::write(&note, "")));
        }
        let result = lvcreate.arg("-n").name(&site.vg, &lv.name).run();
        drop(fs::remove_file(note));
        result?;
        self.fresh.made().extend(complete.map(|kind| (lv.clone(), (Instant::now(), kind))));
        self.link(&lv.pool, &lv.name)
    }

    /// Makes the LV, or activates it if it is there with these very tags.
    pub fn create(&self, lv: &LvRef, volume: &str, size: Size, pv: Option<&str>) -> Result<(), StepError> {
        let vg = lv::vg_name(&lv.pool);
        let (batch, lock) = (self.fresh.batch(&lv.pool), self.lock(&vg));
        let _queued = batch.read();
        let _turn = lock.lock();
        if !self.is_ours(&vg)? {
            return Err(foreign(&vg));
        }
        // Neither zeroing nor wiping by lvcreate: create_md overwrites both ends, and more where that is
        // cheap.
        let mut cmd = self.lvm("lvcreate").args(["-y", "-Wn", "-Zn", "-L", &size_arg(size)]);
        for tag in &tags::of_new(lv, volume) {
            cmd = cmd.args(["--addtag", tag]);
        }
        // A shared group keeps its owner's allocation policy.
        let pv = pv.filter(|_| self.site(&vg).backing.is_none());
        // No user can read the cluster store, and the space beside a thin pool is never wiped.
        let pvs = if lv.id == VolumeId::meta() {
            Vec::from_iter(pv.map(str::to_owned))
        } else {
            self.allocatable(&vg, pv)?
        };
        match self.run_create(cmd.group(&vg).args(pvs.iter().map(String::as_str)), lv, Some(Kind::Thick)) {
            Err(error) if error.text.contains("already exists") => self.reuse(lv),
            result => result,
        }
    }

    /// Refuses any LV but a fresh one, and gives it a working device.
    pub(super) fn prepare_to_clear(&self, lv: &LvRef, found: &report::Lv) -> Result<(), StepError> {
        if !found.tags.contains(FRESH) {
            return Err(refused(format!("LV {} may hold data, so it is not zeroed", full_name(lv))));
        }
        self.fresh.forget(lv);

        // If its disk has been away, the kernel still has the one that was pulled out.
        if found.active { self.refresh(lv) } else { self.switch_on(lv, found.kind) }
    }

    /// Whether all of a fresh LV was zeroed. The tag that says so is removed, since it is wrong once there is metadata.
    fn end_clearing(&self, lv: &LvRef, found: &report::Lv) -> Result<bool, StepError> {
        let tail = tags::tail(&found.tags);
        if tail != Tail::default() {
            let lock = self.lock(&lv::vg_name(&lv.pool));
            let _turn = lock.lock();
            self.lvm("lvchange").args(["--deltag", &tags::of_tail(tail)]).copy(lv).run()?;
        }
        Ok(tail.zeroed >= Size(found.size_bytes))
    }

    /// Refuses any LV but a fresh one; then zeroes it if that is cheap, lets `make` write metadata, and takes
    /// the fresh mark off. If anything of this is cut short it is still fresh, and all of it is done again.
    pub fn make_md(
        &self,
        lv: &LvRef,
        make: impl FnOnce(&str) -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        let device = lv::lv_path(&lv.pool, &lv.name);
        let made =
            self.fresh.made().remove(lv).filter(|(at, _)| at.elapsed() < JUST_NOW && is_unclaimed(&device));
        let (kind, is_filled) = if let Some((_, kind)) = made {
            (kind, kind == Kind::Thin)
        } else {
            let found = self.find(lv)?;
            if !found.tags.contains(FRESH) {
                log::debug!("{} has its metadata already", full_name(lv));
                return Ok(());
            }
            if found.open {
                return Err(busy(lv));
            }
            if !found.active {
                self.switch_on(lv, found.kind)?;
            }
            (found.kind, self.end_clearing(lv, &found)? || self.fill(lv, &found)?)
        };
        // Its disk may have been away: then the kernel still has the one that was pulled out.
        let zero = || zero::cheaply(Path::new(&device)).map_err(|e| system_error(&device, &e));
        let zeroed = is_filled || zero().or_else(|_| self.refresh(lv).and_then(|()| zero()))?;
        make(&device)?;
        self.finish(lv, kind, zeroed)
    }

    /// Takes the fresh mark off. Who has the turn does it for those that wait for theirs, too.
    fn finish(&self, lv: &LvRef, kind: Kind, zeroed: bool) -> Result<(), StepError> {
        let finished = || self.fresh.finished.lock();
        finished().insert(lv.clone(), (kind, zeroed));
        let (batch, lock) = (self.fresh.batch(&lv.pool), self.lock(&lv::vg_name(&lv.pool)));
        let _alone = batch.write();
        let _turn = lock.lock();
        if finished().remove(lv).is_none() {
            return Ok(());
        }
        let mut others = finished().clone();
        others.retain(|other, how| other.pool == lv.pool && *how == (kind, zeroed));
        let change = |others: &BTreeMap<LvRef, (Kind, bool)>| {
            let cmd = self.lvm("lvchange").args(["--deltag", FRESH]);
            let cmd = if zeroed { cmd.args(["--addtag", ZEROED]) } else { cmd };
            let cmd = if kind == Kind::Thin { cmd.args(NO_AUTOACTIVATION) } else { cmd };
            others.keys().chain([lv]).fold(cmd, Call::copy).run()
        };
        match change(&others) {
            // It may be another's fault; each of them tries by itself.
            Err(error) if !others.is_empty() && error.class != StepClass::Wedged => change(&BTreeMap::new()),
            result => result.map(|()| finished().retain(|other, _| !others.contains_key(other))),
        }
    }
}
