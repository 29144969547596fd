//! PURE: snapshots follow their volume's copies. The leader orders one transfer at a time for each box, records what has
//! arrived, and then has the old boxes drop theirs.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{
        Assignment, Intent, PoolKind, Snapshot, Txn, Volume,
        transfer::{Following, Stage, Transfer},
    },
    level,
    report::{Vg, transfer::Progress},
    values::{
        names::{BoxName, PoolName},
        size::Size,
    },
};

use super::{place::Wanted, replicas::staying, snapshots::keep, sync_turns::SyncTurns};
use crate::world::{
    World,
    history::{Gap, is_history, is_in_place},
    replica::Replica,
    snapshots::is_lost_on,
};

/// A snapshot that a box should have, and has not.
pub struct Missing<'a> {
    /// Which.
    pub snapshot: &'a Snapshot,
    /// The box.
    pub on: &'a BoxName,
    /// Its pool.
    pub pool: &'a PoolName,
    /// Why.
    pub gap: Gap,
}

/// What the copies that stay, and the target of a preload, lack of this volume's snapshots. For each box they are in the
/// order of their transfers: the newest first, but in ZFS the oldest.
pub fn missing<'a>(world: &World<'a>, volume: &'a Volume) -> Vec<Missing<'a>> {
    let Some(a) = world.intent.assignments.get(&volume.id).filter(|a| a.born) else { return Vec::new() };
    let mut snapshots = Vec::from_iter(world.intent.snapshots_of(volume).filter(|it| !is_in_place(a, it)));
    if snapshots.is_empty() {
        return Vec::new();
    }
    snapshots.sort_by_key(|it| (it.at_s, &it.round));

    let mut all = Vec::new();
    for (on, pool) in homes(world, volume, a) {
        let lacking = |snapshot: &&'a Snapshot| {
            Some(Missing { snapshot, on, pool, gap: world.gap(a, snapshot, on, pool)? })
        };
        let mut gaps = Vec::from_iter(snapshots.iter().filter_map(lacking));
        if world.kind(pool) != PoolKind::Zfs {
            gaps.reverse();
        }

        // Without its base, a later one would need even more space.
        let later = gaps.iter_mut().skip_while(|it| it.gap != Gap::NoSpace);
        later.filter(|it| it.gap == Gap::Due).for_each(|it| it.gap = Gap::NoSpace);
        all.append(&mut gaps);
    }
    all
}

fn homes<'a>(world: &World<'a>, volume: &Volume, a: &'a Assignment) -> Vec<(&'a BoxName, &'a PoolName)> {
    let drbd = a.replicas().find_map(|on| world.drbd(on));
    let stay = world
        .intent
        .pool_of(volume)
        .zip(drbd)
        .map(|(pool, drbd)| staying(world, a, &Wanted::of(world.intent, volume, &pool, drbd)));
    let stays = |on| stay.as_ref().is_some_and(|boxes| boxes.contains(on));

    let copies = a.legs.iter().filter_map(|(on, leg)| Some((on, leg.pool.as_ref().filter(|_| stays(on))?)));
    let preloaded = a.preload.iter().filter(|it| it.has_history && !it.is_placed());
    copies.chain(preloaded.map(|it| (&it.to, &it.pool))).collect()
}

/// The snapshots of this volume that a box is yet to get or to drop.
pub fn moving<'a>(world: &World<'a>, volume: &'a Volume) -> Vec<&'a Snapshot> {
    let Some(a) = world.intent.assignments.get(&volume.id) else { return Vec::new() };
    let due = missing(world, volume)
        .into_iter()
        .filter(|it| it.gap == Gap::Due && world.snapshot_lost_on(it.snapshot).is_none());
    let due = BTreeSet::from_iter(due.map(|it| &it.snapshot.round));
    let replicas = world.intent.replicas_of(volume).into();

    let can_drop = |(on, pool)| world.alive.contains(on) && !world.is_pool_broken(on, pool);
    let is_left = |it: &'a Snapshot| {
        it.following.dropped.iter().any(can_drop)
            || !is_in_place(a, it) && !world.surplus_holders(a, it, replicas).is_empty()
    };
    world.intent.snapshots_of(volume).filter(|it| due.contains(&it.round) || is_left(it)).collect()
}

/// A volume gets a new copy: its snapshots from before the upgrade follow from now on.
pub(super) fn switch_on(intent: &Intent, volume: &Volume) -> Txn {
    let is_upgraded = || intent.level() >= level::CURRENT;
    let old = intent
        .snapshots_of(volume)
        .filter(|it| !it.following.is_on && is_history(intent, it) && is_upgraded());
    old.map(|it| {
        keep(Snapshot { following: Following { is_on: true, ..it.following.clone() }, ..it.clone() })
    })
    .collect()
}

