//! What all assignments have between them: names, numbers and legs. It follows their changes, so that none
//! has to be searched for.

use std::collections::{BTreeMap, BTreeSet};

use super::volume::Assignment;
use crate::{
    drbd::numbers::Numbers,
    util::shared::Shared,
    values::names::{BoxName, VolumeId},
};

/// DRBD's bitmap has one bit for each 4 KiB.
const DATA_PER_BITMAP_BYTE: u64 = 8 * 4096;

impl Assignment {
    /// The memory that each copy takes for its bitmaps. DRBD 9 has one for each possible peer.
    pub fn bitmap_bytes(&self, is_9: bool) -> u64 {
        let one: u64 = self.devices().map(|(_, size)| size.bytes() / DATA_PER_BITMAP_BYTE).sum();
        if is_9 { one * u64::from(u8::from(self.peers)) } else { one }
    }
}

/// See the module.
#[derive(Default)]
pub struct Tally {
    /// What is counted.
    of: Shared<VolumeId, Assignment>,
    /// DRBD's names, each with its resource.
    named: BTreeSet<(String, VolumeId)>,
    legs: BTreeMap<BoxName, usize>,
    /// By box, the bytes of one bitmap of each of its copies, and of all their bitmaps on DRBD 9.
    bitmaps: BTreeMap<BoxName, [u64; 2]>,
    /// How many have the numbers at each place of [`Numbers::at`].
    numbers: Vec<u32>,
}

impl Tally {
    /// Counts these from now on.
    pub(super) fn follow(&mut self, new: &Shared<VolumeId, Assignment>) -> &Self {
        let old = std::mem::replace(&mut self.of, new.clone());
        for (id, was, is) in old.changes(new) {
            was.into_iter().for_each(|a| self.take(id, a));
            is.into_iter().for_each(|a| self.add(id, a));
        }
        self
    }

    fn add(&mut self, id: &VolumeId, a: &Assignment) {
        self.named.insert((a.resource.clone(), id.clone()));
        a.legs.keys().for_each(|on| *self.legs.entry(on.clone()).or_default() += 1);
        self.count_bitmaps(a, u64::wrapping_add);
        if let Some(place) = Numbers::place_of(a.minor) {
            self.numbers.resize(self.numbers.len().max(place + 1), 0);
            self.numbers[place] += 1;
        }
    }

    fn take(&mut self, id: &VolumeId, a: &Assignment) {
        self.named.remove(&(a.resource.clone(), id.clone()));
        a.legs.keys().for_each(|on| *self.legs.entry(on.clone()).or_default() -= 1);
        self.count_bitmaps(a, u64::wrapping_sub);
        if let Some(place) = Numbers::place_of(a.minor) {
            self.numbers[place] -= 1;
        }
    }

    fn count_bitmaps(&mut self, a: &Assignment, change: fn(u64, u64) -> u64) {
        for on in a.replicas() {
            let [one, all] = self.bitmaps.entry(on.clone()).or_default();
            (*one, *all) = (change(*one, a.bitmap_bytes(false)), change(*all, a.bitmap_bytes(true)));
        }
    }

    /// The bytes of the bitmaps of a box's copies.
    pub(super) fn bitmaps_on(&self, on: &BoxName, is_9: bool) -> u64 {
        self.bitmaps.get(on).map_or(0, |bytes| bytes[usize::from(is_9)])
    }

    /// The resource that DRBD knows by this name.
    pub(super) fn named(&self, resource: &str) -> Option<&VolumeId> {
        // The meta resource's id is the lowest that there is.
        let (name, id) = self.named.range((resource.to_owned(), VolumeId::meta())..).next()?;
        (name == resource).then_some(id)
    }

    /// How many legs a box has.
    pub(super) fn legs_on(&self, on: &BoxName) -> usize {
        self.legs.get(on).copied().unwrap_or_default()
    }

    /// The first place of [`Numbers::at`], from this one on, whose numbers none has.
    pub(super) fn free_from(&self, place: usize) -> usize {
        let rest = self.numbers.get(place..).unwrap_or_default();
        place + rest.iter().position(|count| *count == 0).unwrap_or(rest.len())
    }
}
