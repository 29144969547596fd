//! What `zfs list` and `zpool list` say of a zpool, and the same as the facts of a volume group.
//!
//! Formats: zfs-list(8) and zpool-list(8) of OpenZFS 2.1 to 2.3, with `-Hp`: columns between tabs, sizes in
//! bytes, `-` for what does not apply. What must not go in: running them.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    report::{SnapLv, Vg},
    storage::thin::Thin,
    values::size::Size,
};

use crate::tags::{self, ROUND, Tags};

/// The user property that has our tags, with commas between them.
pub const PROPERTY: &str = "holdfast:tags";
/// Before the name that the cluster knows it by.
pub const NAME: &str = "holdfast.name=";
/// The only tag of a zvol that was removed, and that ZFS keeps for its snapshots.
pub const REMOVED: &str = "holdfast.removed";
/// Sizes are multiples of LVM's extent, so that copies in pools of any kind are equal.
pub const EXTENT_BYTES: u64 = 4 << 20;

/// What `zfs list` is asked: the oldest first.
pub const DATASETS: [&str; 9] = [
    "list",
    "-Hp",
    "-r",
    "-t",
    "filesystem,volume,snapshot",
    "-s",
    "createtxg",
    "-o",
    "name,used,available,volsize,defer_destroy,holdfast:tags",
];
/// What `zpool list` is asked. Its lines about disks always have all columns.
pub const DISKS: [&str; 2] = ["list", "-HpvPL"];

/// A zvol, a snapshot, or a file system.
#[derive(Clone, Debug)]
pub struct Dataset {
    /// `POOL/NAME` or `POOL/NAME@SNAPSHOT`.
    pub path: String,
    /// Of a snapshot: what nothing else shares.
    pub used: Size,
    /// None: no block device.
    pub size: Option<Size>,
    /// A snapshot that goes with its last clone.
    pub deferred: bool,
    /// Somebody's own snapshot has those of its zvol.
    pub tags: Tags,
}

impl Dataset {
    /// What the cluster calls it. None: it is not ours, or was removed.
    pub fn name(&self) -> Option<&str> {
        let is_whole = self.path.contains('@') == self.is_snapshot() && self.size.is_some() && !self.deferred;
        tags::value(&self.tags, NAME).filter(|_| is_whole)
    }

    /// It is a snapshot of ours.
    pub fn is_snapshot(&self) -> bool {
        tags::value(&self.tags, ROUND).is_some()
    }
}

/// One zpool's datasets.
#[derive(Clone, Debug)]
pub struct Listing {
    /// Its root has our tag.
    pub is_ours: bool,
    /// Of all of it.
    used: Size,
    /// What can still be written, without what ZFS keeps for itself.
    available: Size,
    /// All but the root, the oldest first.
    pub all: Vec<Dataset>,
}

/// A device of a zpool that works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// Its node: mostly a partition's.
    pub device: String,
    /// Bytes; 0 in a mirror, where only the whole is counted.
    pub allocated: u64,
    /// The same.
    pub free: u64,
}

/// The devices in what `zpool list` said.
pub fn leaves(said: &str) -> Vec<Leaf> {
    let leaf = |line: &str| {
        let words: Vec<_> = line.split_whitespace().collect();
        let number = |at: usize| words.get(at).and_then(|word| word.parse().ok()).unwrap_or(0);
        let works = ["ONLINE", "DEGRADED", "AVAIL", "INUSE"].contains(words.last()?);
        let device = words.first().filter(|device| works && device.starts_with("/dev/"))?;
        Some(Leaf { device: (*device).to_owned(), allocated: number(2), free: number(3) })
    };
    said.lines().filter_map(leaf).collect()
}

