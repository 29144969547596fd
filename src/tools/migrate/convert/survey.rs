//! What a stopped box has: its records, pools and copies. The boxes exchange this as files, since no daemon runs.

use std::{
    collections::BTreeMap,
    fs,
    io::ErrorKind,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::Path,
    thread,
    time::{Duration, UNIX_EPOCH},
};

use holdfast_core::node::Facts;
use holdfast_daemon::{host::Host, own_store::Local};
use holdfast_edge::replace;
use holdfast_model::{
    intent::{Intent, Record},
    report::{Known, Source, Vg},
    step::{LvRef, Step, StepClass},
    storage::lv::lv_path,
    values::{
        names::{BoxName, PoolName},
        size::Size,
    },
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::metadata::{self, Metadata};
use crate::{
    console::warn,
    failure::{Failure, Outcome, fail},
};

pub(super) type Surveys = BTreeMap<BoxName, Survey>;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Survey {
    pub on: BoxName,
    /// When it was first taken, in seconds since 1970.
    pub at_s: u64,
    /// The box's cache of the cluster store, with all keys.
    pub records: Vec<Record>,
    pub pools: BTreeMap<PoolName, Vg>,
    pub copies: Vec<DeviceCopy>,
}

/// An LV or zvol with DRBD 8.4's metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DeviceCopy {
    pub lv: LvRef,
    pub size: Size,
    pub metadata: Metadata,
}

impl DeviceCopy {
    pub fn path(&self) -> String {
        lv_path(&self.lv.pool, &self.lv.name)
    }
}

impl Survey {
    pub fn intent(&self) -> Intent {
        Intent::from_records(self.records.iter().cloned())
    }

    fn take(host: &dyn Host, local: &Local, lost: &[String]) -> Result<Self, Failure> {
        let mut copies = Vec::new();
        for (pool, vg) in pools(host)? {
            let is_lost = |name: &String| vg.partial.contains(name) || lost.contains(&lv_path(&pool, name));
            for found in vg.lvs.iter().filter(|lv| !lv.fresh && !is_lost(&lv.name)) {
                let (name, id) = (found.name.clone(), found.id.clone());
                let lv = LvRef { pool: pool.clone(), name, id, device_nr: found.device_nr, life: found.life };
                activate(host, &lv)?;
                let metadata = read_metadata(Path::new(&lv_path(&pool, &lv.name)))?;
                copies.extend(metadata.map(|metadata| DeviceCopy { lv, size: found.size, metadata }));
            }
        }
        copies.sort_by(|one, other| one.lv.cmp(&other.lv));
        let (on, at_s) = (local.identity.name.clone(), UNIX_EPOCH.elapsed()?.as_secs());
        // A thin pool reports its usage only once it is active.
        Ok(Self { on, at_s, records: local.intent.records(), pools: pools(host)?, copies })
    }

    /// Takes from the `old` survey what a dead disk hides now. Other boxes may have been converted by that one, and
    /// all must derive the same plan.
    pub fn complete_from(&mut self, old: &Self, lost: &[String]) {
        for (pool, vg) in &old.pools {
            let copies = || old.copies.iter().filter(|copy| &copy.lv.pool == pool);
            let is_whole = self.pools.get(pool).is_some_and(|now| now.missing_pvs == 0);
            if is_whole && !copies().any(|copy| lost.contains(&copy.path())) {
                continue;
            }

            let is_hidden = |copy: &&DeviceCopy| !self.copies.iter().any(|seen| seen.lv == copy.lv);
            let hidden = Vec::from_iter(copies().filter(is_hidden).cloned());
            self.copies.extend(hidden);
            self.pools.insert(pool.clone(), vg.clone());
        }
        self.copies.sort_by(|one, other| one.lv.cmp(&other.lv));
    }
}

