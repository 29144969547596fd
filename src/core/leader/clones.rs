//! PURE: volumes that are made of a snapshot, and volumes that go back to one.
//!
//! Both get a new resource, whose first copies are made on boxes that have the snapshot and are declared
//! equal, unless the snapshot's copies differ. A snapshot's DRBD metadata is never used again: with it an old and a new copy could both call
//! themselves UpToDate. And one that goes back gets a new id, port and minor, so a copy of before, on a box
//! that was away, cannot even connect: it is removed like that of any volume that is gone.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    backup::is_temporary,
    drbd::DrbdVersion,
    intent::{Assignment, Change, Duty, Pool, Record, Rollback, Round, Snapshot, SnapshotState, Txn, Volume},
    layout::EVEN,
    mutant,
    refusal::{Errno, Refusal},
    storage::{lv_sizes::lvs_size_for, thin::OVERCOMMIT_PERCENT},
    values::{
        names::{BoxName, PoolName},
        size::Size,
    },
};

use super::{
    guard,
    new_resource::{first_assignment, gets_exact_name},
    place::Wanted,
    replicas::{add_client, add_replicas, check_tie_breaker, find_places, take_leg},
    sectors,
    snapshots::is_rolling_back,
    trash::put_away,
    tuning,
};
use crate::world::{
    World,
    replica::Replica,
    snapshots::{lvs_on, vg_of},
    usage::opener,
};

/// The resource of a volume that begins as this snapshot. `old`: the one that it replaces, whose room it gets.
pub fn assignment(
    world: &World<'_>,
    volume: &Volume,
    snapshot: &Snapshot,
    old: Option<&Assignment>,
    drbd: DrbdVersion,
) -> Result<Assignment, Refusal> {
    let refuse = |errno, why: String| {
        Refusal::new(errno, format!("{} cannot be made from \"{}\": {why}", volume.name, snapshot.name))
    };
    if snapshot.resource.drbd.is_9() != drbd.is_9() {
        let why = "the snapshot was taken with another DRBD version, whose metadata size differs; copy it with \
             holdfast send and receive";
        return Err(refuse(Errno::NotSupported, why.to_owned()));
    }
    let forced_blocks = snapshot.resource.forced_blocks;
    let block_bytes = sectors::common(world, snapshot.on.iter())
        .filter(|_| !forced_blocks)
        .unwrap_or(snapshot.resource.block_bytes);
    if let Some(asked) = volume.sector_size.bytes().filter(|asked| old.is_none() && *asked != block_bytes) {
        let why = format!(
            "the snapshot has {block_bytes}-byte sectors, not {asked}; to accept that: echo auto > \
             volumes/{}/sector-size",
            volume.name
        );
        return Err(refuse(Errno::Invalid, why));
    }
    let mut more = snapshot.resource.devices.clone();
    let size = more.remove(&0).unwrap_or_default();
    let mut a = Assignment {
        more,
        pins: snapshot.resource.pins.clone(),
        // Larger metadata would lie over the end of its data.
        peers: snapshot.resource.peers,
        block_bytes,
        forced_blocks,
        options: world.intent.options_of(volume),
        from: Some(Snapshot::key(&snapshot.of, &snapshot.round)),
        ..first_assignment(world, volume, size)?
    };
    let old_pool = |on: &BoxName| old.and_then(|old| old.legs.get(on)?.pool.as_ref());
    // A rollback was promised its room when it was accepted.
    let is_accepted = old.and_then(|old| world.intent.volume_of(old)).is_some_and(is_rolling_back);
    let needed = lvs_size_for(&a, drbd);
    let why_not = |on: &BoxName, pool: &PoolName| {
        why_not_on(world, snapshot, on, pool, if old_pool(on) == Some(pool) { Size(0) } else { needed })
    };
    let mut places: Vec<_> = snapshot.on.iter().filter(|(on, pool)| why_not(on, pool).is_none()).collect();
    if places.is_empty() && is_accepted {
        places.extend(
            snapshot.on.iter().find(|(on, pool)| why_not_on(world, snapshot, on, pool, Size(0)).is_none()),
        );
    }
    // Where the volume is to be elsewhere, its copies move afterwards.
    let is_unnamed = |on: &BoxName| volume.named().is_some_and(|named| !named.contains(on));
    places.sort_by_cached_key(|(on, pool)| {
        let load = world.usage(on, pool).unwrap_or_default().load();
        (is_unnamed(on), world.duty(on) != Duty::Active, old_pool(on).is_none(), load)
    });
    let Some((_, pool)) = places.first().copied() else {
        let (causes, mut ways): (Vec<_>, Vec<_>) =
            snapshot.on.iter().filter_map(|(on, pool)| why_not(on, pool)).unzip();
        ways.dedup();
        let why = format!(
            "a clone must start on a box that has the snapshot, but {}; {}",
            causes.join(", and "),
            ways.join(", or ")
        );
        return Err(refuse(Errno::NoSpace, why));
    };
    let wanted = Wanted::of(world.intent, volume, pool, drbd);
    for (on, pool) in places.into_iter().take(wanted.replicas) {
        add_replicas(world.intent, &mut a, std::slice::from_ref(on), pool);
    }
    let seed = a.replicas().next().cloned();
    a.seed = seed;
    a.checksum_resync = !snapshot.copies.are_identical() && a.replicas().count() > 1;
    a.tuned = tuning::for_copies(world, &a);
    while add_client(world, &mut a, &wanted) {}
    check_tie_breaker(world, &mut a, &wanted);
    guard::review(world, &mut a);
    Ok(a)
}

