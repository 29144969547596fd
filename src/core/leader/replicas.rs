//! PURE: the legs of a resource: which there should be, and how they change once it is built.
//!
//! One at a time: a copy is added and synced before another goes, and a leg is gone everywhere before the
//! next comes. What must not go in: which boxes have room (`place`), and how a box builds its part (`plan`).

use std::{cmp::Reverse, collections::BTreeSet};

use super::{
    pairs::keep_quorum,
    passed::Passed,
    place::{
        Clients, Want, Wanted, are_near, fits_zone, has_node_id, may_join, node_ids, place,
        place_tie_breaker, replicas_max,
    },
    sync_turns::SyncTurns,
};
use crate::core::{
    model::{
        drbd::{DiskState, DrbdVersion, Peer, bitmaps::NODE_IDS},
        intent::{Assignment, Change, Duty, Intent, Leg, Record, Removal, Txn},
        storage::lv,
        values::names::{BoxName, PoolName},
    },
    world::{
        World,
        links::{
            count_new, has_no_strangers, have_joined, is_connected, is_connected_majority, is_linked,
            is_whole, newest_is_lost, see_each_other,
        },
        replica::Replica,
    },
};

/// The next change to the legs of a resource that is built, if one is due and can be made now; with the order
/// for who loses its copy, or without that again. `turns`: counted where they are needed first.
pub fn change(
    world: &World<'_>,
    a: &mut Assignment,
    wanted: &Wanted<'_>,
    turns: &mut Option<SyncTurns>,
) -> Option<Change> {
    if !a.born {
        return begin_elsewhere(world, a, wanted).map(|removal| Change::Put(Record::Removal(removal)));
    }
    if a.legs.values().any(|leg| leg.joins) {
        note_joining(world, a);
    }
    if let Some(order) = end_reserve(world, a, wanted) {
        return Some(Change::Put(Record::Removal(order)));
    }
    let before: Vec<BoxName> = a.replicas().cloned().collect();
    let change =
        take_back(world, a).or_else(|| Some(Change::Put(Record::Removal(next(world, a, wanted, turns)?))));
    let is_at_work = |order: &Removal| order.is_linked() || world.alive.contains(&order.on);
    if !matches!(&change, Some(Change::Put(Record::Removal(order))) if is_at_work(order)) {
        keep_quorum(world, a, wanted);
    }
    if let Some(turns) = turns.as_mut().filter(|_| !a.replicas().eq(&before)) {
        turns.take(world, a);
    }
    change
}

/// See [`Removal::reserve`]: no new copy is wanted any more, or no other box has a place for it.
fn end_reserve(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>) -> Option<Removal> {
    let mut orders = world.intent.removals_of(&a.id).map(|(_, order)| order);
    let order = orders
        .find(|order| order.is_reserve_of(a) && !order.is_linked() && world.alive.contains(&order.on))?;
    let is_coming = wanted.replicas > 1 && !find_places(world, a, wanted, 1).0.is_empty();
    (!is_coming).then(|| Removal { reserve: false, ..order.clone() })
}

/// How far a copy that joins has come. It is written down, since the next leader may not hear all boxes.
fn note_joining(world: &World<'_>, a: &mut Assignment) {
    let (counted, joined) = (count_new(world, a), have_joined(world, a));
    for leg in a.legs.values_mut().filter(|leg| leg.joins) {
        (leg.joins, leg.counted) = (!joined, !joined && (leg.counted || counted));
    }
}

/// The pools of all boxes that were to have the first copies are gone for good: another box takes the place
/// of one of them.
fn begin_elsewhere(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) -> Option<Removal> {
    let is_gone = |copy: Replica<'_>| {
        copy.report()
            .zip(copy.leg.pool.as_ref())
            .is_some_and(|(report, pool)| world.pool_is_gone(copy.on, report, pool))
    };
    if a.is_meta() || !Replica::copies(world, a).all(is_gone) {
        return None;
    }
    let (mut less, from) = (a.clone(), a.replicas().next()?.clone());
    let removal = take_leg(&mut less, &from)?.unlinked();
    let to = find_places(world, &less, wanted, 1).0.pop().filter(|to| *to != from)?;
    *a = less;
    add_replicas(world.intent, a, &[to], wanted.pool);
    Some(removal)
}

