//! The leader's decisions about one volume: its first legs, its settings, and its progress.

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Assignment, Change, Record, Txn, Volume, transfer::Stage},
    mutant,
    refusal::{Errno, Refusal},
    rule,
    values::names::BoxName,
};

use crate::{
    leader::{
        clones, dual_primary, growth, guard, history,
        new_resource::first_assignment,
        passed::{no_place, reasons, remedies},
        place::Wanted,
        replicas::{
            self, add_client, add_replicas, check_tie_breaker, find_places, removal,
            tie_breakers::note_detached,
        },
        sectors, snapshots,
        sync_turns::SyncTurns,
        tuning, unpaused, verify,
        voting::begin_votes,
    },
    world::{
        World,
        links::{has_lost_first_copy, has_up_to_date},
        replica::Replica,
    },
};

/// The changes that are due for this volume.
///
/// # Errors
/// Its group is gone, or it is new and cannot be placed.
pub fn assign_volume(
    world: &World<'_>,
    volume: &Volume,
    drbd: DrbdVersion,
    turns: &mut Option<SyncTurns>,
) -> Result<Txn, Refusal> {
    let Some(size) = volume.size.filter(|_| world.intent.is_deployed(volume)) else { return Ok(Txn::new()) };
    let pool = world.intent.pool_of(volume).ok_or_else(|| lacks_group(volume))?;
    let old = world.intent.assignments.get(&volume.id);
    let mut a = match old {
        Some(a) => a.clone(),
        None => Assignment { unformatted: true, ..first_assignment(world, volume, size)? },
    };

    // A snapshot needs the same sizes and legs on all boxes.
    let awaits_snapshot = snapshots::is_under_way(world.intent, volume);
    take_settings(world, &mut a, volume, drbd, awaits_snapshot);
    note_progress(world, &mut a, volume, drbd);
    if awaits_snapshot {
        return Ok(changed(old, a, Txn::new()));
    }

    let wanted = &Wanted::of(world.intent, volume, &pool, drbd);
    let mut txn = match old {
        _ if a.from.is_some() => Txn::from_iter(clones::drop_lacking(world, &mut a)),
        Some(_) => change_legs(world, &mut a, wanted, turns),
        None => place_first_legs(world, &mut a, volume, wanted).map(|()| Txn::new())?,
    };

    if a.preload.is_some() || old.is_some_and(|old| a.replicas().count() > old.replicas().count()) {
        txn.extend(history::switch_on(world.intent, volume));
    }
    replicas::check_silence(world, &mut a, wanted.clients);
    guard::review(world, &mut a);
    sectors::settle(world, &mut a, volume);
    end_check(world, &mut a);
    verify::repair_unverified(world, &mut a, drbd);
    choose_seed(world, &mut a);
    if mutant::is("drop a leg that is needed") && a.born && old.is_some_and(|old| !old.born) {
        let dropped = a.replicas().last().cloned();
        let gone = dropped.and_then(|name| Some((a.legs.remove(&name)?, name)));
        txn.extend(gone.map(|(leg, name)| Change::Put(Record::Removal(removal(&a, &name, leg)))));
    }
    Ok(changed(old, a, txn))
}

fn lacks_group(volume: &Volume) -> Refusal {
    let Volume { name, group, .. } = volume;
    Refusal::new(
        Errno::NotFound,
        format!("{name}: its group {group} no longer exists; write another into its group file"),
    )
}

/// Copies into the assignment what the operator has set, as far as that is safe now.
fn take_settings(
    world: &World<'_>,
    a: &mut Assignment,
    volume: &Volume,
    drbd: DrbdVersion,
    awaits_snapshot: bool,
) {
    a.unformatted = a.unformatted && volume.filesystem.is_some() && !is_formatted(world, a);
    a.served = volume.wanted_service().is_some();
    note_detached(world, a, &volume.clients);
    verify::advance(world, a, volume, drbd);
    if !awaits_snapshot {
        growth::take_sizes(world, a, volume);
    }
    if must_keep_link_options(world, a) {
        return;
    }

    if !awaits_snapshot {
        let options = world.intent.options_of(volume);
        a.options =
            if replicas::are_compared(world, a, drbd) { options.while_compared(&a.options) } else { options };
    }
    a.two_primaries = dual_primary::is_allowed(world, a, volume, drbd);
}

/// Options, including the permission for two Primaries, do not change while a removed copy is still linked.
///
/// Prevents: that copy's file is rewritten only while it is needed, so the ends of its links disagree. DRBD disconnects them
/// before it has compared the copies.
fn must_keep_link_options(world: &World<'_>, a: &Assignment) -> bool {
    world.intent.removals_of(&a.id).any(|(_, removal)| removal.is_linked())
        && rule::is_on("options do not change while a removed copy is linked")
}

/// A box has made the file system, and is Secondary again.
fn is_formatted(world: &World<'_>, a: &Assignment) -> bool {
    Replica::all(world, a).any(|leg| {
        leg.report().is_some_and(|report| report.formatted.contains(&a.id))
            && leg.resource().is_some_and(|resource| !resource.only_by_daemon)
    })
}

/// Records what the boxes have achieved.
fn note_progress(world: &World<'_>, a: &mut Assignment, volume: &Volume, drbd: DrbdVersion) {
    a.born = a.born || has_up_to_date(world, a) || has_lost_first_copy(world, a);
    if a.born && a.from.take().is_some() {
        growth::take_sizes(world, a, volume);
    }

    a.checksum_resync = a.checksum_resync && unpaused::needs_checksums(world, a, drbd);
    begin_votes(world, a, drbd);
    sectors::settle(world, a, volume);
}

