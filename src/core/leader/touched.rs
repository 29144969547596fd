//! Which resources something has happened to since the leader last looked: it looks at no others.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use holdfast_model::{
    intent::{Assignment, Removal},
    report::Report,
    util::shared::Shared,
    values::names::{BoxName, VolumeId},
};

use crate::world::World;

/// What was known at the last look.
#[derive(Clone, Debug, Default)]
pub(super) struct LastLook {
    assignments: Shared<VolumeId, Assignment>,
    removals: Shared<String, Removal>,
    /// Of each member, with its key; None: it was not heard.
    reports: BTreeMap<BoxName, (String, Option<Arc<Report>>)>,
}

impl LastLook {
    /// The resources whose records, LVs or state in any kernel have changed. All of them, if members have.
    pub(super) fn touched(&mut self, world: &World<'_>) -> BTreeSet<VolumeId> {
        let intent = world.intent;
        let mut ids: BTreeSet<_> =
            self.assignments.changes(&intent.assignments).map(|(id, ..)| id.clone()).collect();
        ids.extend(
            self.removals.changes(&intent.removals).filter_map(|(_, old, new)| Some(old.or(new)?.id.clone())),
        );
        (self.assignments, self.removals) = (intent.assignments.clone(), intent.removals.clone());
        let keys = intent.members.values().map(|member| (&member.name, &member.public_key));
        let mut all = self.reports.iter().map(|(name, (key, _))| (name, key)).ne(keys.clone());
        if all {
            self.reports = keys.map(|(name, key)| (name.clone(), (key.clone(), None))).collect();
        }
        for (name, (_, last)) in &mut self.reports {
            let now = world.reports.get(name).filter(|_| world.alive.contains(name));
            if last.as_ref().map(Arc::as_ptr) != now.map(Arc::as_ptr) {
                let both = std::mem::replace(last, now.cloned()).zip(now);
                all = all || both.and_then(|(old, new)| add_changed(world, &old, new, &mut ids)).is_none();
            }
        }
        if all { intent.assignments.keys().cloned().collect() } else { ids }
    }
}

/// None: it may be any of them.
fn add_changed(world: &World<'_>, old: &Report, new: &Report, ids: &mut BTreeSet<VolumeId>) -> Option<()> {
    let resources = old.drbd.known()?.changes(new.drbd.known()?);
    ids.extend(resources.filter_map(|(name, ..)| Some(world.intent.assignment_of(name)?.id.clone())));
    for (_, old, new) in old.vgs.known()?.changes(new.vgs.known()?) {
        ids.extend(old?.lvs.changes(&new?.lvs).map(|lv| lv.id.clone()));
    }
    (old.known_keys == new.known_keys).then_some(())
}