/// The others went before they had all of it: the copy that was to go is needed. One that is still in use is as
/// good as any. One that was let go of is taken only if each other copy is empty, or is older by its own box's
/// [`MissedWrites`](crate::core::model::report::missed_writes::MissedWrites). DRBD 9 notes no writes for a linked box without a disk,
/// so it could take this copy for equal or newer.
fn take_back(world: &World<'_>, a: &mut Assignment) -> Option<Change> {
    let good = |copy: Replica<'_>| copy.is_up_to_date();
    let is_worse = |copy: Replica<'_>, than: &Leg| {
        let is_behind =
            copy.missed_writes().is_some_and(|it| !it.unwitnessed && it.copies.contains(&than.node_id));
        (is_behind || !copy.is_out_of_sight()) && !copy.has_data() && !copy.can_be_used()
    };
    let is_needed = |removal: &&Removal| {
        let pool = removal.leg.pool.as_ref().zip(world.current(&removal.on));
        let lv = pool.and_then(|(pool, report)| report.lv(pool, &a.id, removal.leg.life));
        let had = removal.node_id_of_copy();
        let is_same = |leg: &Leg| leg.pool.is_none() && had.map_or(leg.had_copy, |id| id == leg.node_id);
        let there = lv.is_some_and(|lv| !lv.fresh) && a.legs.get(&removal.on).is_some_and(is_same);
        there
            && match Replica::of(world, a, &removal.on).and_then(|leg| leg.disk()) {
                Some(DiskState::UpToDate) => !Replica::copies(world, a).all(good),
                Some(DiskState::Diskless) => {
                    Replica::copies(world, a).all(|copy| is_worse(copy, &removal.leg))
                        && newest_is_lost(world, a).is_none()
                }
                Some(_) | None => false,
            }
    };
    let (key, removal) = world.intent.removals_of(&a.id).find(|(_, removal)| is_needed(removal))?;
    let leg = a.legs.get_mut(&removal.on)?;
    *leg = Leg { node_id: leg.node_id, ..removal.leg.clone() };
    Some(Change::Delete(key.clone()))
}

