//! What all assignments have between them: names, numbers and legs. It follows their changes, so that none
//! has to be searched for.

use std::collections::{BTreeMap, BTreeSet};

use super::volume::Assignment;
use crate::{
    drbd::numbers::Numbers,
    util::shared::Shared,
    values::names::{BoxName, VolumeId},
};

/// See the module.
#[derive(Default)]
pub struct Tally {
    /// What is counted.
    of: Shared<VolumeId, Assignment>,
    /// DRBD's names, each with its resource.
    named: BTreeSet<(String, VolumeId)>,
    legs: BTreeMap<BoxName, usize>,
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
        if let Some(place) = Numbers::place_of(a.minor) {
            self.numbers.resize(self.numbers.len().max(place + 1), 0);
            self.numbers[place] += 1;
        }
    }

    fn take(&mut self, id: &VolumeId, a: &Assignment) {
        self.named.remove(&(a.resource.clone(), id.clone()));
        a.legs.keys().for_each(|on| *self.legs.entry(on.clone()).or_default() -= 1);
        if let Some(place) = Numbers::place_of(a.minor) {
            self.numbers[place] -= 1;
        }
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
