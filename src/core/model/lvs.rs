//! holdfast's LVs in one volume group: a list in LVM's order, in which a volume's are looked up.

use std::{
    fmt,
    ops::{Deref, DerefMut},
    sync::OnceLock,
};

use serde::{Deserialize, Serialize};

use super::{names::VolumeId, report::Lv};

/// See the module. It is a `Vec` otherwise, also in JSON.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Lvs {
    all: Vec<Lv>,
    /// Places in `all`, in order of the volumes' ids. Made when it is first needed.
    #[serde(skip)]
    by_id: OnceLock<Vec<usize>>,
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

    /// The LVs that are in only one of the two, or not the same in both.
    pub fn changes<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = &'a Lv> {
        let only = |one: &'a Self, other: &'a Self| {
            one.iter().filter(|lv| !other.of(&lv.id).any(|same| same == *lv))
        };
        only(self, new).chain(only(new, self))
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
        &mut self.all
    }
}

impl FromIterator<Lv> for Lvs {
    fn from_iter<I: IntoIterator<Item = Lv>>(lvs: I) -> Self {
        Self { all: lvs.into_iter().collect(), by_id: OnceLock::new() }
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