fn next(
    world: &World<'_>,
    a: &mut Assignment,
    wanted: &Wanted<'_>,
    turns: &mut Option<SyncTurns>,
) -> Option<Removal> {
    let drbd = wanted.drbd;
    let (all, replicas) = (a.replicas().count(), wanted.replicas);
    let strays = Replica::copies(world, a).filter(|copy| is_stray(copy, wanted));
    let strays: Vec<BoxName> = strays.map(|copy| copy.on.clone()).collect();
    let fit = all - strays.len();
    let place = if fit < replicas { place_now(world, a, wanted, turns) } else { None };
    // Nothing is taken away for a copy that would have to wait.
    let may_go = fit >= replicas || place.is_some();
    let lost = |copy: &Replica<'_>| copy.is_homeless() && copy.has_no_lv() && copy.has_another();
    // A leg that is away does not hold up what the operator asked for. With 8.4 it does: a Primary there may be
    // frozen.
    let is_changing = !a.is_meta() && may_go && (all, fit) != (replicas, replicas);
    let is_in_the_way = |name: &BoxName, leg: &Leg| match leg.pool {
        Some(_) => strays.contains(name),
        None => !leg.had_copy && (leg.detached || is_changing && !wanted.clients.contains(name)),
    };
    let ordered = |name: &BoxName| {
        drbd.is_9()
            && !world.alive.contains(name)
            && a.legs.get(name).is_some_and(|leg| is_in_the_way(name, leg))
    };
    let without = |name: &BoxName| world.is_given_up(name) || ordered(name);
    // The box would come up without a disk from then on, and a copy that is not told would count it as one.
    let are_told = a.replicas().all(|name| world.alive.contains(name) || without(name));
    // 8.4: a box that keeps its old LV for the lost copy's sake has a place as soon as that copy is gone.
    let may_return = |order: &Removal| {
        order.reserve
            && world.alive.contains(&order.on)
            && world.duty(&order.on) == Duty::Active
            && wanted.only.is_none_or(|only| only.contains(&order.on))
    };
    let has_place =
        may_go || !drbd.is_9() && world.intent.removals_of(&a.id).any(|(_, order)| may_return(order));
    // Without a place for another, one too many goes only if its disk cannot come back. A lost copy of the
    // cluster's own state always goes: it counts for the quorum.
    let is_due = |copy: &Replica<'_>| {
        (has_place || all > replicas && copy.is_gone_for_good()) && are_told || a.is_meta()
    };
    let due = Replica::copies(world, a).filter(lost).find(is_due).map(|copy| copy.on.clone());
    if let Some(name) = due {
        return let_go(world, a, &name, drbd);
    }
    let given_up = Replica::all(world, a)
        .find(|leg| without(leg.on) && (!leg.has_copy() || has_place) && leg.is_done_without());
    if let Some((name, tie_breaker)) = given_up.map(|leg| (leg.on.clone(), !leg.has_copy())) {
        let needed = usize::from(all.is_multiple_of(2));
        let spare = a.legs.len() - all > needed || place_tie_breaker(world, a, wanted).is_some();
        if spare || !tie_breaker {
            let removal = take_leg(a, &name).inspect(|order| leave_out(world, a, &name, &order.leg));
            if tie_breaker {
                add_tie_breaker(world, a, wanted);
            }
            let reserve = !tie_breaker && !a.is_meta() && all == 2 && replicas > 1;
            return removal.map(|removal| Removal { reserve, ..removal.unlinked() });
        }
    }
    // A sync that goes on does not matter to who has no copy.
    let takes_client = is_connected(world, a, drbd) || is_connected_majority(world, a, drbd);
    if has_no_strangers(world, a, drbd) && takes_client && add_client(world, a, wanted) {
        return None;
    }
    if !is_whole(world, a, drbd) {
        // The others are being told of a copy that went, and then it gets the next one. Or its tie-breaker joins.
        let is_ready = |leg: Replica<'_>| leg.is_heard() && (!leg.has_copy() || leg.is_up_to_date());
        let is_next = place.is_some() && is_first_of_two(a, wanted) && Replica::all(world, a).all(is_ready);
        if is_next || fit < replicas && is_linked(world, a, drbd) {
            turns.get_or_insert_with(|| SyncTurns::now(world)).take(world, a);
        }
        return None;
    }
    // A box whose daemon has just started does not say yet which copies it has no place for.
    let sees = |name: &BoxName| world.current(name).is_some_and(|report| report.planned);
    let most = replicas_max(drbd, a.peers);
    let mut spare = match (strays.is_empty(), fit >= replicas) {
        (false, true) => strays,
        (true, true) if fit > replicas && a.replicas().all(sees) => a.replicas().cloned().collect(),
        (true, _) => Vec::new(),
        (false, false) if all > replicas => strays,
        // DRBD 8.4 has no room for a third one: one of two goes first. Of one volume at a time, since two may
        // count on the same room.
        (false, false) if all > 1 && all >= most && may_go && !others_lack(world, a, drbd) => strays,
        (false, false) => Vec::new(),
    };
    let has_id = |name: &BoxName| a.legs.contains_key(name) || has_node_id(world.intent, a);
    if let Some(name) = place.filter(|name| all < most && has_id(name)) {
        if add_tie_breaker_first(world, a, wanted, &name) {
            turns.get_or_insert_with(|| SyncTurns::now(world)).take(world, a);
            return None;
        }
        let joins = drbd.is_9() && !a.is_meta() && all.is_multiple_of(2);
        add_replicas(world.intent, a, std::slice::from_ref(&name), wanted.pool);
        a.legs.get_mut(&name)?.joins = joins;
        return None;
    }
    if drbd.is_9()
        && !spare.is_empty()
        && (!see_each_other(world, a) || add_early_tie_breaker(world, a, wanted))
    {
        return None;
    }
    // From one pool to another: whose box takes the next one has to let go first.
    let returns = |name: &BoxName| {
        let others = a.replicas().filter(|other| *other != name).cloned().collect();
        fit < replicas && find_free(world, a, wanted, &others, usize::MAX).0.contains(name)
    };
    spare.sort_by_cached_key(|name| {
        (!returns(name), !is_idle(world, a, name), world.rank(name, wanted.pool), Reverse(name.clone()))
    });
    if let Some(order) = spare.iter().find_map(|name| let_go(world, a, name, drbd)) {
        return Some(Removal { reserve: !drbd.is_9() && !a.is_meta() && replicas > 1, ..order });
    }
    // The tie-breaker stays while the second copy waits for its turn.
    let waits = is_first_of_two(a, wanted) && !find_places(world, a, wanted, 1).0.is_empty();
    if waits { None } else { check_tie_breaker(world, a, wanted) }
}

