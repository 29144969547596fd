//! PURE: when a move is over. From then on the volume's copies may lie wherever its `place` allows.

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Assignment, Change, Duty, Intent, Record, Txn, Volume},
    storage::lv_sizes::lvs_size_for,
    values::names::{BoxName, VolumeName},
};

use super::place::labels_forbid;
use crate::world::{World, replica::Replica};

/// Those of these volumes whose move is done or cannot be, without their [`Volume::aim`] or [`Volume::in_place`].
pub fn ended<'a>(world: &World<'_>, names: impl Iterator<Item = &'a VolumeName>, drbd: DrbdVersion) -> Txn {
    let volumes = names.filter_map(|name| world.intent.volumes.get(name));
    volumes.filter_map(|volume| next(world, volume, drbd)).map(Record::Volume).map(Change::Put).collect()
}

fn next(world: &World<'_>, volume: &Volume, drbd: DrbdVersion) -> Option<Volume> {
    if is_over(world, volume, drbd) || takes_from_user(world, volume) {
        Some(Volume { aim: None, aim_is_automatic: false, ..volume.clone() })
    } else {
        (volume.in_place && is_in_its_pool(world.intent, volume))
            .then(|| Volume { in_place: false, ..volume.clone() })
    }
}

/// An automatic move would take the copy of a box that has begun to use it.
fn takes_from_user(world: &World<'_>, volume: &Volume) -> bool {
    let Some((aim, a)) = volume.automatic_aim().zip(world.intent.assignments.get(&volume.id)) else {
        return false;
    };
    a.born && Replica::copies(world, a).any(|copy| !aim.contains(copy.on) && copy.is_in_use())
}

/// All copies are in the volume's pool, and no old one is left.
fn is_in_its_pool(intent: &Intent, volume: &Volume) -> bool {
    let pool = intent.pool_of(volume);
    let is_there = |a: &Assignment| a.legs.values().all(|leg| leg.pool.is_none() || leg.pool == pool);
    intent.assignments.get(&volume.id).is_none_or(is_there) && intent.removals_of(&volume.id).next().is_none()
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
    if a.preload.as_ref().is_some_and(|it| &it.to == on) {
        return member.duty == Duty::Drain;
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