/// Legs and sizes never change at the same time.
fn change_legs(
    world: &World<'_>,
    a: &mut Assignment,
    wanted: &Wanted<'_>,
    turns: &mut Option<SyncTurns>,
) -> Txn {
    let is_resizing = growth::is_resizing(world, a, wanted.drbd);
    let change = if is_resizing { None } else { replicas::change(world, a, wanted, turns) };
    let is_switching =
        a.preload.as_ref().is_some_and(|it| matches!(it.stage, Stage::LastPass | Stage::Exact));
    if change.is_none() && !is_switching {
        growth::raise_pins(world, a, wanted.drbd);
    }
    Txn::from_iter(change)
}

/// A new volume gets all its legs at once, or none.
fn place_first_legs(
    world: &World<'_>,
    a: &mut Assignment,
    volume: &Volume,
    wanted: &Wanted<'_>,
) -> Result<(), Refusal> {
    let (boxes, passed) = find_places(world, a, wanted, wanted.replicas);
    let (name, fit, replicas) = (&volume.name, boxes.len(), wanted.replicas);
    if fit < replicas {
        let (why, next) = (reasons(&passed), remedies(world.intent, volume, &passed, fit));
        let text = format!("{name} cannot be placed: only {fit} of {replicas} replicas fit: {why}; {next}");
        return Err(no_place(&passed, text));
    }

    add_replicas(world.intent, a, &boxes, wanted.pool);
    a.tuned = tuning::for_copies(world, a);
    while add_client(world, a, wanted) {}
    check_tie_breaker(world, a, wanted);
    Ok(())
}

/// DRBD 8.4: votes begin even for a volume that cannot be changed, so that it cannot have a split brain.
pub(super) fn assign_votes(world: &World<'_>, volume: &Volume, drbd: DrbdVersion) -> Txn {
    let Some(old) = world.intent.assignments.get(&volume.id) else { return Txn::new() };
    let mut a = old.clone();
    begin_votes(world, &mut a, drbd);
    changed(Some(old), a, Txn::new())
}

/// Ends `only BOX` once that copy is usable, and a verification once it has a result or lacks a copy.
pub(super) fn end_check(world: &World<'_>, a: &mut Assignment) {
    if let Some(on) = a.goes_on_with() {
        if Replica::of(world, a, on).is_none_or(|copy| copy.can_be_used()) {
            a.check = None;
        }
        return;
    }

    let has_copy = |by: &BoxName| a.replicas().any(|name| name == by);
    if a.replicas().count() < 2 || a.to_check().is_some_and(|(_, by)| !has_copy(by)) {
        a.check = None;
        return;
    }

    let differs_kib = a.to_check().and_then(|(check, by)| {
        let (number, differs_kib) = world.current(by)?.checked.get(&a.id)?;
        (*number == check.number).then_some(*differs_kib)
    });
    if let Some((check, kib)) = a.check.clone().zip(differs_kib) {
        a.check = Some(verify::with_result(world, a, check, kib));
        verify::end_doubt(a);
    }
}

/// Chooses the *seed*: the one box that may declare the first copy UpToDate, and makes the file system.
fn choose_seed(world: &World<'_>, a: &mut Assignment) {
    let next = match a.seed.as_ref().and_then(|seed| Replica::of(world, a, seed)) {
        Some(seed) => replace_absent_seed(&seed).or_else(|| replace_lost_seed(&seed)),
        None => a.replicas().next().cloned(),
    };
    a.seed = next.or_else(|| a.seed.take());
}

/// The first copy exists, but the seed's box has gone away before making the file system: a copy with quorum does that.
/// This needs three legs or more, so that a partitioned seed has no quorum. `running::format` waits for a connected Primary.
///
/// Prevents: the seed's box dies during mkfs, and the volume is never ready.
fn replace_absent_seed(seed: &Replica<'_>) -> Option<BoxName> {
    let Replica { world, a, .. } = seed;
    let is_due = a.born && a.unformatted && a.legs.len() > 2 && !seed.is_heard();
    let next = Replica::copies(world, a).find(|copy| is_due && copy.has_quorum())?;
    rule::is_on("a copy with quorum takes over mkfs from an absent box").then(|| next.on.clone())
}

/// Before the first copy exists, the seed is replaced only if its pool is gone for good. One that is unreachable, or whose
/// disks are late, may have declared its copy, which may be in use.
///
/// Prevents: the seed's disk dies before it has made the first copy, and is released. The volume is never created.
fn replace_lost_seed(seed: &Replica<'_>) -> Option<BoxName> {
    let Replica { world, a, .. } = seed;
    let is_due = !a.born && seed.has_lost_pool();
    let next = Replica::copies(world, a).find(|copy| is_due && copy.vg().is_some())?;
    rule::is_on("another box makes the first copy if the seed's pool is gone").then(|| next.on.clone())
}

/// `txn`, and `new` if that differs from `old`.
pub(super) fn changed(old: Option<&Assignment>, new: Assignment, mut txn: Txn) -> Txn {
    if old != Some(&new) {
        txn.push(Change::Put(Record::Assignment(new)));
    }
    txn
}