/// DRBD 9: the volume has one copy, and is to get more.
fn is_first_of_two(a: &Assignment, wanted: &Wanted<'_>) -> bool {
    wanted.drbd.is_9() && !a.is_meta() && a.replicas().count() == 1 && wanted.replicas > 1
}

/// The tie-breaker joins before the second copy on `to` does, so that the two never run without a quorum. Whether
/// one was added.
fn add_tie_breaker_first(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>, to: &BoxName) -> bool {
    let mut pair = a.clone();
    add_replicas(world.intent, &mut pair, std::slice::from_ref(to), wanted.pool);
    let is_due = is_first_of_two(a, wanted) && pair.legs.len() == 2;
    let on = is_due.then(|| place_tie_breaker(world, &pair, wanted)).flatten();
    on.map(|on| add_diskless(world, a, on)).is_some()
}

/// Another volume has fewer replicas than asked for, and there is a place for one.
fn others_lack(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    let others = world.intent.assignments.values().filter(|other| other.id != a.id);
    let mut volumes = others.filter_map(|other| Some((other, world.intent.volume_of(other)?)));
    volumes.any(|(other, v)| {
        let replicas = usize::from(world.intent.replicas_of(v));
        let pool = world.intent.pool_of(v).filter(|_| other.replicas().count() < replicas);
        pool.is_some_and(|pool| {
            !find_places(world, other, &Wanted::of(world.intent, v, &pool, drbd), 1).0.is_empty()
        })
    })
}

/// The replica there is to go: the operator named other boxes or another pool, or empties or removes the box, or it
/// has no place for one, or is given up; or another one is too near.
fn is_stray(copy: &Replica<'_>, wanted: &Wanted<'_>) -> bool {
    let Replica { world, a, .. } = copy;
    let stays = |one: &Replica<'_>| {
        wanted.only.is_none_or(|only| only.contains(one.on))
            && fits_zone(world.intent, wanted.zones, one.on, std::iter::empty())
            && one.leg.pool.as_ref() == Some(wanted.pool)
            && world.duty(one.on) != Duty::Drain
            && !world.is_leaving(one.on)
            && !world.is_given_up(one.on)
            && !one.is_homeless()
    };
    // Of two that are too near the one stays that is used.
    let comes_first =
        |one: &Replica<'_>, other: &Replica<'_>| (!one.is_in_use(), one.on) < (!other.is_in_use(), other.on);
    let is_apart = |one: &Replica<'_>| {
        let near = |other: &Replica<'_>| {
            other.on != one.on && are_near(world.intent, wanted.spread, one.on, other.on)
        };
        stays(one)
            && !Replica::copies(world, a).filter(near).any(|other| stays(&other) && comes_first(&other, one))
    };
    let before = Replica::copies(world, a).filter(|other| comes_first(other, copy) && is_apart(other));
    !is_apart(copy) || !fits_zone(world.intent, wanted.zones, copy.on, before.map(|other| other.on))
}