/// Waits while the LV's thin pool is being checked: a check that this process has started would end with it.
pub(super) fn activate(host: &dyn Host, lv: &LvRef) -> Outcome {
    const PAUSE: Duration = Duration::from_secs(10);
    loop {
        match host.apply(&Step::ActivateLv { lv: lv.clone() }) {
            Err(error) if error.class == StepClass::Busy => warn(format_args!("{}; waiting", error.text)),
            result => return Ok(result?),
        }
        thread::sleep(PAUSE);
    }
}

fn read_metadata(path: &Path) -> Result<Option<Metadata>, Failure> {
    match metadata::open(path, false) {
        Err(error) if error.kind() == ErrorKind::ResourceBusy => fail(format!(
            "{} is in use: stop holdfast on all boxes, then run drbdadm down all",
            path.display()
        )),
        file => file.and_then(|file| Metadata::read_84(&file)).map_err(about(path)),
    }
}

/// The surveys in `dir`, with a new one of this box. A dry run saves that there.
pub(super) fn collect(
    dir: &Path,
    host: &dyn Host,
    local: &Local,
    yes: bool,
    lost: &[String],
) -> Result<Surveys, Failure> {
    let mut own = Survey::take(host, local, lost)?;
    let mut surveys = read_all(dir, &local.intent)?;
    if let Some(old) = surveys.get(&own.on).filter(|_| yes) {
        own.complete_from(old, lost);
    }

    let shown = dir.display();
    match surveys.get(&own.on) {
        Some(old) if old.records == own.records && old.copies == own.copies => own.at_s = old.at_s,
        Some(_) => {
            return fail(format!(
                "the surveys in {shown} are stale, because this box has run since or lacks a disk: connect \
                 that, or if no box has run with --yes, remove them on all boxes and repeat holdfast convert"
            ));
        }
        None if yes => return fail(format!("{shown} has no survey of this box: run holdfast convert first")),
        None => {}
    }
    if !yes {
        let path = dir.join(format!("{}.survey", own.on));
        replace::durably(&path, serde_json::to_string(&own)?, replace::PRIVATE).map_err(about(&path))?;
    }
    surveys.insert(own.on.clone(), own);
    Ok(surveys)
}

fn read_all(dir: &Path, own: &Intent) -> Result<Surveys, Failure> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(about(dir))?;
    let found = fs::metadata(dir).map_err(about(dir))?;
    // The cluster's records will come from these files.
    if found.uid() != 0 || found.mode() & 0o022 != 0 {
        return fail(format!(
            "other users can write to {}: choose a directory of root's alone",
            dir.display()
        ));
    }
    let cluster_id = |intent: &Intent| intent.cluster.as_ref().map(|cluster| cluster.id.clone());
    let mut surveys = Surveys::new();
    for entry in fs::read_dir(dir).map_err(about(dir))? {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == "survey") {
            let survey: Survey = load(&path)?;
            if cluster_id(&survey.intent()) != cluster_id(own) {
                return fail(format!("{} is from another cluster: remove it", path.display()));
            }
            surveys.insert(survey.on.clone(), survey);
        }
    }
    Ok(surveys)
}

pub(super) fn load<T: DeserializeOwned>(path: &Path) -> Result<T, Failure> {
    serde_json::from_slice(&fs::read(path).map_err(about(path))?).or_else(|error| {
        fail(format!("{} is damaged ({error}): copy it again from another box", path.display()))
    })
}

pub(super) fn pools(host: &dyn Host) -> Result<BTreeMap<PoolName, Vg>, Failure> {
    let Facts::Vgs(pools, _) = host.observe(Source::Vgs) else {
        return fail("this box's pools cannot be read");
    };
    match pools {
        Known::Known(pools) => Ok(pools),
        Known::Unknown(why) => fail(format!("this box's pools cannot be read: {why}")),
    }
}

/// Names the file in an error.
pub(super) fn about<E: std::fmt::Display>(path: &Path) -> impl Fn(E) -> Failure {
    move |error| Failure::new(format!("{}: {error}", path.display()))
}
