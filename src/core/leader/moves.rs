//! PURE: when a move by `mv` is over. From then on the volume's copies may lie wherever its `place` allows.

use super::place::labels_forbid;
use crate::core::{
    model::{
        drbd::DrbdVersion,
        intent::{Assignment, Change, Duty, Record, Txn, Volume},
        storage::lv::lvs_size_for,
        values::names::{BoxName, VolumeName},
    },
    world::{World, replica::Replica},
};

/// Those of these volumes whose move is done or cannot be, without their [`Volume::aim`].
pub fn ended<'a>(world: &World<'_>, names: impl Iterator<Item = &'a VolumeName>, drbd: DrbdVersion) -> Txn {
    let volumes = names.filter_map(|name| world.intent.volumes.get(name));
    let over = volumes.filter(|volume| is_over(world, volume, drbd));
    over.map(|volume| Change::Put(Record::Volume(Volume { aim: None, ..volume.clone() }))).collect()
}

fn is_over(world: &World<'_>, volume: &Volume, drbd: DrbdVersion) -> bool {
    let Some(aim) = &volume.aim else { return false };
    let Some(a) = world.intent.assignments.get(&volume.id) else { return true };
    let asked = usize::from(world.intent.replicas_of(volume));
    // A copy that is still linked may be taken back, and then has to go again.
    let done = a.replicas().all(|on| aim.contains(on))
        && a.replicas().count() >= asked
        && !world.intent.removals_of(&a.id).any(|(_, removal)| removal.is_linked());
    let labels_forbid = |on: &BoxName| labels_forbid(world.intent, volume, on, aim.iter()).is_some();
    let mut new = aim.iter().filter(|on| !a.replicas().any(|holder| holder == *on));
    done || aim.len() < asked
        || new.any(labels_forbid)
        || aim.iter().any(|on| cannot_have(world, volume, a, on, drbd))
}

/// To wait for this box would keep the volume from getting its copies elsewhere.
fn cannot_have(world: &World<'_>, volume: &Volume, a: &Assignment, on: &BoxName, drbd: DrbdVersion) -> bool {
    let Some(member) = world.intent.members.get(on) else { return true };
    if member.leaving || !member.is_in_service() {
        return true;
    }
    if let Some(copy) = Replica::of(world, a, on).filter(Replica::has_copy) {
        return copy.is_homeless();
    }
    let sees = world.current(on).is_some_and(|report| report.vgs.known().is_some());
    let frees = world
        .intent
        .removals
        .values()
        .any(|removal| &removal.on == on && (removal.is_linked() || removal.reserve));
    let fits = world.intent.pool_of(volume).is_some_and(|pool| {
        world.room(on, &pool) >= Some(lvs_size_for(a, drbd)) && world.sync_may_fill(a, on, &pool).is_none()
    });
    member.duty != Duty::Active || sees && !frees && !fits
}
