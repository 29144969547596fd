//! The leader's decisions about the resource of the cluster store.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{
        DrbdVersion,
        bitmaps::Peers,
        numbers::{META_MINOR, META_NAME, META_PORT, META_SIZE},
    },
    intent::{Assignment, Duty, Intent, Leg, META_BLOCK_BYTES, Txn},
    values::names::{BoxName, PoolName, VolumeId},
};

use super::{
    store_boxes,
    tip::is_complete,
    volume::{changed, end_check},
};
use crate::{
    leader::{
        place::{Wanted, replicas_max},
        replicas::{self, find_places},
        sectors,
        sync_turns::SyncTurns,
        voting::begin_votes,
    },
    world::{World, links::has_up_to_date},
};

/// The usual number of copies of the cluster store on DRBD 9. DRBD 8.4 allows only two.
pub const META_REPLICAS: usize = 3;

fn usual<'a>(intent: &'a Intent, pool: &'a PoolName, drbd: DrbdVersion) -> Wanted<'a> {
    Wanted::of_meta(intent, META_REPLICAS.min(replicas_max(drbd, Peers::USUAL)), pool, drbd)
}

/// The store of a new cluster: one copy, on the box that founds it.
pub fn found_meta(me: &BoxName, pool: &PoolName, secret: String) -> Assignment {
    let leg = Leg::new(0, Some(pool.clone()), 1);
    Assignment {
        seed: Some(me.clone()),
        legs: BTreeMap::from([(me.clone(), leg)]),
        block_bytes: META_BLOCK_BYTES,
        ..Assignment::new(VolumeId::meta(), META_NAME.to_owned(), secret, META_MINOR, META_PORT, META_SIZE)
    }
}

pub(super) fn assign_meta(world: &World<'_>, drbd: DrbdVersion) -> Txn {
    let Some(old) = world.intent.meta() else { return Txn::new() };
    let Some(pool) = old.legs.values().find_map(|leg| leg.pool.as_ref()) else { return Txn::new() };
    let usual = usual(world.intent, pool, drbd);
    let boxes = store_boxes::safest(world, old, &usual);
    let wanted = &on_boxes(usual, boxes.as_ref());
    if is_decided(world, old, wanted) {
        return Txn::new();
    }

    let mut a = old.clone();
    a.born = a.born || has_up_to_date(world, &a);
    sectors::note(world, &mut a);
    end_check(world, &mut a);
    begin_votes(world, &mut a, drbd);

    // It is small, so it waits for no other resync.
    let change = replicas::change(world, &mut a, wanted, &mut Some(SyncTurns::default()));
    changed(Some(old), a, Txn::from_iter(change))
}

fn on_boxes<'a>(usual: Wanted<'a>, boxes: Option<&'a BTreeSet<BoxName>>) -> Wanted<'a> {
    boxes.map_or(usual, |boxes| Wanted { replicas: boxes.len(), only: Some(boxes), ..usual })
}

/// The store is about to get a copy on another box.
pub fn meta_awaits_copy(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    let Some(pool) = a.legs.values().find_map(|leg| leg.pool.as_ref()) else { return false };
    let usual = usual(world.intent, pool, drbd);
    replicas::awaits_copy(world, a, &on_boxes(usual, store_boxes::safest(world, a, &usual).as_ref()))
}

fn is_decided(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>) -> bool {
    is_complete(world.intent, a, wanted)
        && !replicas::has_stray(world, a, wanted)
        && !a.legs.values().any(|leg| leg.had_copy)
        && a.check.is_none()
        && a.block_bytes > 0
}

/// A draining box's copy of the store can be removed: enough others have one, or another box can take it.
pub fn meta_has_place(world: &World<'_>, a: &Assignment) -> bool {
    let drbd = a.legs.keys().find_map(|name| world.drbd(name));
    let pool = a.legs.values().find_map(|leg| leg.pool.as_ref());
    let Some(wanted) = pool.zip(drbd).map(|(pool, drbd)| usual(world.intent, pool, drbd)) else {
        return false;
    };

    let staying = a.replicas().filter(|name| world.duty(name) != Duty::Drain).count();
    staying >= wanted.replicas || !find_places(world, a, &wanted, 1).0.is_empty()
}
