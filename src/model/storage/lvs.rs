//! holdfast's LVs in one volume group: a list in LVM's order, in which a volume's are looked up.

use std::{
    collections::BTreeSet,
    fmt,
    ops::{Deref, DerefMut},
    sync::OnceLock,
};

use serde::{Deserialize, Serialize};

use crate::{
    drbd::DrbdVersion,
    intent::Assignment,
    report::Lv,
    util::{memo::Memo, shared::Shared},
    values::names::{BoxName, PoolName, VolumeId},
};

/// See the module. It is a `Vec` otherwise, also in JSON.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Lvs {
    all: Vec<Lv>,
    /// Places in `all`, in order of the volumes' ids. Made when it is first needed.
    #[serde(skip)]
    by_id: OnceLock<Vec<usize>>,
    #[serde(skip)]
    unmet: Memo<Unmet>,
}

/// Whose LVs they are, and the DRBD there.
pub type Site = (BoxName, PoolName, DrbdVersion);

/// The last answer of [`Lvs::unmet`], and what it was asked.
#[derive(Default)]
struct Unmet {
    site: Option<Site>,
    of: Shared<VolumeId, Assignment>,
    ids: BTreeSet<VolumeId>,
}

impl Lvs {
    /// Those of one volume, of all its devices and lives.
    pub fn of<'a>(&'a self, id: &VolumeId) -> impl Iterator<Item = &'a Lv> + use<'a> {
        let by_id = self.by_id.get_or_init(|| {
            let mut places: Vec<usize> = (0..self.all.len()).collect();
            places.sort_by_key(|at| &self.all[*at].id);
            places
        });
        let rest = &by_id[by_id.partition_point(|at| &self.all[*at].id < id)..];
        let count = rest.iter().take_while(|at| &self.all[**at].id == id).count();
        rest[..count].iter().map(|at| &self.all[*at])
    }

    /// That of the first device of a leg.
    pub fn of_leg(&self, id: &VolumeId, life: u32) -> Option<&Lv> {
        self.of(id).find(|lv| lv.life == life && lv.device_nr == 0)
    }

    /// The assignments of which `is_unmet` holds. It is asked only about those that have changed since the last
    /// time, so it must depend on nothing but the assignment, these LVs and `site`.
    pub fn unmet<'a>(
        &self,
        all: &'a Shared<VolumeId, Assignment>,
        site: Site,
        is_unmet: impl Fn(&Assignment) -> bool,
    ) -> Vec<&'a Assignment> {
        self.unmet.with(|last| {
            if last.site.as_ref() != Some(&site) {
                *last = Unmet { site: Some(site), ..Unmet::default() };
            }
            for (id, _, a) in std::mem::replace(&mut last.of, all.clone()).changes(all) {
                if a.is_some_and(&is_unmet) {
                    last.ids.insert(id.clone());
                } else {
                    last.ids.remove(id);
                }
            }
            last.ids.iter().filter_map(|id| all.get(id)).collect()
        })
    }

    /// The LVs that are in only one of the two, or not the same in both.
    pub fn changes<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = &'a Lv> {
        let only = |one: &'a Self, other: &'a Self| {
            one.iter().filter(|lv| !other.of(&lv.id).any(|same| same == *lv))
        };
        only(self, new).chain(only(new, self))
    }
}

impl Clone for Lvs {
    fn clone(&self) -> Self {
        Self { all: self.all.clone(), by_id: self.by_id.clone(), unmet: Memo::default() }
    }
}

impl Deref for Lvs {
    type Target = Vec<Lv>;
    fn deref(&self) -> &Vec<Lv> {
        &self.all
    }
}

impl DerefMut for Lvs {
    fn deref_mut(&mut self) -> &mut Vec<Lv> {
        self.by_id.take();
        self.unmet = Memo::default();
        &mut self.all
    }
}

impl FromIterator<Lv> for Lvs {
    fn from_iter<I: IntoIterator<Item = Lv>>(lvs: I) -> Self {
        Self { all: lvs.into_iter().collect(), ..Self::default() }
    }
}

impl PartialEq for Lvs {
    fn eq(&self, other: &Self) -> bool {
        self.all == other.all
    }
}

impl Eq for Lvs {}

impl fmt::Debug for Lvs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.all.fmt(f)
    }
}
