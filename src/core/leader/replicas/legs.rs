//! The edits that add a leg to an assignment or remove one. They decide nothing.

use holdfast_model::{
    drbd::{DrbdVersion, bitmaps::NODE_IDS},
    intent::{Assignment, Fencing, Intent, Leg, Removal},
    values::names::{BoxName, PoolName},
};

use crate::{
    leader::place::{Wanted, may_join, node_ids},
    world::{World, replica::Replica},
};

/// Gives these boxes a copy. A diskless leg keeps its node id.
pub fn add_replicas(intent: &Intent, a: &mut Assignment, boxes: &[BoxName], pool: &PoolName) {
    for name in boxes {
        let diskless = a.legs.get(name).map(|leg| (leg.node_id, leg.life));
        let (node_id, life) = diskless.unwrap_or_else(|| new_life(intent, a));
        a.legs.insert(name.clone(), Leg::new(node_id, Some(pool.clone()), life));
    }
}

pub(super) fn add_diskless(world: &World<'_>, a: &mut Assignment, name: BoxName) {
    let (node_id, life) = new_life(world.intent, a);
    a.legs.insert(name, Leg::new(node_id, None, life));
}

/// Adds the next client that has no leg and can have one now. Returns whether there was one.
pub fn add_client(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) -> bool {
    let drbd = wanted.drbd;
    let stays = |name: &BoxName| world.intent.members.get(name).is_some_and(|member| !member.leaving);
    let next =
        wanted.clients.iter().find(|name| drbd.is_9() && stays(name) && may_join(world, a, name, drbd));
    next.map(|name| add_diskless(world, a, name.clone())).is_some()
}

/// The node id and life of a new leg. The id of a removed leg is used again only if there is no other.
fn new_life(intent: &Intent, a: &mut Assignment) -> (u8, u32) {
    let used = node_ids(intent, a);
    let fresh = (0..NODE_IDS).find(|id| !used.contains(id) && !a.gone.contains(id));
    let node_id = fresh.or_else(|| (0..u8::MAX).find(|id| !used.contains(id))).unwrap_or(u8::MAX);
    a.gone.remove(&node_id);
    (node_id, a.lives.saturating_add(1))
}

/// Takes a box's copy away. On DRBD 9, a reachable box stays as a diskless leg, so its programs continue, and it votes for as
/// long as that is needed. Otherwise the whole leg goes, unless it has a [blocker](Replica::blocker).
pub(super) fn release_copy(
    world: &World<'_>,
    a: &mut Assignment,
    on: &BoxName,
    drbd: DrbdVersion,
) -> Option<Removal> {
    let leg = a.legs.get(on)?.clone();
    if !drbd.is_9() || world.current(on).is_none() {
        let blocker = Replica::new(world, a, on, &leg).blocker();
        return if blocker.is_none() { take_leg(a, on) } else { None };
    }

    a.lives = a.lives.max(leg.life);
    let diskless = Leg { had_copy: true, ..Leg::new(leg.node_id, None, a.lives.saturating_add(1)) };
    a.legs.insert(on.clone(), diskless);
    move_seed(a, on);
    Some(removal(a, on, leg))
}

/// Removes a box's leg. Its node id and life are remembered, so that no later leg is mistaken for it.
pub fn take_leg(a: &mut Assignment, on: &BoxName) -> Option<Removal> {
    let leg = a.legs.remove(on)?;
    a.gone.insert(leg.node_id);
    a.left_out.retain(|_, id| *id != leg.node_id);
    a.lives = a.lives.max(leg.life);

    // 8.4: before votes have begun, a kernel with fencing would stay frozen when this leg goes down. A guard would
    // wait for it.
    if !a.is_fenced() {
        a.fencing = Fencing::Off;
    }
    move_seed(a, on);
    Some(removal(a, on, leg))
}

/// Records that the leg was removed while its box was away: see [`Assignment::left_out`].
pub fn leave_out(world: &World<'_>, a: &mut Assignment, on: &BoxName, leg: &Leg) {
    let is_9 = a.replicas().any(|other| world.drbd(other).is_some_and(DrbdVersion::is_9));
    if is_9 && leg.pool.is_some() && !a.is_meta() {
        a.left_out.insert(on.clone(), leg.node_id);
    }
}

fn move_seed(a: &mut Assignment, from: &BoxName) {
    if a.seed.as_ref() == Some(from) {
        let next = a.replicas().next().cloned();
        a.seed = next.or_else(|| a.seed.take());
    }
}

pub(super) fn is_idle(world: &World<'_>, a: &Assignment, on: &BoxName) -> bool {
    Replica::of(world, a, on).is_some_and(|leg| leg.is_idle())
}

/// The record that tells a box to take its leg down and delete it.
pub fn removal(a: &Assignment, on: &BoxName, leg: Leg) -> Removal {
    Removal {
        id: a.id.clone(),
        resource: a.resource.clone(),
        minor: a.minor,
        port: a.port,
        on: on.clone(),
        leg,
        keep: false,
        becomes: None,
        had_node_id: None,
        reserve: false,
        for_snapshot: false,
    }
}
