//! Which copies have to move, and where a further one can go.

use std::{collections::BTreeSet, iter};

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Assignment, Duty, Volume},
    layout::Layout,
    storage::lv_sizes::lvs_size_for,
    values::{names::BoxName, size::Size},
};

use crate::{
    leader::{
        passed::Passed,
        place::{Want, Wanted, are_near, fits_zone, place, suits},
        sync_turns::SyncTurns,
    },
    world::{World, replica::Replica},
};

/// The copy has to move: its box is not [allowed](is_allowed), a preferred copy is too near, or its zone is full.
pub(super) fn is_stray(copy: &Replica<'_>, wanted: &Wanted<'_>) -> bool {
    let Replica { world, a, .. } = copy;
    let preferred = Replica::copies(world, a)
        .filter(|other| is_preferred(other, copy, wanted) && is_apart(other, wanted));
    !is_apart(copy, wanted)
        || !fits_zone(world.intent, wanted.zones, copy.on, preferred.map(|other| other.on))
}

/// The copy is where the operator wants it, on a box that stays and has room for it.
fn is_allowed(copy: &Replica<'_>, wanted: &Wanted<'_>) -> bool {
    let Replica { world, on, leg, .. } = *copy;
    let is_wanted = wanted.only.is_none_or(|only| only.contains(on))
        && fits_zone(world.intent, wanted.zones, on, iter::empty())
        && leg.pool.as_ref() == Some(wanted.pool);
    let box_stays = world.duty(on) != Duty::Drain && !world.is_leaving(on) && !world.is_evicted(on);
    is_wanted && box_stays && !copy.is_homeless()
}

/// Of two copies that are too near, one in use stays, or else one whose box can run the service, or the first by name.
fn is_preferred(one: &Replica<'_>, other: &Replica<'_>, wanted: &Wanted<'_>) -> bool {
    let rank = |copy: &Replica<'_>| (!copy.is_in_use(), copy.world.fitness(wanted.served, copy.on));
    (rank(one), one.on) < (rank(other), other.on)
}

/// It is allowed, and no allowed copy that is preferred shares its `spread` label.
fn is_apart(copy: &Replica<'_>, wanted: &Wanted<'_>) -> bool {
    let Replica { world, a, on, .. } = copy;
    let mut near = Replica::copies(world, a)
        .filter(|other| other.on != *on && are_near(world.intent, wanted.spread, on, other.on));
    is_allowed(copy, wanted)
        && !near.any(|other| is_allowed(&other, wanted) && is_preferred(&other, copy, wanted))
}

/// Some copy has to move.
pub fn has_stray(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>) -> bool {
    Replica::copies(world, a).any(|copy| is_stray(&copy, wanted))
}

/// Fewer copies stay than are wanted, and a box can take another.
pub fn awaits_copy(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>) -> bool {
    staying(world, a, wanted).len() < wanted.replicas && !find_places(world, a, wanted, 1).0.is_empty()
}

/// The boxes whose copies do not have to move.
pub fn staying(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>) -> BTreeSet<BoxName> {
    let staying = Replica::copies(world, a).filter(|copy| !is_stray(copy, wanted));
    staying.map(|copy| copy.on.clone()).collect()
}

/// Another volume has fewer copies than wanted, and a box has room for one.
pub(super) fn others_lack(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    let mut others = world.intent.assignments.values().filter(|other| other.id != a.id);
    others.any(|other| {
        world.intent.volume_of(other).is_some_and(|volume| can_gain_copy(world, other, volume, drbd))
    })
}

fn can_gain_copy(world: &World<'_>, a: &Assignment, volume: &Volume, drbd: DrbdVersion) -> bool {
    let lacks_copy = a.replicas().count() < usize::from(world.intent.replicas_of(volume));
    let pool = world.intent.pool_of(volume).filter(|_| lacks_copy);
    pool.is_some_and(|pool| {
        !find_places(world, a, &Wanted::of(world.intent, volume, &pool, drbd), 1).0.is_empty()
    })
}

/// Where a further copy can start now. Neither its box nor a source may be busy with other resyncs.
pub(super) fn place_now(
    world: &World<'_>,
    a: &Assignment,
    wanted: &Wanted<'_>,
    turns: &mut Option<SyncTurns>,
) -> Option<BoxName> {
    let turns = turns.get_or_insert_with(|| SyncTurns::now(world));
    if !turns.has_come(world, a) {
        return None;
    }

    let taken: BTreeSet<BoxName> = a.replicas().chain(turns.busy()).cloned().collect();
    find_free(world, a, wanted, &taken, 1).0.pop()
}

/// Up to `count` boxes that could take a further copy, and why each other box could not.
pub fn find_places(
    world: &World<'_>,
    a: &Assignment,
    wanted: &Wanted<'_>,
    count: usize,
) -> (Vec<BoxName>, Vec<Passed>) {
    find_free(world, a, wanted, &a.replicas().cloned().collect(), count)
}

/// The same once the stray copies are gone, since their boxes may get one in another pool.
pub fn find_places_later(
    world: &World<'_>,
    a: &Assignment,
    wanted: &Wanted<'_>,
    count: usize,
) -> (Vec<BoxName>, Vec<Passed>) {
    find_free(world, a, wanted, &staying(world, a, wanted), count)
}

pub(super) fn find_free(
    world: &World<'_>,
    a: &Assignment,
    wanted: &Wanted<'_>,
    taken: &BTreeSet<BoxName>,
    count: usize,
) -> (Vec<BoxName>, Vec<Passed>) {
    let beside = staying(world, a, wanted);
    let layout = Layout { user: world.user(a).map(BoxName::as_str), ..wanted.layout(world, &beside) };
    place(world, &Want { taken, beside: &beside, layout, ..want(world, a, wanted) }, count)
}

/// With enough free space, this box could take a copy, unless the volume's own settings forbid that.
pub fn could_take(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>, on: &BoxName) -> bool {
    suits(world, on, &want(world, a, wanted))
}

/// One copy, regardless of the others.
fn want<'a>(world: &World<'_>, a: &'a Assignment, wanted: &Wanted<'a>) -> Want<'a> {
    let Wanted { only, zones, pool, drbd, spread, mixed_sectors, in_place, served, .. } = *wanted;
    let (size, none) = (lvs_size_for(a, drbd), const { &BTreeSet::new() });
    Want {
        id: &a.id,
        taken: none,
        only,
        zones,
        size,
        bitmaps: Size(a.bitmap_bytes(drbd.is_9())),
        data: world.space_for(a, pool, size),
        block_bytes: a.block_bytes,
        mixed_sectors: mixed_sectors || a.forced_blocks,
        pool,
        drbd,
        spread,
        beside: none,
        layout: Layout::default(),
        in_place,
        served,
    }
}
