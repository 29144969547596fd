//! PURE: a volume that is still `creating` starts over when the box that creates it is lost.
//!
//! That box may have declared its copy UpToDate, so no other may do so for the same resource. The volume gets a new
//! one, as in a rollback, and whatever may hold data goes to the trash.

use holdfast_model::{
    drbd::{DrbdVersion, Peer, Resource},
    intent::{Assignment, Change, Record, Txn, Volume},
    values::names::{BoxName, VolumeId},
    wish::{Request, Wish},
};

use super::{assign::assign_volume, clones, dropped, trash::put_away};
use crate::world::{World, replica::Replica};

/// Added to the old id to derive new ones. The ids within one transaction are much closer together.
const ID_STEP: usize = 1 << 24;

/// Replaces the volume's resource if its creating box `is_lost`. None: that is not due, or no other box can take a
/// copy. `at_s`: seconds since 1970.
pub fn without_lost_box(
    world: &World<'_>,
    volume: &Volume,
    is_lost: impl Fn(&BoxName) -> bool,
    at_s: u64,
    drbd: DrbdVersion,
) -> Option<Txn> {
    let old = world.intent.assignments.get(&volume.id)?;
    let creator = old.creator().filter(|on| is_lost(on))?;
    Replica::of(world, old, creator).filter(is_abandoned)?;
    let id = VolumeId::parse(&format!("{:.14}ff", Request::part_seed(volume.id.as_str(), ID_STEP)))?;
    let (new, removed) = volume.start_over(&id);
    let seed = format!("{id}{}", new.secret);
    let request = Request { seed, at_s, wish: Wish::RemoveVolume(volume.name.clone()) };
    let mut txn = vec![Change::Delete(Record::Assignment(old.clone()).key())];
    txn.extend(put_away(world, &removed, old, at_s));
    txn.extend(dropped::keep_apart(world, &removed, old, &request));
    let mut intent = world.intent.clone();
    intent.apply(&txn);
    let mut new = Volume { aim: None, ..new };
    let a = new_resource(&World { intent: &intent, ..*world }, &new, old, drbd)?;
    new.primary.take_if(|on| !a.legs.contains_key(on));
    txn.extend([Record::Volume(new), Record::Assignment(a)].map(Change::Put));
    Some(txn)
}

/// No kernel is connected to this copy, and no box was last seen to use the volume.
fn is_abandoned(creator: &Replica<'_>) -> bool {
    let Replica { world, a, .. } = creator;
    Replica::all(world, a).all(|leg| {
        let last = world.reports.get(leg.on).and_then(|report| report.resource(&a.resource));
        let is_known = leg.on == creator.on || leg.report().is_some_and(|it| it.drbd.known().is_some());
        is_known && !last.is_some_and(Resource::is_used) && !leg.peer(creator).is_some_and(Peer::is_connected)
    })
}

/// With as many copies as fit now. The others follow as for any degraded volume.
fn new_resource(world: &World<'_>, new: &Volume, old: &Assignment, drbd: DrbdVersion) -> Option<Assignment> {
    if old.from.is_some() {
        return clones::assignment(world, new, world.intent.source_of(old)?, Some(old), drbd).ok();
    }
    (1..=world.intent.replicas_of(new)).rev().find_map(|count| {
        let fewer = Volume { replicas: Some(count), ..new.clone() };
        match assign_volume(world, &fewer, drbd, &mut None).ok()?.pop()? {
            Change::Put(Record::Assignment(a)) => Some(a),
            Change::Put(_) | Change::Delete(_) => None,
        }
    })
}
