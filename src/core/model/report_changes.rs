//! What differs between two reports of a box: all that is sent of the second to whoever has the first.
//!
//! A link delivers in order and loses nothing while it is up. So the first report on each link is whole, and
//! changes that come before it are ignored. Only a box that says [`Report::takes_changes`] is sent any.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    disk::Disk,
    drbd::Resource,
    names::{DiskName, PoolName, VolumeId},
    report::{ErrorLine, Known, Report, Vg},
    shared::Shared,
};

/// Keys with their new values; None: it is gone.
type Entries<K, V> = Vec<(K, Option<V>)>;

/// See the module. Names are the format: they never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportChanges {
    /// The new report without the parts that follow.
    rest: Report,
    disks: Known<Entries<DiskName, Disk>>,
    vgs: Known<Entries<PoolName, Vg>>,
    drbd: Known<Entries<String, Resource>>,
    fences: Entries<VolumeId, u32>,
    checked: Entries<VolumeId, (u32, u64)>,
    /// None: as before.
    errors: Option<Arc<Vec<ErrorLine>>>,
}

impl ReportChanges {
    /// What makes `new` of `old`.
    pub fn between(old: &Report, new: &Report) -> Self {
        use std::mem::take;
        let mut rest = new.clone();
        Self {
            disks: take(&mut rest.disks).map(|new| entries(&or_none(&old.disks), &new)),
            vgs: take(&mut rest.vgs).map(|new| entries(&or_none(&old.vgs), &new)),
            drbd: take(&mut rest.drbd).map(|new| entries(&or_none(&old.drbd), &new)),
            fences: entries(&old.fences, &take(&mut rest.fences)),
            checked: entries(&old.checked, &take(&mut rest.checked)),
            errors: Some(take(&mut rest.errors)).filter(|errors| *errors != old.errors),
            rest,
        }
    }

    /// The new report. It shares with `old` what has not changed.
    pub fn onto(self, old: &Report) -> Report {
        Report {
            disks: self.disks.map(|entries| with(or_none(&old.disks), entries)),
            vgs: self.vgs.map(|entries| with(or_none(&old.vgs), entries)),
            drbd: self.drbd.map(|entries| with(or_none(&old.drbd), entries)),
            fences: with(old.fences.clone(), self.fences),
            checked: with(old.checked.clone(), self.checked),
            errors: self.errors.unwrap_or_else(|| Arc::clone(&old.errors)),
            ..self.rest
        }
    }
}

fn or_none<K, V>(facts: &Known<Shared<K, V>>) -> Shared<K, V> {
    facts.known().cloned().unwrap_or_default()
}

fn entries<K: Ord + Clone, V: PartialEq + Clone>(old: &Shared<K, V>, new: &Shared<K, V>) -> Entries<K, V> {
    old.changes(new).map(|(key, _, value)| (key.clone(), value.cloned())).collect()
}

fn with<K: Ord, V>(mut all: Shared<K, V>, entries: Entries<K, V>) -> Shared<K, V> {
    entries.into_iter().for_each(|(key, value)| all.set(key, value));
    all
}
