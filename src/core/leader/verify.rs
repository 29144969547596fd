//! Scheduled verification: which volume is next, and when it gives way. A copy that went down during a resync is verified in
//! the same way, at once, and then repaired.
//!
//! Its position and the time of the last result are in the assignment, so a new leader continues where the old one stopped.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{DrbdVersion, Resource},
    intent::{Assignment, Change, Check, Checking, Record, Txn, VerifyPass, Volume},
    values::size::Size,
};

use super::{snapshots::is_to_grow, sync_turns::SyncTurns};
use crate::world::{
    World,
    differences::{has_failing_disk, may_be_from_guest},
    links::is_whole,
    replica::Replica,
};

/// Begins or resumes the verification that has waited longest, unless one is running. A volume that has to give way holds
/// up no other. Differences that no guest explains stay known until somebody repairs them.
/// `is_urgent`: only volumes with an unverified copy count, so that they wait for no other.
pub fn next(world: &World<'_>, drbd: DrbdVersion, now_s: u64, is_urgent: bool) -> Option<Assignment> {
    let all = || world.intent.assignments.values().filter(|a| !is_urgent || !a.unverified.is_empty());
    if all().any(|a| a.to_verify().is_some() && is_whole(world, a, drbd)) {
        return None;
    }
    let mut syncs = None;
    let due = all().filter_map(|a| {
        let volume = world.intent.volume_of(a).filter(|volume| is_wanted(world, a, volume))?;
        let last_s = a.check.as_ref().map_or(volume.check_from_s, |check| check.at_s);
        let is_due = a.pass.is_some()
            || !a.unverified.is_empty() && !awaits_repair(a)
            || now_s.abs_diff(last_s) >= world.intent.check_every_s(volume)?;
        let may_run = is_due
            && !gives_way(world, a, volume, drbd)
            && syncs.get_or_insert_with(|| SyncTurns::now(world)).are_idle(a);
        may_run.then_some((a, last_s))
    });
    let (a, _) = due.min_by_key(|(a, last_s)| (a.pass.is_none(), *last_s))?;
    #[allow(clippy::cast_possible_truncation)] // it only has to differ from the last
    let number = now_s as u32;
    let pass = a.pass.unwrap_or(VerifyPass { at_s: now_s, done: Size(0), number, paused: true });
    let pass = VerifyPass { number: pass.number.wrapping_add(1), paused: false, ..pass };
    Some(Assignment { pass: Some(pass), ..a.clone() })
}

/// Takes the result of a slice, and pauses or drops the verification if anything else is asked of the volume.
pub(super) fn advance(world: &World<'_>, a: &mut Assignment, volume: &Volume, drbd: DrbdVersion) {
    let Some(mut pass) = a.pass else { return };
    if !is_wanted(world, a, volume) {
        let runs = Replica::all(world, a).filter_map(|leg| leg.resource()).any(Resource::is_verify_source);
        a.pass = runs.then_some(VerifyPass { paused: true, ..pass });
        return;
    }
    let reported = a.to_verify().and_then(|(.., by)| world.current(by)?.checked.get(&a.id).copied());
    if let Some((number, kib)) = reported.filter(|(number, _)| *number == pass.number) {
        // The first difference ends it, unless a guest explains that. A repair verifies everything.
        let goes_on = kib == 0 || may_be_from_guest(world, a);
        let done = pass.slice_end(a.largest_device()).filter(|_| goes_on);
        if kib > 0 || done.is_none() {
            a.check = Some(result_so_far(world, a, pass, kib));
        }
        let Some(done) = done else {
            a.pass = None;
            return end_doubt(a);
        };

        let paused = !SyncTurns::now(world).are_idle(a);
        pass = VerifyPass { done, number: number.wrapping_add(1), paused, ..pass };
    }
    pass.paused |= gives_way(world, a, volume, drbd);
    a.pass = Some(pass);
}

/// The check, after it has found that this much differs.
pub(super) fn with_result(world: &World<'_>, a: &Assignment, check: Check, kib: u64) -> Check {
    let automatic = check.automatic || check.what == Checking::Verify && !a.unverified.is_empty();
    Check {
        differs_kib: Some(kib),
        on_failing_disk: kib > 0 && has_failing_disk(world, a),
        automatic,
        ..check
    }
}

/// After a verification or a repair has ended: the copies are verified, unless they are to be repaired.
pub(super) fn end_doubt(a: &mut Assignment) {
    if !awaits_repair(a) || a.replicas().all(|on| a.unverified.contains(on)) {
        a.unverified.clear();
    }
}