/// All that is due now.
pub fn decide(world: &World<'_>) -> Txn {
    let mut turns = None;
    let reviewed = world.intent.snapshots.iter().filter_map(|(key, it)| review(world, key, it, &mut turns));
    let mut txn = Txn::from_iter(reviewed.map(keep));

    let mut intent = world.intent.clone();
    intent.apply(&txn);
    let world = &World { intent: &intent, ..*world };
    let running = intent.snapshots.values().filter_map(|it| it.following.transfer.as_ref());
    let ends =
        running.map(|it| [&it.from, &it.to]).filter(|ends| ends.iter().all(|on| world.alive.contains(*on)));
    let mut busy = BTreeSet::from_iter(ends.flatten().cloned());
    for volume in intent.volumes.values().filter(|_| !intent.snapshots.is_empty()) {
        txn.extend(next(world, volume, &mut busy, &mut turns).into_iter().map(keep));
    }
    txn
}

/// The record after what the boxes report of its transfer and its dropped LVs. None: it is unchanged.
fn review(world: &World<'_>, key: &str, old: &Snapshot, turns: &mut Option<SyncTurns>) -> Option<Snapshot> {
    let mut new = old.following.is_busy().then(|| old.clone())?;
    let has_left = |on: &BoxName| {
        !world.intent.members.contains_key(on)
            || world.current(on).is_some_and(|report| report.left.contains(&Following::dropped_key(key)))
    };
    new.following.dropped.retain(|on, _| !has_left(on));

    if let Some(it) = new.following.transfer.take() {
        let now = world.progress(&it.to, &old.of).filter(|now| old.lv_names().any(|name| name == now.lv));
        let is_there = |vg: &Vg| old.lv_names().all(|name| vg.snapshots.contains_key(&name));
        if old.is_kept() && world.vg(&it.to, &it.pool).is_some_and(is_there) {
            arrive(world, &mut new, &it);
        } else if !is_still_due(world, old, &it)
            || now.is_some_and(|now| now.lacks_space || now.keeps_failing())
        {
            cancel(world, &mut new, &it, now);
        } else {
            let is_paused = yields(world, [&it.from, &it.to], turns);
            new.following.transfer = Some(Box::new(Transfer { is_paused, ..*it }));
        }
    }
    (new != *old).then_some(new)
}

fn is_still_due(world: &World<'_>, snapshot: &Snapshot, it: &Transfer) -> bool {
    let is_it = |one: &Missing<'_>| {
        (&one.snapshot.round, one.on, one.pool, one.gap) == (&snapshot.round, &it.to, &it.pool, Gap::Due)
    };
    let has_source = snapshot.on.contains_key(&it.from)
        && !world.is_evicted(&it.from)
        && !is_lost_on(world, snapshot, &it.from)
        && !world.is_snapshot_on_lost_disk(snapshot, &it.from);
    has_source
        && !world.is_pool_broken(&it.to, &it.pool)
        && world
            .intent
            .volume_with(&snapshot.of)
            .is_some_and(|volume| missing(world, volume).iter().any(is_it))
}

/// The target may have some devices of it by now.
fn cancel(world: &World<'_>, snapshot: &mut Snapshot, it: &Transfer, now: Option<&Progress>) {
    snapshot.following.dropped.insert(it.to.clone(), it.pool.clone());
    snapshot.following.failed_from = now.is_some_and(Progress::keeps_failing).then(|| it.from.clone());
    // A preload gives up its whole history instead.
    if now.is_some_and(|now| now.lacks_space) && world.kind(&it.pool) == PoolKind::Thin {
        snapshot.following.needs.insert(it.to.clone(), it.room.plus(Size(it.room.bytes() / 8 + 1)));
    }
}

fn arrive(world: &World<'_>, snapshot: &mut Snapshot, it: &Transfer) {
    let following = &mut snapshot.following;
    following.origins.insert(it.to.clone(), following.origin(&it.from).clone());
    following.needs.remove(&it.to);
    following.failed_from = None;
    following
        .dropped
        .extend(snapshot.on.insert(it.to.clone(), it.pool.clone()).map(|old| (it.to.clone(), old)));

    // The new LV may be larger than the source's, and a clone without pins would take all of it.
    for nr in Vec::from_iter(snapshot.resource.devices.keys().copied()) {
        let name = snapshot.lv_name(nr);
        let lvs = snapshot.on.iter().filter_map(|(on, pool)| world.vg(on, pool)?.snapshots.get(&name));
        let length = lvs.map(|lv| snapshot.resource.data_in(nr, lv.size)).min();
        snapshot.resource.pins.extend(length.map(|length| (nr, length)));
    }
}