/// Some copy is to go elsewhere.
pub fn has_stray(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>) -> bool {
    Replica::copies(world, a).any(|copy| is_stray(&copy, wanted))
}

/// Where a further replica can be begun now: not to or from a box that is busy with others.
fn place_now(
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

/// Up to `count` boxes that could take a further replica; and why each other could not.
pub fn find_places(
    world: &World<'_>,
    a: &Assignment,
    wanted: &Wanted<'_>,
    count: usize,
) -> (Vec<BoxName>, Vec<Passed>) {
    find_free(world, a, wanted, &a.replicas().cloned().collect(), count)
}

/// The same in the end, when the replicas that are to go have gone: their boxes may get one in another pool.
pub fn find_places_later(
    world: &World<'_>,
    a: &Assignment,
    wanted: &Wanted<'_>,
    count: usize,
) -> (Vec<BoxName>, Vec<Passed>) {
    find_free(world, a, wanted, &staying(world, a, wanted), count)
}

/// The boxes whose replicas are not to go.
pub fn staying(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>) -> BTreeSet<BoxName> {
    let staying = Replica::copies(world, a).filter(|copy| !is_stray(copy, wanted));
    staying.map(|copy| copy.on.clone()).collect()
}

fn find_free(
    world: &World<'_>,
    a: &Assignment,
    wanted: &Wanted<'_>,
    taken: &BTreeSet<BoxName>,
    count: usize,
) -> (Vec<BoxName>, Vec<Passed>) {
    let Wanted { only, zones, pool, drbd, spread, mixed_sectors, .. } = *wanted;
    let beside = staying(world, a, wanted);
    let (id, size) = (&a.id, lv::lvs_size_for(a, drbd));
    let block_bytes = a.block_bytes;
    place(
        world,
        &Want {
            id,
            taken,
            only,
            zones,
            size,
            block_bytes,
            mixed_sectors: mixed_sectors || a.forced_blocks,
            pool,
            drbd,
            spread,
            beside: &beside,
        },
        count,
    )
}

/// A tie-breaker's box may become a replica's.
pub fn add_replicas(intent: &Intent, a: &mut Assignment, boxes: &[BoxName], pool: &PoolName) {
    for name in boxes {
        let tie_breaker = a.legs.get(name).map(|leg| (leg.node_id, leg.life));
        let (node_id, life) = tie_breaker.unwrap_or_else(|| new_life(intent, a));
        a.legs.insert(name.clone(), Leg::new(node_id, Some(pool.clone()), life));
    }
}

/// Has a box do without its copy. On DRBD 9 it goes on without one: whoever uses the device there notices
/// nothing, and it votes for as long as it is needed.
fn let_go(world: &World<'_>, a: &mut Assignment, name: &BoxName, drbd: DrbdVersion) -> Option<Removal> {
    let leg = a.legs.get(name)?.clone();
    if !drbd.is_9() || world.current(name).is_none() {
        let blocker = Replica::new(world, a, name, &leg).blocker();
        return if blocker.is_none() { take_leg(a, name) } else { None };
    }
    a.lives = a.lives.max(leg.life);
    let diskless = Leg { had_copy: true, ..Leg::new(leg.node_id, None, a.lives.saturating_add(1)) };
    a.legs.insert(name.clone(), diskless);
    move_seed(a, name);
    Some(removal(a, name, leg))
}

fn move_seed(a: &mut Assignment, from: &BoxName) {
    if a.seed.as_ref() == Some(from) {
        let next = a.replicas().next().cloned();
        a.seed = next.or_else(|| a.seed.take());
    }
}

/// Copies are being compared, or a box may begin with that at any moment.
pub fn are_compared(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    let mut resources = Replica::all(world, a).filter_map(|leg| leg.resource());
    let compares = |peer: &Peer| peer.devices.values().any(|d| d.replication.is_comparing());
    resources.any(|resource| resource.peers.values().any(compares))
        || a.to_verify().is_some() && is_whole(world, a, drbd)
}

/// The node id and the life of a leg that comes now. DRBD 9 has node ids from 0 to 31.
fn new_life(intent: &Intent, a: &mut Assignment) -> (u8, u32) {
    let used = node_ids(intent, a);
    let fresh = (0..NODE_IDS).find(|id| !used.contains(id) && !a.gone.contains(id));
    let node_id = fresh.or_else(|| (0..u8::MAX).find(|id| !used.contains(id))).unwrap_or(u8::MAX);
    a.gone.remove(&node_id);
    (node_id, a.lives.saturating_add(1))
}

/// Takes the leg of a box away, and gives the order for that box to take it down. What was of it is
/// remembered, so that no later leg is taken for it.
pub fn take_leg(a: &mut Assignment, on: &BoxName) -> Option<Removal> {
    let leg = a.legs.remove(on)?;
    a.gone.insert(leg.node_id);
    a.left_out.retain(|_, id| *id != leg.node_id);
    a.lives = a.lives.max(leg.life);
    // 8.4: as long as nobody votes, a kernel that asks when this one goes would stay frozen.
    a.asks &= a.fenced;
    move_seed(a, on);
    Some(removal(a, on, leg))
}

/// The leg was taken away from a box that could not be asked: see [`Assignment::left_out`].
pub fn leave_out(world: &World<'_>, a: &mut Assignment, on: &BoxName, leg: &Leg) {
    let is_9 = a.replicas().any(|other| world.drbd(other).is_some_and(DrbdVersion::is_9));
    if is_9 && leg.pool.is_some() && !a.is_meta() {
        a.left_out.insert(on.clone(), leg.node_id);
    }
}

/// The resource goes on with the copy on this box alone; with the orders to remove what the others have of
/// it, once this one is good.
pub fn go_on_alone(a: &Assignment, on: &BoxName) -> (Assignment, Txn) {
    let mut alone = a.clone();
    let others = a.legs.keys().filter(|name| *name != on);
    let removals = others.filter_map(|name| take_leg(&mut alone, name));
    let txn = removals.map(|removal| Change::Put(Record::Removal(removal.unlinked()))).collect();
    // Nobody votes about a single copy (8.4).
    (alone.asks, alone.fenced) = (false, false);
    (alone, txn)
}

/// The same for the cluster's own state. A copy of this box that was to leave stays.
pub fn lead_alone(intent: &Intent, meta: &Assignment, on: &BoxName) -> (Assignment, Txn) {
    let Some((key, order)) = leaving_copy(intent, meta, on) else {
        return leave_all_behind(intent, meta, on);
    };
    let (alone, mut txn) = leave_all_behind(intent, &meta.with_copy_of(order), on);
    txn.push(Change::Delete(key.clone()));
    (alone, txn)
}

/// [`go_on_alone`], and no link is kept for the copies that were leaving other boxes already: they would never
/// be compared with this one.
fn leave_all_behind(intent: &Intent, a: &Assignment, on: &BoxName) -> (Assignment, Txn) {
    let (alone, mut txn) = go_on_alone(a, on);
    let orders = intent.removals_of(&a.id).map(|(_, order)| order);
    let leaving = orders.filter(|order| &order.on != on && order.is_linked());
    txn.extend(leaving.map(|order| Change::Put(Record::Removal(order.clone().unlinked()))));
    (alone, txn)
}

/// The order by which this box's copy is to leave, while the others still have a link for it.
pub fn leaving_copy<'a>(
    intent: &'a Intent,
    a: &'a Assignment,
    on: &BoxName,
) -> Option<(&'a String, &'a Removal)> {
    let mut orders = intent.removals_of(&a.id).filter(|_| !a.replicas().any(|name| name == on));
    orders.find(|(_, order)| &order.on == on && order.is_linked() && order.leg.pool.is_some())
}

