//! What differs between two reports of a box: all that is sent of the second to whoever has the first.
//!
//! A link delivers in order and loses nothing while it is up. So the first report on each link is whole, and
//! changes that come before it are ignored.

use std::{collections::BTreeMap, mem::take, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{ErrorLine, Known, Lv, Report, SnapLv, Vg};
use crate::{
    drbd::{Resource, res_file::ConfFile},
    storage::disk::Disk,
    util::{edits::Edits, shared::Shared},
    values::names::{DiskName, PoolName, VolumeId},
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
    /// Groups in `vgs` that come without their long lists: see [`ReportChanges::shorter`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    lists: BTreeMap<PoolName, Lists>,
    drbd: Known<Entries<String, Resource>>,
    #[serde(default)]
    conf: Known<Entries<String, ConfFile>>,
    fences: Entries<VolumeId, u32>,
    checked: Entries<VolumeId, (u32, u64)>,
    /// None: as before.
    errors: Option<Arc<Vec<ErrorLine>>>,
}

/// What has changed in the parts of a [`Vg`] that grow with the number of its LVs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Lists {
    lvs: Edits<Lv>,
    lying: BTreeMap<String, Edits<String>>,
    snapshots: Edits<(String, SnapLv)>,
}

impl Lists {
    /// Takes them out of `new`.
    fn take(old: &Vg, new: &mut Vg) -> Self {
        let lying = take(&mut new.lying).into_iter().map(|(device, names)| {
            let before: Vec<_> = old.lying.get(&device).into_iter().flatten().cloned().collect();
            (device, Edits::between(&before, &Vec::from_iter(names), |name| name))
        });
        let [before, now] = [old.snapshots.clone(), take(&mut new.snapshots)].map(Vec::from_iter);
        Self {
            lvs: Edits::between(&old.lvs, &take(&mut new.lvs), |lv| &lv.name),
            lying: lying.collect(),
            snapshots: Edits::between(&before, &now, |(name, _)| name),
        }
    }

    /// Puts them back.
    fn put(self, old: &Vg, new: &mut Vg) {
        let lying = self.lying.into_iter().map(|(device, edits)| {
            let names = edits.onto(old.lying.get(&device).into_iter().flatten().cloned());
            (device, names.into_iter().collect())
        });
        new.lying = lying.collect();
        new.lvs = self.lvs.onto(old.lvs.iter().cloned()).into_iter().collect();
        new.snapshots = self.snapshots.onto(old.snapshots.clone()).into_iter().collect();
    }
}

impl ReportChanges {
    /// What makes `new` of `old`.
    pub fn between(old: &Report, new: &Report) -> Self {
        let mut rest = new.clone();
        Self {
            disks: take(&mut rest.disks).map(|new| entries(&or_none(&old.disks), &new)),
            vgs: take(&mut rest.vgs).map(|new| entries(&or_none(&old.vgs), &new)),
            lists: BTreeMap::new(),
            drbd: take(&mut rest.drbd).map(|new| entries(&or_none(&old.drbd), &new)),
            conf: take(&mut rest.conf).map(|new| entries(&or_none(&old.conf), &new)),
            fences: entries(&old.fences, &take(&mut rest.fences)),
            checked: entries(&old.checked, &take(&mut rest.checked)),
            errors: Some(take(&mut rest.errors)).filter(|errors| *errors != old.errors),
            rest,
        }
    }

    /// The same without the LVs that `old` has, too.
    #[must_use]
    pub fn shorter(mut self, old: &Report) -> Self {
        let lists = both(&mut self.vgs, old).map(|(pool, old, new)| (pool.clone(), Lists::take(old, new)));
        self.lists = lists.collect();
        self
    }

    /// The new report. It shares with `old` what has not changed.
    pub fn onto(mut self, old: &Report) -> Report {
        for (pool, old, new) in both(&mut self.vgs, old) {
            self.lists.remove(pool).into_iter().for_each(|lists| lists.put(old, new));
        }
        Report {
            disks: self.disks.map(|entries| with(or_none(&old.disks), entries)),
            vgs: self.vgs.map(|entries| with(or_none(&old.vgs), entries)),
            drbd: self.drbd.map(|entries| with(or_none(&old.drbd), entries)),
            conf: self.conf.map(|entries| with(or_none(&old.conf), entries)),
            fences: with(old.fences.clone(), self.fences),
            checked: with(old.checked.clone(), self.checked),
            errors: self.errors.unwrap_or_else(|| Arc::clone(&old.errors)),
            ..self.rest
        }
    }
}

/// The groups that have changed, as they were and as they are.
fn both<'a>(
    vgs: &'a mut Known<Entries<PoolName, Vg>>,
    old: &'a Report,
) -> impl Iterator<Item = (&'a PoolName, &'a Vg, &'a mut Vg)> {
    let changed = if let Known::Known(changed) = vgs { &mut changed[..] } else { &mut [] };
    changed.iter_mut().filter_map(|(pool, new)| Some((&*pool, old.vgs.known()?.get(pool)?, new.as_mut()?)))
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
