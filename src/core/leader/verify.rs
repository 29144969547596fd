//! Scheduled verification: which volume is next, and when it gives way.
//!
//! Its position and the time of the last result are in the assignment, so a new leader continues where the old one stopped.

use super::{snapshots::is_to_grow, sync_turns::SyncTurns};
use crate::core::{
    model::{
        drbd::{DrbdVersion, Resource},
        intent::{Assignment, Check, Checking, VerifyPass, Volume},
        values::size::Size,
    },
    world::{World, links::is_whole, replica::Replica},
};

/// The first [level](crate::core::model::report::Report::level) that verifies in slices.
const SINCE_LEVEL: u32 = 9;

/// Begins or resumes the verification that has waited longest, unless one is running. A volume that has to give way holds
/// up no other. Known differences stay known until somebody repairs them.
pub fn next(world: &World<'_>, drbd: DrbdVersion, now_s: u64) -> Option<Assignment> {
    let all = || world.intent.assignments.values();
    if all().any(|a| a.to_verify().is_some() && is_whole(world, a, drbd)) {
        return None;
    }
    let mut syncs = None;
    let due = all().filter_map(|a| {
        let volume = world.intent.volume_of(a).filter(|volume| is_wanted(world, a, volume))?;
        let last_s = a.check.as_ref().map_or(volume.check_from_s, |check| check.at_s);
        let is_due = a.pass.is_some() || now_s.abs_diff(last_s) >= world.intent.check_every_s(volume)?;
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
        // The first difference ends it, because a reconnect would clear DRBD's marks. A repair verifies everything.
        let Some(done) = pass.slice_end(a.largest_device()).filter(|_| kib == 0) else {
            let (what, at_s) = (Checking::Verify, pass.at_s);
            (a.check, a.pass) =
                (Some(Check { what, number, at_s, differs_kib: Some(kib), force: false }), None);
            return;
        };
        let paused = !SyncTurns::now(world).are_idle(a);
        pass = VerifyPass { done, number: number.wrapping_add(1), paused, ..pass };
    }
    pass.paused |= gives_way(world, a, volume, drbd);
    a.pass = Some(pass);
}

/// The group asks for it, and the operator has neither cancelled it nor replaced it with a request.
fn is_wanted(world: &World<'_>, a: &Assignment, volume: &Volume) -> bool {
    let is_past =
        |check: &Check| check.differs_kib == Some(0) && a.pass.is_none_or(|pass| pass.at_s != check.at_s);
    world.intent.check_every_s(volume).is_some()
        && a.replicas().count() > 1
        && a.check.as_ref().is_none_or(is_past)
}

/// Its size, options or legs are about to change, or one of its boxes is missing or has yet to be upgraded.
fn gives_way(world: &World<'_>, a: &Assignment, volume: &Volume, drbd: DrbdVersion) -> bool {
    let is_ready = |copy: Replica<'_>| {
        copy.report().is_some_and(|report| report.level >= SINCE_LEVEL)
            && copy.running().is_some_and(|(_, device)| !a.is_larger_than(device))
    };
    is_to_grow(a, volume)
        || a.options != world.intent.options_of(volume)
        || !is_whole(world, a, drbd)
        || !Replica::copies(world, a).all(is_ready)
}