impl Listing {
    /// Reads what `zfs list` said. The error is a sentence: what cannot be read is never an empty pool.
    pub fn parse(zpool: &str, said: &str) -> Result<Self, String> {
        let (mut root, mut all, mut names) = (None, Vec::new(), BTreeSet::new());
        for line in said.lines() {
            let unreadable = || format!("the output of zfs list cannot be parsed: {line:.200}");
            let [path, used, available, size, deferred, list] = line.split('\t').collect::<Vec<_>>()[..]
            else {
                return Err(unreadable());
            };
            let bytes = |text: &str| text.parse().map(Size).map_err(|_| unreadable());
            let (used, tags) = (bytes(used)?, tags::parse(list));
            if path == zpool {
                root = Some((tags.contains(tags::OURS), used, bytes(available)?));
                continue;
            }
            let size = (size != "-").then(|| bytes(size)).transpose()?;
            let dataset = Dataset { path: path.to_owned(), used, size, deferred: deferred == "on", tags };
            if let Some(name) = dataset.name().filter(|name| !names.insert((*name).to_owned())) {
                return Err(format!(
                    "two datasets of {zpool} are tagged as {name}, perhaps after a zfs receive; untag the \
                     duplicate, for example: zfs inherit {PROPERTY} {path}"
                ));
            }
            all.push(dataset);
        }
        let (is_ours, used, available) = root.ok_or_else(|| format!("zfs list does not report {zpool}"))?;
        Ok(Self { is_ours, used, available, all })
    }

    /// The copy or the snapshot that the cluster calls so.
    pub fn named(&self, name: &str) -> Option<&Dataset> {
        self.all.iter().find(|dataset| dataset.name() == Some(name))
    }

    /// The last snapshot of a zvol, whoever took it.
    pub fn last_snapshot(&self, of: &Dataset) -> Option<&Dataset> {
        self.all.iter().rev().find(|other| other.path.split_once('@').is_some_and(|(to, _)| to == of.path))
    }

    /// The zvols that were removed, and that no snapshot needs any more.
    pub fn waste(&self) -> impl Iterator<Item = &Dataset> {
        let needed: BTreeSet<_> =
            self.all.iter().filter_map(|one| Some(one.path.split_once('@')?.0)).collect();
        let is_removed = |one: &Dataset| one.tags.contains(REMOVED) && !one.path.contains('@');
        self.all.iter().filter(move |one| is_removed(one) && !needed.contains(one.path.as_str()))
    }

    /// As a group whose thin pool has all of its room. Everything lies on all `disks`.
    pub fn facts(&self, disks: &[Leaf], is_active: impl Fn(&Dataset) -> bool) -> Vg {
        let (mut lvs, mut snapshots, mut incoming) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        for (dataset, name, size) in self.all.iter().filter_map(|one| Some((one, one.name()?, one.size?))) {
            let active = is_active(dataset);
            if dataset.is_snapshot() {
                snapshots.insert(
                    name.to_owned(),
                    SnapLv { size, cost: Some(dataset.used), active, invalid: false },
                );
            } else if dataset.tags.contains(tags::INCOMING) {
                incoming.insert(name.to_owned(), size);
            } else {
                lvs.extend(tags::copy(&dataset.tags, name, size, active));
            }
        }
        // Both change with each write; only whole extents are worth a report.
        let round = |bytes: u64| Size(bytes / EXTENT_BYTES * EXTENT_BYTES);
        let size = round(self.used.bytes().saturating_add(self.available.bytes()));
        let free = disks.iter().fold(1, |sum: u128, disk| sum + u128::from(disk.free));
        let share = |disk: &Leaf| u128::from(disk.free) * u128::from(self.available.bytes()) / free;
        let names: BTreeSet<_> = lvs.iter().map(|lv| lv.name.clone()).collect();
        let taken = || disks.iter().filter(|_| self.all.len() > self.waste().count());
        Vg {
            size,
            extent: Size(EXTENT_BYTES),
            pvs: disks.iter().map(|disk| (disk.device.clone(), round(share(disk) as u64))).collect(),
            used: taken()
                .map(|disk| (disk.device.clone(), round(disk.allocated.saturating_add(EXTENT_BYTES))))
                .collect(),
            lying: taken().map(|disk| (disk.device.clone(), names.clone())).collect(),
            lvs: lvs.into_iter().collect(),
            // Also what is overwritten needs room. A little comes free after the write that found none.
            thin: Some(Thin {
                data: size,
                used: round(self.used.bytes()),
                full: self.available.bytes() < EXTENT_BYTES,
                ..Thin::default()
            }),
            zpool: true,
            snapshots,
            incoming,
            ..Vg::default()
        }
    }
}
