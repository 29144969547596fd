//! Refuses requests that would give up a last copy on a lost disk in passing.

use holdfast_model::{
    intent::{Assignment, DiskWish, Snapshot, SnapshotState},
    refusal::{Errno, Refusal},
    values::names::{BoxName, PoolName},
};

use super::refuse;
use crate::{
    leader::trash,
    world::{World, replica::Replica, snapshots::lvs_on},
};

/// The disk, and how to get it back.
pub(super) fn where_lost(world: &World<'_>, wish: &DiskWish) -> String {
    let is = if world.is_plugged_in(wish) {
        "cannot be used: see its reason file"
    } else {
        "is missing: plug it in again"
    };
    format!("nodes/{}/disks/{}, which {is}", wish.on, wish.name)
}

/// EBUSY unless other boxes are known to have all that is on this disk.
pub(super) fn check_not_last(world: &World<'_>, wish: &DiskWish) -> Result<(), Refusal> {
    wish.pool.iter().try_for_each(|pool| check_no_last_copy(world, &wish.on, pool, &where_lost(world, wish)))
}

/// The same for all that is missing of a box's pool. `place` names that, and how to get it back.
pub(super) fn check_no_last_copy(
    world: &World<'_>,
    on: &BoxName,
    pool: &PoolName,
    place: &str,
) -> Result<(), Refusal> {
    let why = last_volume(world, on, pool, place)
        .or_else(|| last_snapshot(world, on, pool, place))
        .or_else(|| last_in_trash(world, on, pool, place));
    why.map_or(Ok(()), |why| refuse(Errno::Busy, why))
}

fn last_volume(world: &World<'_>, on: &BoxName, pool: &PoolName, place: &str) -> Option<String> {
    let is_last =
        |a: &&Assignment| a.born && Replica::of(world, a, on).is_some_and(|copy| !copy.is_redundant());
    let name = world.lost_with(on, pool).filter(|a| !a.is_meta()).find(is_last)?.name();
    Some(format!(
        "no other copy of {name} is known to be UpToDate; the last one is on {place}. If another box with a copy of \
         {name} is away, bring that box back. If the disk is lost, recover from another copy (echo only BOX > \
         volumes/{name}/check), or remove the volume (rmdir volumes/{name})"
    ))
}

fn last_snapshot(world: &World<'_>, on: &BoxName, pool: &PoolName, place: &str) -> Option<String> {
    let is_last = |s: &&Snapshot| {
        s.on.get(on) == Some(pool)
            && s.state == SnapshotState::Ready
            && (world.is_snapshot_on_lost_disk(s, on) || !world.knows_lvs(on))
            && s.on.keys().all(|on| lvs_on(world, s, on).is_none())
    };
    let mut volumes = world.intent.volumes.values();
    let (volume, snapshot) =
        volumes.find_map(|it| Some((&it.name, &world.intent.snapshots_of(it).find(is_last)?.name)))?;
    Some(format!(
        "no other box can read {volume}@{snapshot} now; its last known copy is on {place}. If another box with a copy \
         is away, bring that box back; if that snapshot is not needed, rmdir volumes/{volume}/snapshots/{snapshot} first"
    ))
}

fn last_in_trash(world: &World<'_>, on: &BoxName, pool: &PoolName, place: &str) -> Option<String> {
    let label = trash::last_on(world, on, pool).first()?.label();
    Some(format!(
        "the only copy of trash/{label} is on {place}; if that volume is not needed, rmdir trash/{label} first"
    ))
}
