//! A pool in another program's zpool. It lives in a child `DATASET/holdfast-POOL`, which is wholly ours.
//!
//! Format: zfs-get(8) of OpenZFS 2.1 to 2.3, with `-Hp`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_model::{
    step::{StepError, errors::refused},
    storage::{
        backing::{Backing, Candidate, Form},
        lv,
    },
    values::{names::PoolName, size::Size},
};

use super::{
    Zfs,
    listing::{EXTENT_BYTES, PROPERTY},
    own_pool, working,
};
use crate::tags::OURS;

/// A backing is at most this far below its zpool. Container engines create thousands of datasets further down.
const DEPTH: usize = 2;
/// A burst of jobs shares one search.
const FRESH_FOR: Duration = Duration::from_secs(10);
const PROPERTIES: &str = "guid,available,readonly,sync,keystatus,holdfast:tags";

/// The datasets of the zpools that are not ours.
#[derive(Debug, Default)]
pub(super) struct Datasets {
    /// The top levels first.
    pub candidates: Vec<Candidate>,
    /// Where each pool lives; several places are an error.
    pub pools: Vec<(PoolName, Candidate)>,
    /// The last answer about each zpool.
    said: BTreeMap<String, String>,
    /// When the search began, and when the next is due.
    times: Option<(Instant, Instant)>,
}

impl Datasets {
    pub fn parse(said: &str) -> Self {
        let mut all: BTreeMap<&str, BTreeMap<&str, &str>> = BTreeMap::new();
        for line in said.lines() {
            // A replica by `zfs receive` has the tag too, but not as a local property.
            if let [name, property, value, source] = line.split('\t').collect::<Vec<_>>()[..]
                && (property != PROPERTY || source == "local")
            {
                all.entry(name).or_default().insert(property, value);
            }
        }
        let pool = |(name, properties): (&&str, &BTreeMap<&str, &str>)| {
            let (parent, child) =
                name.rsplit_once('/').filter(|_| properties.get(PROPERTY) == Some(&OURS))?;
            let backing = candidate(parent, all.get(parent)?)?.backing;
            // Without the key, its zvols have no devices.
            let own = candidate(name, properties)
                .filter(|_| properties.get("keystatus") != Some(&"unavailable"))?;
            Some((own_pool(child)?, Candidate { backing, ..own }))
        };
        let depth = |name: &str| name.matches('/').count();
        let foreign = all
            .iter()
            .filter(|(name, it)| depth(name) <= DEPTH && !name.contains(' ') && !it.contains_key(PROPERTY));
        let mut candidates = Vec::from_iter(foreign.filter_map(|(name, it)| candidate(name, it)));
        candidates.sort_by_key(|it| depth(&it.backing.name));
        Self { candidates, pools: all.iter().filter_map(pool).collect(), ..Self::default() }
    }
}

fn candidate(name: &str, properties: &BTreeMap<&str, &str>) -> Option<Candidate> {
    let faults = [
        ("keystatus", "unavailable", "it is locked: zfs load-key"),
        ("readonly", "on", "it is read-only: zfs set readonly=off"),
        ("sync", "disabled", "a power cut would lose acknowledged writes: zfs set sync=standard"),
    ];
    let fault = faults.iter().find(|(property, value, _)| properties.get(property) == Some(value));
    let free = Size(properties.get("available")?.parse::<u64>().ok()? / EXTENT_BYTES * EXTENT_BYTES);
    Some(Candidate {
        backing: Backing {
            name: name.to_owned(),
            id: (*properties.get("guid")?).to_owned(),
            form: Form::Dataset,
        },
        free,
        thick_free: free,
        block_bytes: 512,
        unfit: fault.map(|(.., fix)| format!("{fix} {name}")),
    })
}

pub(super) fn child(backing: &Backing, pool: &PoolName) -> String {
    format!("{}/{}", backing.name, lv::vg_name(pool))
}

impl Zfs {
    /// The result of the last search.
    pub(super) fn datasets(&self) -> Arc<Datasets> {
        Arc::clone(&self.datasets.lock())
    }

    /// The datasets that a pool could share, as [`Zfs::vgs`] last found them.
    pub fn candidates(&self) -> Vec<Candidate> {
        self.datasets().candidates.clone()
    }

    /// Searches again if that is due.
    pub(super) fn refresh(&self) {
        let last = self.datasets();
        if !last.said.keys().eq(&foreign_zpools()) || last.times.is_none_or(|(_, due)| Instant::now() > due) {
            self.search();
        }
    }

    /// A zpool that fails keeps its last answer, and a slow one is rarely asked: neither must affect our other pools.
    fn search(&self) {
        let (begun, before, depth) = (Instant::now(), self.datasets(), (DEPTH + 1).to_string());
        let ask = |zpool: String| {
            let said = self.ask("zfs", &["get", "-Hp", "-t", "filesystem", "-d", &depth, PROPERTIES], &zpool);
            let said =
                said.inspect_err(|error| log::warn!("the datasets of {zpool} cannot be listed: {error}"));
            let said = said.unwrap_or_else(|_| before.said.get(&zpool).cloned().unwrap_or_default());
            (zpool, said)
        };
        let said = BTreeMap::from_iter(foreign_zpools().into_iter().map(ask));
        let found = Datasets::parse(&String::from_iter(said.values().map(String::as_str)));
        let times = Some((begun, Instant::now() + FRESH_FOR.max(begun.elapsed() * 10)));
        let mut last = self.datasets.lock();
        if last.times < times {
            *last = Arc::new(Datasets { said, times, ..found });
        }
    }

    /// Creates the pool's dataset in a backing, unless the pool exists.
    ///
    /// # Errors
    /// The backing is absent or unsuitable, or ZFS fails.
    pub fn share(&self, pool: &PoolName, backing: &Backing) -> Result<(), StepError> {
        self.search();
        if self.has(pool) {
            return Ok(());
        }
        if !self.candidates().iter().any(|it| it.backing == *backing && it.unfit.is_none()) {
            return Err(refused(format!("{backing} is absent or unsuitable: left unchanged")));
        }
        // zfs-auto-snapshot would keep the space of removed volumes.
        let tag = format!("{PROPERTY}={OURS}");
        let how = ["create", "-o", "mountpoint=none", "-o", "com.sun:auto-snapshot=false", "-o", &tag];
        self.tell("zfs", &how, &child(backing, pool)).inspect(|()| self.search())
    }

    /// Destroys the pool's dataset in a backing.
    ///
    /// # Errors
    /// ZFS refuses while it has children or snapshots.
    pub fn unshare(&self, pool: &PoolName) -> Result<(), StepError> {
        let _turn = self.turn();
        self.sweep(pool)?;
        self.tell("zfs", &["destroy"], &self.root(pool))?;
        drop(fs::remove_dir_all(lv::lv_path(pool, "")));
        self.search();
        Ok(())
    }
}

fn foreign_zpools() -> BTreeSet<String> {
    working().filter(|zpool| own_pool(zpool).is_none()).collect()
}