/// The verification of an unverified copy has found differences, and no resync has overwritten a verified copy since.
fn awaits_repair(a: &Assignment) -> bool {
    let is_finding = |check: &Check| check.automatic && check.what == Checking::Verify && check.differs();
    a.check.as_ref().is_some_and(|check| is_finding(check) && check.overwritten.is_empty())
}

/// Records the copies that their boxes report as interrupted. A verification starts over for them.
pub(super) fn note_interrupted(world: &World<'_>) -> Txn {
    let mut changed = BTreeMap::new();
    for (on, report) in world.alive.iter().filter_map(|on| Some((on, world.reports.get(on)?))) {
        let told = report.interrupted.iter().filter_map(|id| world.intent.assignments.get(id));
        for a in told.filter(|a| a.awaits_note_of(on) && can_resolve(world, a)) {
            let a = changed.entry(&a.id).or_insert_with(|| Assignment { pass: None, ..a.clone() });
            a.unverified.insert(on.clone());
        }
    }
    changed.into_values().map(|a| Change::Put(Record::Assignment(a))).collect()
}

/// There is a second copy, and no earlier difference waits for the operator, whose repair covers all copies.
fn can_resolve(world: &World<'_>, a: &Assignment) -> bool {
    let needs_operator = |check: &Check| check.differs() && !awaits_repair(a) && !may_be_from_guest(world, a);
    a.replicas().count() > 1 && !a.check.as_ref().is_some_and(needs_operator)
}

/// Begins the repair of unverified copies that differ, from the Primary's copy if that is verified. On DRBD 8.4 the source
/// has to be Primary, so it waits while another box is.
pub(super) fn repair_unverified(world: &World<'_>, a: &mut Assignment, drbd: DrbdVersion) {
    let copies = BTreeSet::from_iter(a.replicas().filter(|_| can_resolve(world, a)).cloned());
    a.unverified.retain(|on| copies.contains(on));
    if a.unverified.is_empty() || a.pass.is_some() || !awaits_repair(a) {
        return;
    }

    let is_blocked =
        !drbd.is_9() && Replica::copies(world, a).any(|it| a.unverified.contains(it.on) && it.is_in_use());
    let sources = Replica::copies(world, a).filter(|copy| !a.unverified.contains(copy.on) && !is_blocked);
    if let Some((source, found)) = sources.max_by_key(Replica::is_in_use).zip(a.check.as_ref()) {
        let repair = Check::new(Checking::From(source.on.clone()), found.number.wrapping_add(1), found.at_s);
        a.check = Some(Check { automatic: true, ..repair });
    }
}

/// DRBD's count includes the earlier slices, unless a reconnect has cleared its marks. So the highest count is a lower bound.
pub(super) fn result_so_far(world: &World<'_>, a: &Assignment, pass: VerifyPass, kib: u64) -> Check {
    let earlier = a.check.as_ref().filter(|check| check.is_of(pass));
    let overwritten = earlier.map(|check| check.overwritten.clone()).unwrap_or_default();
    let check = Check { overwritten, ..Check::new(Checking::Verify, pass.number, pass.at_s) };
    with_result(world, a, check, kib.max(earlier.and_then(|check| check.differs_kib).unwrap_or_default()))
}

/// The group or an unverified copy asks for it, no repair is due, and the operator has neither cancelled it nor
/// replaced it with a request.
fn is_wanted(world: &World<'_>, a: &Assignment, volume: &Volume) -> bool {
    let cancels =
        |check: &Check| check.what == Checking::None && a.pass.is_some_and(|pass| check.is_of(pass));
    let needs_repair = |check: &Check| check.differs() && !may_be_from_guest(world, a);
    let is_past = |check: &Check| check.differs_kib.is_some() && !cancels(check) && !needs_repair(check);
    (world.intent.check_every_s(volume).is_some() || !a.unverified.is_empty())
        && a.replicas().count() > 1
        && a.check.as_ref().is_none_or(is_past)
}

/// Its size, options or legs are about to change, or one of its boxes is missing.
fn gives_way(world: &World<'_>, a: &Assignment, volume: &Volume, drbd: DrbdVersion) -> bool {
    let is_ready = |copy: Replica<'_>| copy.running().is_some_and(|(_, device)| !a.is_larger_than(device));
    is_to_grow(a, volume)
        || a.options != world.intent.options_of(volume)
        || !is_whole(world, a, drbd)
        || !Replica::copies(world, a).all(is_ready)
}
