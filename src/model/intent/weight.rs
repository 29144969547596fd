//! How many bytes the records take. It follows their changes, like [`Tally`](super::Tally).

use serde::Serialize;

use super::{Assignment, Cluster, DiskWish, Group, Intent, Member, Pool, Removal, Removed, Snapshot, Volume};
use crate::{
    util::shared::Shared,
    values::names::{VolumeId, VolumeName},
};

/// The key and the framing of a short record take more of the store than its JSON.
const RECORD_MIN_BYTES: usize = 128;

/// The records as they were last weighed.
#[derive(Default)]
pub struct Weight {
    cluster: Vec<Cluster>,
    members: Vec<Member>,
    pools: Vec<Pool>,
    groups: Vec<Group>,
    disks: Shared<String, DiskWish>,
    volumes: Shared<VolumeName, Volume>,
    assignments: Shared<VolumeId, Assignment>,
    removals: Shared<String, Removal>,
    trash: Shared<String, Removed>,
    snapshots: Shared<String, Snapshot>,
    bytes: usize,
}

impl Weight {
    /// The bytes of all records, as JSON.
    pub(super) fn of(&mut self, intent: &Intent) -> usize {
        // Without `..`, so that a new kind of record cannot be forgotten.
        let Intent {
            stamp,
            cluster,
            members,
            pools,
            groups,
            disks,
            volumes,
            assignments,
            removals,
            trash,
            snapshots,
            done,
            staged: _,
            is_shown: _,
            unready: _,
            temporary: _,
            tally: _,
            weight: _,
        } = intent;
        follow_list(&mut self.bytes, &mut self.cluster, cluster.iter());
        follow_list(&mut self.bytes, &mut self.members, members.values());
        follow_list(&mut self.bytes, &mut self.pools, pools.values());
        follow_list(&mut self.bytes, &mut self.groups, groups.values());
        follow(&mut self.bytes, &mut self.disks, disks);
        follow(&mut self.bytes, &mut self.volumes, volumes);
        follow(&mut self.bytes, &mut self.assignments, assignments);
        follow(&mut self.bytes, &mut self.removals, removals);
        follow(&mut self.bytes, &mut self.trash, trash);
        follow(&mut self.bytes, &mut self.snapshots, snapshots);
        self.bytes + weigh(stamp) + done.len() * RECORD_MIN_BYTES
    }
}

fn weigh(record: &impl Serialize) -> usize {
    serde_json::to_vec(record).map_or(0, |json| json.len()).max(RECORD_MIN_BYTES)
}

fn follow<K: Ord + Clone, V: Clone + PartialEq + Serialize>(
    bytes: &mut usize,
    kept: &mut Shared<K, V>,
    new: &Shared<K, V>,
) {
    for (_, was, is) in std::mem::replace(kept, new.clone()).changes(new) {
        *bytes = *bytes + is.map_or(0, weigh) - was.map_or(0, weigh);
    }
}

/// Weighs only the records from the first difference to the last.
fn follow_list<'a, V: Clone + PartialEq + Serialize + 'a>(
    bytes: &mut usize,
    kept: &mut Vec<V>,
    new: impl DoubleEndedIterator<Item = &'a V> + ExactSizeIterator + Clone,
) {
    let head = kept.iter().zip(new.clone()).take_while(|(was, is)| was == is).count();
    let rest = new.skip(head);
    let tail = kept[head..].iter().rev().zip(rest.clone().rev()).take_while(|(was, is)| was == is).count();
    let changed = rest.clone().take(rest.len() - tail);
    *bytes += changed.clone().map(weigh).sum::<usize>();
    *bytes -= kept.splice(head..kept.len() - tail, changed.cloned()).map(|was| weigh(&was)).sum::<usize>();
}