/// The boxes that a new clone moves on to, if the pools with its snapshot cannot hold all that they promise, and others are
/// clearly emptier. It shares no space with the snapshot there. Not on DRBD 8.4, where a move leaves one usable copy, and
/// only boxes with a copy can use the volume.
pub(super) fn emptier_boxes(
    world: &World<'_>,
    volume: &Volume,
    a: &Assignment,
    drbd: DrbdVersion,
) -> Option<BTreeSet<BoxName>> {
    let pool = world
        .intent
        .pool_of(volume)
        .filter(|_| drbd.is_9() && volume.named().is_none() && !is_temporary(volume.name.as_str()))?;
    let (wanted, size) = (Wanted::of(world.intent, volume, &pool, drbd), lvs_size_for(a, drbd));
    let usage = |on: &BoxName| world.usage(on, &pool).unwrap_or_default().with_copy(size, Size(0));
    let is_overcommitted = |on: &BoxName| usage(on).used.plus(usage(on).unwritten) > usage(on).size;
    if a.replicas().count() != wanted.replicas || !a.replicas().any(is_overcommitted) {
        return None;
    }

    let best = BTreeSet::from_iter(
        find_places(world, &Assignment { legs: BTreeMap::new(), ..a.clone() }, &wanted, wanted.replicas).0,
    );
    let (now, then) = (wanted.layout(world, a.replicas()).rate(), wanted.layout(world, &best).rate());
    let moves = a.replicas().filter(|on| !best.contains(*on)).count() as u64;
    (best.len() == wanted.replicas && then.risk() <= now.risk() && then.cost + moves * EVEN < now.cost)
        .then_some(best)
}

/// Why a box cannot make a first copy that takes `needed` of the snapshot's pool, and the way out.
fn why_not_on(
    world: &World<'_>,
    snapshot: &Snapshot,
    on: &BoxName,
    pool: &PoolName,
    needed: Size,
) -> Option<(String, String)> {
    if !world.alive.contains(on) {
        return Some((format!("{on} is away"), format!("bring {on} back")));
    }
    let Some(room) = world.room(on, pool).filter(|_| can_begin(world, snapshot, on)) else {
        let why = if world.is_leaving(on) { "is being removed" } else { "cannot read it" };
        return Some((format!("{on} {why}"), "see health".to_owned()));
    };
    if vg_of(world, snapshot, on).and_then(|vg| vg.thin).is_some_and(|thin| thin.full) {
        return Some((
            format!("pool {pool} is full on {on}"),
            format!("{}, or rmdir a snapshot", world.how_to_enlarge(on, pool)),
        ));
    }
    let can_rise = |it: &Pool| it.kind.is_thin() && it.overcommit() < OVERCOMMIT_PERCENT;
    let promise = if world.intent.pools.get(pool).is_some_and(can_rise) {
        format!("raise pools/{pool}/overcommit, or ")
    } else {
        String::new()
    };
    (room < needed).then(|| {
        (
            format!(
                "{on} has {} available in pool {pool}, {} needed",
                room.beside(needed),
                needed.beside(room)
            ),
            format!(
                "{promise}move other volumes away (mv volumes/VOL/on/BOX volumes/VOL/on/OTHER), or add disks"
            ),
        )
    })
}

/// The box stays, and says that it has the snapshot.
fn can_begin(world: &World<'_>, snapshot: &Snapshot, on: &BoxName) -> bool {
    world.intent.staying().any(|member| &member.name == on) && lvs_on(world, snapshot, on).is_some()
}

