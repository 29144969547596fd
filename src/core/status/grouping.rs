//! Puts problems under their cause, for `top` and the web page. No problem is dropped, and groups have one level.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use holdfast_model::{drbd::DiskState, intent::Assignment};

use super::{
    problem::{CLUSTER, Code, Effect, Problem},
    redundancy::is_healthy,
    services::serving,
    words::ServiceState,
};
use crate::world::{replica::Replica, view::View};

/// Causes that take a whole box.
const BOX: &[Code] = &[Code::BoxAway, Code::BoxMaintenance];
/// Causes that take the copies in one of its pools.
const STORAGE: &[Code] =
    &[Code::DiskUnusable, Code::DiskFailing, Code::StorageUnusable, Code::PoolFull, Code::PoolIncomplete];
/// What follows from the loss of a copy.
const REDUNDANCY: &[Code] = &[Code::VolumeDegraded, Code::SingleCopy, Code::StoreDegraded];
/// The same, but these have other causes as well.
const UPKEEP: &[Code] = &[Code::CopyBlocked, Code::CopyMisplaced, Code::CopyMaybeStale, Code::ScheduleMissed];
/// What also follows from the loss of a vote.
const OUTAGE: &[Code] = &[
    Code::NoLeader,
    Code::VolumeStopped,
    Code::VolumeFrozen,
    Code::PrimaryAway,
    Code::ServiceDown,
    Code::VoteMissing,
];

/// The problems with the most severe first, and with `under` and `effects` filled in.
pub fn grouped(view: &View, mut all: Vec<Problem>) -> Vec<Problem> {
    all.sort_by_key(|problem| Reverse(problem.severity));
    let mut listed = BTreeSet::new();
    for (at, head) in heads(view, &all).into_iter().enumerate() {
        let Some(head) = head else { continue };
        all[at].under = Some(head);
        let (code, severity, path) = (all[at].code.clone(), all[at].severity, all[at].path.clone());
        if path == all[head].path || !listed.insert((head, path.clone())) {
            continue;
        }
        match all[head].effects.iter_mut().find(|effect| effect.code == code) {
            Some(effect) => effect.paths.push(path),
            None => all[head].effects.push(Effect { code, severity, paths: vec![path] }),
        }
    }
    all
}

/// For each problem, the one that it goes under.
fn heads(view: &View, all: &[Problem]) -> Vec<Option<usize>> {
    let find = |codes| (0..all.len()).filter(move |at| is_any(&all[*at], codes));
    let disks: Vec<_> = find(&[Code::DiskUnusable]).collect();
    let missing_disk = |it: &Problem| {
        let mut disks = disks.iter().copied().filter(|_| it.is(Code::PoolIncomplete));
        disks.find(|at| place(view, &all[*at]) == place(view, it))
    };
    let causes = find(BOX).chain(find(STORAGE)).filter(|at| missing_disk(&all[*at]).is_none());
    let causes: Vec<_> = causes.map(|at| (at, place(view, &all[at]))).collect();
    let splits: BTreeMap<_, _> = find(&[Code::SplitBrain]).map(|at| (&all[at].path, at)).collect();
    let mut firsts = BTreeMap::new();
    let head = |(at, it): (usize, &Problem)| {
        let Some(a) = affected(view, it) else { return missing_disk(it) };
        let cause = causes.iter().find(|(cause, place)| explains(view, &all[*cause], *place, a, it));
        splits.get(&it.path).copied().or(cause.map(|(at, _)| *at)).or_else(|| {
            // The cause has no problem of its own, as when a box resyncs after its return, or a link is down.
            let lagging = Replica::copies(&view.world(), a).filter(|copy| !is_healthy(view, copy));
            let boxes = is_any(it, REDUNDANCY).then(|| lagging.map(|copy| copy.on).collect::<Vec<_>>())?;
            Some(*firsts.entry(boxes).or_insert(at)).filter(|first| *first != at)
        })
    };
    all.iter().enumerate().map(head).collect()
}

fn is_any(problem: &Problem, codes: &[Code]) -> bool {
    codes.iter().any(|code| problem.is(*code))
}

/// A box, and one of its pools or all of them.
type Place<'a> = (&'a str, Option<&'a str>);

fn place<'a>(view: &'a View, cause: &'a Problem) -> Place<'a> {
    let mut parts = cause.path.split('/').skip(1);
    let on = parts.next().unwrap_or_default();
    let pool = match parts.next().zip(parts.next()) {
        Some(("disks", name)) => {
            // Another disk can have the name of a missing one.
            let named =
                view.intent.disks.values().filter(|it| it.on.as_str() == on && it.name.as_str() == name);
            let disk = named.min_by_key(|it| view.world().is_plugged_in(it));
            disk.and_then(|disk| Some(disk.pool.as_ref()?.as_str()))
        }
        pool => pool.map(|(_, name)| name),
    };
    (on, pool)
}

/// The resource that a problem is about, if the problem can follow from another.
fn affected<'a>(view: &'a View, problem: &Problem) -> Option<&'a Assignment> {
    [REDUNDANCY, UPKEEP, OUTAGE].into_iter().find(|codes| is_any(problem, codes))?;
    if problem.path == CLUSTER {
        return view.intent.meta();
    }
    let volume = view.intent.volumes.get(problem.path.strip_prefix("volumes/")?)?;
    let fails_itself = problem.is(Code::ServiceDown) && serving(view, volume)?.state != ServiceState::Waiting;
    view.intent.assignments.get(&volume.id).filter(|_| !fails_itself)
}

fn explains(view: &View, cause: &Problem, (on, pool): Place<'_>, a: &Assignment, effect: &Problem) -> bool {
    let leg = Replica::all(&view.world(), a).find(|leg| leg.on.as_str() == on);
    if is_any(cause, BOX) {
        let mut evicted = view.intent.removals_of(&a.id).filter(|(_, it)| it.leg.pool.is_some());
        return leg.is_some_and(|leg| leg.has_copy() || is_any(effect, OUTAGE))
            || evicted.any(|(_, it)| it.on.as_str() == on);
    }
    leg.is_some_and(|copy| {
        copy.leg.pool.as_ref().is_some_and(|own| pool.is_none_or(|pool| own.as_str() == pool))
            && copy.disk().is_none_or(|disk| disk == DiskState::Diskless)
    })
}
