//! PURE: a clone of a volume that may be in use is made from a temporary snapshot.
//!
//! Each step follows from the records, so any leader continues where another stopped.

use holdfast_model::{
    intent::{Change, Intent, LiveClone, Record, Snapshot, SnapshotState, Txn, Volume},
    refusal::{Errno, Refusal},
    values::names::{BoxName, SnapshotName},
};

use super::{
    admit::clone::make_clone,
    rounds::in_turn,
    snapshots::{Begin, begin, remove},
};
use crate::world::{World, snapshots::lvs_on};

/// Begins the snapshot. Empty while the source is busy, as during a resync; a refusal if waiting would not help.
pub(super) fn take_snapshot(world: &World<'_>, source: &Volume, clone: &LiveClone) -> Result<Txn, Refusal> {
    let name = SnapshotName::new(format!("clone-{}", clone.round))?;
    match begin(world, source, &Begin { name: &name, round: &clone.round, at_s: clone.at_s, near: None }) {
        Ok(snapshot) => Ok(in_turn(world, vec![Snapshot { temporary: true, ..snapshot }])),
        Err((Errno::Busy, _)) => Ok(Txn::new()),
        Err((errno, why)) => {
            Err(Refusal::new(errno, format!("\"{}\" gets no snapshot to clone from: {why}", source.name)))
        }
    }
}

/// What the leader `me` does next for this volume. None: it waits for no snapshot.
pub(super) fn next(world: &World<'_>, me: &BoxName, volume: &Volume) -> Option<Txn> {
    let clone = volume.live_clone.as_deref().filter(|it| it.failure.is_none())?;
    Some(step(world, me, volume, clone).unwrap_or_else(|why| {
        let live_clone = Some(LiveClone { failure: Some(why), ..clone.clone() }.into());
        vec![Change::Put(Record::Volume(Volume { live_clone, ..volume.clone() }))]
    }))
}

fn step(world: &World<'_>, me: &BoxName, volume: &Volume, clone: &LiveClone) -> Result<Txn, String> {
    let Some(snapshot) = world.intent.snapshots.get(&Snapshot::key(&clone.of, &clone.round)) else {
        let source = world.intent.volume_with(&clone.of).ok_or("its source was removed")?;
        return take_snapshot(world, source, clone).map_err(|refusal| refusal.text);
    };
    match &snapshot.state {
        SnapshotState::Ready if snapshot.on.keys().any(|on| lvs_on(world, snapshot, on).is_some()) => {
            make_clone(world, me, volume, snapshot).map_err(|refusal| refusal.text)
        }
        SnapshotState::Ready if snapshot.on.keys().any(|on| world.is_evicted(on)) => {
            Err("the box with the snapshot of its source was evicted".to_owned())
        }
        SnapshotState::Ready | SnapshotState::Taking => Ok(Txn::new()),
        SnapshotState::Failed(why) => Err(format!("the snapshot of its source has failed ({why})")),
        SnapshotState::Removed => Err("the snapshot of its source was removed".to_owned()),
    }
}

/// Removes the temporary snapshots that no clone needs any more.
pub(super) fn clean_up(intent: &Intent) -> Txn {
    let unused = |s: &&Snapshot| s.state != SnapshotState::Removed && intent.clone_of(s).is_none();
    intent.temporary.values().filter(unused).map(remove).collect()
}
