//! How many bytes the records take of which there may be thousands. It follows their changes, like
//! [`Tally`](super::Tally).

use serde::Serialize;

use super::{Assignment, Intent, Removed, Snapshot, Volume};
use crate::core::model::{
    util::shared::Shared,
    values::names::{VolumeId, VolumeName},
};

/// See the module.
#[derive(Default)]
pub struct Weight {
    volumes: Shared<VolumeName, Volume>,
    assignments: Shared<VolumeId, Assignment>,
    trash: Shared<String, Removed>,
    snapshots: Shared<String, Snapshot>,
    bytes: usize,
}

impl Weight {
    /// The bytes of these, as JSON.
    pub(super) fn of(&mut self, intent: &Intent) -> usize {
        follow(&mut self.bytes, &mut self.volumes, &intent.volumes);
        follow(&mut self.bytes, &mut self.assignments, &intent.assignments);
        follow(&mut self.bytes, &mut self.trash, &intent.trash);
        follow(&mut self.bytes, &mut self.snapshots, &intent.snapshots);
        self.bytes
    }
}

fn follow<K: Ord + Clone, V: Clone + PartialEq + Serialize>(
    bytes: &mut usize,
    kept: &mut Shared<K, V>,
    new: &Shared<K, V>,
) {
    let weigh =
        |record: Option<&V>| record.and_then(|it| serde_json::to_vec(it).ok()).map_or(0, |json| json.len());
    for (_, was, is) in std::mem::replace(kept, new.clone()).changes(new) {
        *bytes = *bytes + weigh(is) - weigh(was);
    }
}
