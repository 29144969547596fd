//! Requests that would spoil an accepted snapshot, clone or rollback, and cannot wait behind it.
//!
//! Most can wait: `assign` leaves the size, legs and options of a volume alone meanwhile. The others are known by
//! what they would commit, so a new kind of request is covered too.

use holdfast_model::{
    intent::{Assignment, Change, Checking, Intent, LiveClone, Record, Snapshot, Txn},
    refusal::{Errno, Refusal},
    values::names::{BoxName, VolumeName},
    wish::Wish,
};

use super::refuse;
use crate::{
    leader::snapshots::{is_rolling_back, may_leave},
    world::World,
};

/// EBUSY if `txn`, which grants `wish`, would spoil one.
pub(super) fn check(world: &World<'_>, wish: &Wish, txn: &Txn) -> Result<(), Refusal> {
    let intent = world.intent;
    // The recovery of a stopped volume comes before its snapshots and clones.
    let is_recovery = matches!(wish, Wish::Check(_, Checking::Only(_) | Checking::Force(_)));
    if let Some((source, clone)) =
        txn.iter().filter(|_| !is_recovery).find_map(|change| orphaned_clone(intent, change))
    {
        return refuse(
            Errno::Busy,
            format!("{clone} is being made from \"{source}\": holdfast wait {clone}, then try again"),
        );
    }
    if intent.snapshots.is_empty() {
        return Ok(());
    }
    if let Wish::SetRole(name, on, true) = wish
        && intent.volumes.get(name).is_some_and(is_rolling_back)
    {
        return refuse(
            Errno::Busy,
            format!(
                "{name} is being rolled back: to wait for that and then make it Primary, run holdfast wait \
                 --primary {name} on {on}"
            ),
        );
    }
    let mut after = intent.clone();
    after.apply(txn);
    let spoiled = after.taking().find(|s| is_spoiled(intent, &after, s));
    if let Some((s, a)) = spoiled.and_then(|s| Some((s, intent.assignments.get(&s.resource.id)?))) {
        let name = format!("{}@{}", a.name(), s.name);
        return refuse(
            Errno::Busy,
            format!(
                "\"{name}\" is being taken, and this request would make that snapshot fail: holdfast wait \
                 {name}, then try again"
            ),
        );
    }
    if is_recovery {
        return Ok(());
    }
    check_thick(world, &World { intent: &after, ..*world }, txn)
}

/// The volume that loses its data by this change, and a live clone that still waits for that data.
fn orphaned_clone<'a>(intent: &'a Intent, change: &Change) -> Option<(&'a VolumeName, &'a VolumeName)> {
    let Change::Delete(key) = change else { return None };
    let source = intent.volume_of(intent.assignments.get(key.strip_prefix("assignment/")?)?)?;
    let waits = |clone: &LiveClone| &clone.of == source.first_id() && clone.failure.is_none();
    let clone = intent.volumes.values().find(|volume| volume.live_clone.as_deref().is_some_and(waits))?;
    Some((&source.name, &clone.name))
}

/// Its round loses a volume, or its resource gets other legs, other addresses or a resync.
fn is_spoiled(before: &Intent, after: &Intent, snapshot: &Snapshot) -> bool {
    let volumes = |intent: &Intent| intent.taking().filter(|s| s.round == snapshot.round).count();
    let [Some(old), Some(new)] = [before, after].map(|intent| intent.assignments.get(&snapshot.resource.id))
    else {
        return false;
    };
    let addresses =
        |intent: &Intent, on| intent.members.get(on).map(|member| (member.address, member.second));
    let resyncs =
        |a: &Assignment| a.to_check().is_some_and(|(check, _)| matches!(check.what, Checking::From(_)));
    volumes(after) < volumes(before)
        || old.legs != new.legs
        || resyncs(new) && !resyncs(old)
        || old.legs.keys().any(|on| addresses(before, on) != addresses(after, on))
}

/// A snapshot in a thick pool is removed with the copy that it was taken of. On a box that is away it holds up nothing.
fn check_thick(before: &World<'_>, after: &World<'_>, txn: &Txn) -> Result<(), Refusal> {
    let intent = after.intent;
    let is_for_all =
        txn.iter().any(|change| matches!(change, Change::Put(Record::Group(_) | Record::Member(_))));
    let named = txn.iter().filter_map(|change| {
        if let Change::Put(Record::Volume(volume)) = change { Some(volume) } else { None }
    });
    for new in named.chain(intent.volumes.values().take_while(|_| is_for_all)) {
        let Some(old) = before.intent.volumes.get(&new.name) else { continue };
        for s in intent.snapshots_of(new).filter(|s| s.is_kept()) {
            let drbd = s.resource.drbd;
            let leaves = |on: &BoxName| {
                before.alive.contains(on)
                    && may_leave(after, new, on, drbd)
                    && !may_leave(before, old, on, drbd)
            };
            if let Some((on, _)) = s.on.iter().find(|(on, pool)| !intent.is_thin(pool) && leaves(on)) {
                return refuse(
                    Errno::Busy,
                    format!(
                        "the copy of {0} on {on} has to stay while it has a snapshot in a thick pool: rmdir volumes/{0}/snapshots/{1} first",
                        new.name, s.name
                    ),
                );
            }
        }
    }
    Ok(())
}