/// A box lost the snapshot before it made its first copy of it: the others begin without that one. If there is no
/// other, a box that has the snapshot takes its place.
pub(super) fn drop_lacking(world: &World<'_>, a: &mut Assignment) -> Option<Change> {
    let source = world.intent.source_of(a)?;
    let lacks = |copy: &Replica<'_>| !source.on.contains_key(copy.on) && copy.has_no_lv();
    let on = Replica::copies(world, a).find(lacks)?.on.clone();
    if a.replicas().count() == 1 {
        let (other, pool) = source.on.iter().find(|(other, _)| can_begin(world, source, other))?;
        add_replicas(world.intent, a, std::slice::from_ref(other), pool);
    }
    take_leg(a, &on).map(|removal| Change::Put(Record::Removal(removal.unlinked())))
}

/// The next step of a volume that goes back; None: it does not, or waits for its snapshots.
pub(super) fn roll_back(world: &World<'_>, volume: &Volume, drbd: DrbdVersion) -> Option<Txn> {
    let Some(Rollback::Waits { to, after }) = volume.rollback.as_deref() else { return None };
    if world.intent.taking().any(|s| s.resource.id == volume.id) {
        return None;
    }
    let find = |round| world.intent.snapshots.get(&Snapshot::key(volume.first_id(), round));
    let to = find(to).filter(|snapshot| snapshot.state == SnapshotState::Ready).ok_or("its snapshot is gone");
    let at_s = find(after).map_or(0, |undo| undo.at_s);
    let result = match find(after).map(|snapshot| &snapshot.state) {
        Some(SnapshotState::Taking) => return None,
        Some(SnapshotState::Ready) => {
            to.map_err(str::to_owned).and_then(|to| replace(world, volume, to, after, at_s, drbd))
        }
        Some(SnapshotState::Failed(why)) => Err(format!("the undo snapshot failed ({why})")),
        Some(SnapshotState::Removed) | None => Err("the undo snapshot was removed".to_owned()),
    };
    Some(result.unwrap_or_else(|why| {
        vec![Change::Put(Record::Volume(Volume {
            rollback: Some(Rollback::Failed(why).into()),
            ..volume.clone()
        }))]
    }))
}

/// The volume begins anew as this snapshot, under this id. What it had goes to the trash where that can be:
/// somebody may have opened it since any box last said so. `at_s`: seconds since 1970.
pub(super) fn replace(
    world: &World<'_>,
    volume: &Volume,
    to: &Snapshot,
    id: &Round,
    at_s: u64,
    drbd: DrbdVersion,
) -> Result<Txn, String> {
    let old = world.intent.assignments.get(&volume.id).ok_or("it has no copies yet")?;
    if let Some(on) = opener(world, old, volume) {
        return Err(format!("it was opened on {on} meanwhile"));
    }
    replace_unused(world, volume, old, to, id, at_s, drbd)
}

/// The same where the caller knows that `old` is not in use, or the operator gives up what is written to it.
pub(super) fn replace_unused(
    world: &World<'_>,
    volume: &Volume,
    old: &Assignment,
    to: &Snapshot,
    id: &Round,
    at_s: u64,
    drbd: DrbdVersion,
) -> Result<Txn, String> {
    let (mut new, removed) = volume.start_over(id);
    let mut a = assignment(world, &new, to, Some(old), drbd).map_err(|refusal| refusal.text)?;
    if mutant::is("go back under the old id") {
        let a = Assignment { born: false, from: a.from, ..old.clone() };
        return Ok([Record::Volume(Volume { rollback: None, ..volume.clone() }), Record::Assignment(a)]
            .map(Change::Put)
            .into());
    }
    let mut txn = put_away(world, &removed, old, at_s);
    txn.push(Change::Delete(Record::Assignment(old.clone()).key()));
    let mut after = world.intent.clone();
    after.apply(&txn);
    if opener(world, old, volume).is_none() && gets_exact_name(&World { intent: &after, ..*world }, &new) {
        (a.resource, a.called) = (new.name.to_string(), None);
    }
    if has_moved_since(world, volume, old, &a) {
        (new.aim, new.aim_is_automatic) = (Some(old.replicas().cloned().collect()), false);
    }
    txn.extend([Record::Volume(new), Record::Assignment(a)].map(Change::Put));
    Ok(txn)
}

/// The volume is healthy, and starts over on other boxes than it is on. Its copies then move back.
fn has_moved_since(world: &World<'_>, volume: &Volume, old: &Assignment, new: &Assignment) -> bool {
    volume.named().is_none()
        && old.replicas().count() == usize::from(world.intent.replicas_of(volume))
        && Replica::copies(world, old).all(|copy| copy.is_up_to_date())
        && !old.replicas().eq(new.replicas())
}