/// A transfer waits while one of its boxes takes part in a resync.
///
/// Prevents: a box dies during a drain. The snapshots take half of the disks' time, and healing takes twice as long.
fn yields(world: &World<'_>, ends: [&BoxName; 2], turns: &mut Option<SyncTurns>) -> bool {
    let turns = turns.get_or_insert_with(|| SyncTurns::now(world));
    ends.into_iter().any(|on| turns.is_syncing(on))
}

/// The volume's next transfer. When none is left, its surplus copies of snapshots are dropped: until then they are bases.
fn next(
    world: &World<'_>,
    volume: &Volume,
    busy: &mut BTreeSet<BoxName>,
    turns: &mut Option<SyncTurns>,
) -> Vec<Snapshot> {
    let Some(a) = world.intent.assignments.get(&volume.id) else { return Vec::new() };
    let snapshots = || world.intent.snapshots_of(volume);
    if snapshots().any(|it| it.following.transfer.is_some()) {
        return Vec::new();
    }

    let can_start = |it: &Missing<'_>| {
        it.gap == Gap::Due && world.alive.contains(it.on) && !world.senders(it.snapshot, it.pool).is_empty()
    };
    let mut due = missing(world, volume);
    due.retain(can_start);
    due.dedup_by_key(|it| it.on);
    if !due.is_empty() {
        return Vec::from_iter(due.iter().find_map(|first| order(world, a, first, busy, turns)));
    }

    let replicas = world.intent.replicas_of(volume).into();
    let drop = |old: &Snapshot| {
        let mut surplus = world.surplus_holders(a, old, replicas).into_iter();
        let on = surplus.find(|on| !old.following.dropped.contains_key(*on))?;
        let mut new = world.intent.user_of(volume, old).is_none().then(|| old.clone())?;
        new.following.dropped.extend(new.on.remove_entry(on));
        new.following.origins.remove(on);
        Some(new)
    };
    snapshots().filter(|it| !is_in_place(a, it)).filter_map(drop).collect()
}

/// The record with its transfer, if that can start now.
fn order(
    world: &World<'_>,
    a: &Assignment,
    Missing { snapshot, on, pool, .. }: &Missing<'_>,
    busy: &mut BTreeSet<BoxName>,
    turns: &mut Option<SyncTurns>,
) -> Option<Snapshot> {
    let vg = world
        .vg(on, pool)
        .filter(|vg| vg.missing_pvs == 0 && !snapshot.following.dropped.contains_key(*on))?;
    let is_ready = match &a.preload {
        Some(preload) if preload.takes_history(on) => preload.stage == Stage::History,
        Some(_) | None => Replica::of(world, a, on).is_some_and(|copy| copy.is_up_to_date()),
    };
    let from = source(world, a, snapshot, on, pool).filter(|_| is_ready)?;
    if busy.contains(from) || busy.contains(*on) || yields(world, [from, on], turns) {
        return None;
    }

    let mut new = (*snapshot).clone();
    let (to, pool) = ((*on).clone(), (*pool).clone());
    if snapshot.lv_names().any(|name| vg.snapshots.contains_key(&name)) {
        // The box has rejoined with its disks. Nobody knows where these LVs come from.
        new.following.dropped.insert(to, pool);
    } else {
        busy.extend([from.clone(), to.clone()]);
        let transfer = Transfer { from: from.clone(), to, pool, room: vg.history_room(), is_paused: false };
        new.following.transfer = Some(Box::new(transfer));
    }
    Some(new)
}

/// Preferably the box that the copy leaves: its disks are idle, and backups that were made from there can continue.
fn source<'s>(
    world: &World<'_>,
    a: &Assignment,
    snapshot: &'s Snapshot,
    to: &BoxName,
    pool: &PoolName,
) -> Option<&'s BoxName> {
    world.senders(snapshot, pool).into_iter().min_by_key(|on| {
        let copy = Replica::of(world, a, on).filter(Replica::has_copy);
        let leaves = copy.is_none() || a.preload.as_ref().is_some_and(|it| &it.from == *on);
        (
            snapshot.following.failed_from.as_ref() == Some(on),
            *on == to,
            !leaves,
            copy.is_some_and(|it| it.is_in_use()),
        )
    })
}