/// The same as [`lead_alone`] where this box has no copy, or one that is not whole: it gets one, which begins empty.
pub fn begin_anew(
    intent: &Intent,
    a: &Assignment,
    on: &BoxName,
    pool: &PoolName,
    life: u32,
) -> (Assignment, Txn) {
    let (mut alone, mut txn) = leave_all_behind(intent, a, on);
    if a.born && a.replicas().any(|name| name == on) {
        txn.extend(take_leg(&mut alone, on).map(|order| Change::Put(Record::Removal(order.unlinked()))));
    }
    add_replicas(intent, &mut alone, std::slice::from_ref(on), pool);
    alone.legs.values_mut().for_each(|leg| leg.life = leg.life.max(life));
    (alone.born, alone.seed) = (false, Some(on.clone()));
    (alone, txn)
}

/// DRBD 9: an even number of replicas gets a tie-breaker where there is a box for it, unless clients break
/// a tie; an odd one needs none.
pub fn check_tie_breaker(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) -> Option<Removal> {
    if !wanted.drbd.is_9() || a.legs.is_empty() {
        return None;
    }
    if a.legs.values().any(|leg| leg.had_copy && is_half_of_majority(world, a, leg)) {
        return None;
    }
    let had_copy = a.legs.iter().filter(|(_, leg)| leg.had_copy).map(|(name, _)| name.clone());
    if let Some(name) = had_copy.collect::<Vec<_>>().iter().find(|name| is_idle(world, a, name)) {
        return take_leg(a, name);
    }
    let (tie_breakers, needed) = tie_breakers(a, wanted.clients, can_silence(world, a, wanted));
    let tie_breakers: Vec<BoxName> = tie_breakers.into_iter().cloned().collect();
    add_tie_breaker(world, a, wanted);
    let idle = tie_breakers.iter().find(|name| tie_breakers.len() > needed && is_idle(world, a, name))?;
    take_leg(a, idle)
}

/// The only copy still counts this leg as a second one, and could lose its quorum when that goes down.
fn is_half_of_majority(world: &World<'_>, a: &Assignment, leg: &Leg) -> bool {
    let mut files =
        Replica::copies(world, a).filter_map(|copy| copy.report()?.conf.known()?.get(&a.resource));
    a.replicas().count() == 1
        && files.any(|file| file.majority && (file.has_disk(leg.node_id) || !file.adjusted))
}

/// This box can leave clients out of the vote. One that was not heard yet can, where that has begun.
fn knows_silence(world: &World<'_>, a: &Assignment, name: &BoxName) -> bool {
    let begun = || a.legs.values().any(|leg| leg.silent);
    world.reports.get(name).map_or_else(begun, |report| report.silent_clients)
}

/// There is a leg for its vote only, on a box that is not given up.
fn has_tie_breaker(world: &World<'_>, a: &Assignment, clients: &Clients) -> bool {
    let is_one = |(name, leg): (&BoxName, &Leg)| {
        leg.pool.is_none()
            && !leg.had_copy
            && !leg.detached
            && !clients.contains(name)
            && !world.is_given_up(name)
    };
    a.legs.iter().any(is_one)
}

/// Clients need not vote: another box breaks ties, or can, and all can read that in their files.
fn can_silence(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>) -> bool {
    let tie_breaker =
        || place_tie_breaker(world, a, wanted).is_some_and(|name| knows_silence(world, a, &name));
    a.legs.keys().all(|name| knows_silence(world, a, name))
        && (has_tie_breaker(world, a, wanted.clients) || tie_breaker())
}

/// Sets [`Leg::detached`] in the request that leaves these `clients`, and clears it when the box is back.
pub(super) fn note_detached(world: &World<'_>, a: &mut Assignment, clients: &Clients) {
    let before = world.intent.volume_of(a).map(|volume| &volume.clients);
    for (name, leg) in a.legs.iter_mut().filter(|(_, leg)| leg.pool.is_none()) {
        let was_client = leg.detached || before.is_some_and(|before| before.contains(name));
        leg.detached = was_client && !clients.contains(name) && !world.alive.contains(name);
    }
}

/// Clients do not vote where another breaks ties: their boxes may come and go.
pub fn check_silence(world: &World<'_>, a: &mut Assignment, clients: &Clients) {
    let silent =
        has_tie_breaker(world, a, clients) && a.legs.keys().all(|name| knows_silence(world, a, name));
    for (name, leg) in a.legs.iter_mut().filter(|(_, leg)| leg.pool.is_none()) {
        leg.silent = silent && (leg.detached || clients.contains(name));
    }
}

/// The legs that are there for their vote only, and how many there should be. Of an even number of legs
/// without a replica half would be no majority; `silent`: clients need not vote.
pub fn tie_breakers<'a>(a: &'a Assignment, clients: &Clients, silent: bool) -> (Vec<&'a BoxName>, usize) {
    let diskless = a.legs.iter().filter(|(_, leg)| leg.pool.is_none()).map(|(name, _)| name);
    let (clients, tie_breakers): (Vec<_>, Vec<_>) = diskless.partition(|name| clients.contains(*name));
    let even = a.replicas().count().is_multiple_of(2) && (silent || clients.len().is_multiple_of(2));
    (tie_breakers, usize::from(even))
}

pub(super) fn add_tie_breaker(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) {
    let (tie_breakers, needed) = tie_breakers(a, wanted.clients, can_silence(world, a, wanted));
    if tie_breakers.len() < needed
        && let Some(name) = place_tie_breaker(world, a, wanted)
    {
        add_diskless(world, a, name);
    }
}

/// One of three copies is to go: another box gets the tie-breaker first, so that the volume never depends on both
/// that stay. Not with clients, which may break the tie, nor with labels, by which the box that loses its copy may
/// be the better place. Whether one was added.
fn add_early_tie_breaker(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) -> bool {
    let is_due = !a.is_meta() && a.legs.len() == 3 && a.replicas().count() == 3;
    let is_free = wanted.zones.is_none() && wanted.spread.is_none() && wanted.clients.is_empty();
    let on =
        (is_due && is_free && wanted.replicas == 2).then(|| place_tie_breaker(world, a, wanted)).flatten();
    on.filter(|on| world.duty(on) == Duty::Active).map(|on| add_diskless(world, a, on)).is_some()
}

fn add_diskless(world: &World<'_>, a: &mut Assignment, name: BoxName) {
    let (node_id, life) = new_life(world.intent, a);
    a.legs.insert(name, Leg::new(node_id, None, life));
}

/// The next client that has no leg and can have one now; whether there was one.
pub fn add_client(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) -> bool {
    let drbd = wanted.drbd;
    let stays = |name: &BoxName| world.intent.members.get(name).is_some_and(|member| !member.leaving);
    let mut clients = wanted.clients.iter();
    let next = clients.find(|name| drbd.is_9() && stays(name) && may_join(world, a, name, drbd));
    next.map(|name| add_diskless(world, a, name.clone())).is_some()
}

fn is_idle(world: &World<'_>, a: &Assignment, name: &BoxName) -> bool {
    Replica::of(world, a, name).is_some_and(|leg| leg.is_idle())
}

/// The order to take a leg down and remove it.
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
    }
}
