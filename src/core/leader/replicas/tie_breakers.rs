//! DRBD 9: which diskless legs vote. An even number of copies needs an odd number of them.

use std::cmp::Reverse;

use holdfast_model::{
    intent::{Assignment, Duty, Leg, Removal},
    rule,
    values::names::BoxName,
};

use super::legs::{add_diskless, is_idle, take_leg};
use crate::{
    leader::{
        place::{Clients, Wanted, place_tie_breaker},
        vote_places::risk_with_vote,
    },
    world::{World, replica::Replica},
};

/// Makes one change to the diskless legs. An unused former copy is removed first: DRBD lets only a peer break ties that was
/// diskless when it connected, so that box needs a new node id. Then a missing tie-breaker is added, or the least safe
/// unused one removed if there are too many. One that has a safer place is added there first, and is surplus afterwards.
pub fn check_tie_breaker(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) -> Option<Removal> {
    if !wanted.drbd.is_9() || a.legs.is_empty() || a.legs.values().any(|leg| holds_last_quorum(world, a, leg))
    {
        return None;
    }

    let former = a.legs.iter().find(|(on, leg)| leg.had_copy && is_idle(world, a, on));
    if let Some(on) = former.map(|(on, _)| on.clone()) {
        return take_leg(a, &on);
    }

    let (present, needed) = tie_breakers(a, wanted.clients, can_silence(world, a, wanted));
    let present: Vec<BoxName> = present.into_iter().cloned().collect();
    add_tie_breaker(world, a, wanted);
    if let ([now], 1) = (&present[..], needed)
        && let Some(on) = safer_place(world, a, wanted, now)
    {
        add_diskless(world, a, on);
    }

    let surplus = present.iter().filter(|on| present.len() > needed && is_idle(world, a, on));
    let worst = surplus.min_by_key(|on| Reverse(risk_with_vote(world.intent, a, &wanted.labels(), on)))?;
    take_leg(a, worst)
}

/// A safer box for the unused tie-breaker that is on `now`.
fn safer_place(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>, now: &BoxName) -> Option<BoxName> {
    let labels =
        Some(wanted.labels()).filter(|labels| a.born && !labels.is_empty() && is_idle(world, a, now))?;
    let risk = |on: &BoxName| risk_with_vote(world.intent, a, &labels, on);
    place_tie_breaker(world, a, wanted).filter(|on| world.duty(on) == Duty::Active && risk(on) < risk(now))
}

/// A former copy stays while the only remaining copy reports a file with quorum that may still count it as one of two.
///
/// Prevents: two copies become one. The former copy goes down before the other has loaded its new file. That has half of the
/// votes, and loses its quorum unless a tie-breaker is connected.
fn holds_last_quorum(world: &World<'_>, a: &Assignment, leg: &Leg) -> bool {
    let mut files = Replica::copies(world, a).filter_map(|copy| copy.file());
    leg.had_copy
        && a.replicas().count() == 1
        && files.any(|file| file.majority && (file.has_disk(leg.node_id) || !file.adjusted))
        && rule::is_on("a former copy stays while the only copy needs its vote")
}

/// The diskless legs that are not clients, and how many there should be. `silent`: clients do not vote.
pub fn tie_breakers<'a>(a: &'a Assignment, clients: &Clients, silent: bool) -> (Vec<&'a BoxName>, usize) {
    let diskless = a.legs.iter().filter(|(_, leg)| leg.pool.is_none()).map(|(name, _)| name);
    let (clients, tie_breakers): (Vec<_>, Vec<_>) = diskless.partition(|name| clients.contains(*name));
    let can_tie = a.replicas().count().is_multiple_of(2) && (silent || clients.len().is_multiple_of(2));
    (tie_breakers, usize::from(can_tie))
}

/// Adds one if it is needed, and a box can take it.
pub(in crate::leader) fn add_tie_breaker(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) {
    let (present, needed) = tie_breakers(a, wanted.clients, can_silence(world, a, wanted));
    if present.len() < needed
        && let Some(on) = place_tie_breaker(world, a, wanted)
    {
        add_diskless(world, a, on);
    }
}

/// Clients lose their vote if the volume has a tie-breaker, and all its boxes support that.
///
/// Prevents: a client that breaks the tie is switched off, as clients often are. One copy fails, and the volume stops.
pub fn check_silence(world: &World<'_>, a: &mut Assignment, clients: &Clients) {
    let silent = has_tie_breaker(world, a, clients)
        && a.legs.keys().all(|on| supports_silence(world, a, on))
        && rule::is_on("clients do not vote beside a tie-breaker");
    for (on, leg) in a.legs.iter_mut().filter(|(_, leg)| leg.pool.is_none()) {
        leg.silent = silent && (leg.detached || clients.contains(on));
    }
}

/// Clients need no vote: there is a tie-breaker or a box for one, and all support that.
fn can_silence(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>) -> bool {
    a.legs.keys().all(|on| supports_silence(world, a, on))
        && (has_tie_breaker(world, a, wanted.clients)
            || place_tie_breaker(world, a, wanted).is_some_and(|on| supports_silence(world, a, &on)))
}

/// The box can parse `tiebreaker no`. One that has not reported yet does if the volume already uses that.
fn supports_silence(world: &World<'_>, a: &Assignment, on: &BoxName) -> bool {
    world
        .reports
        .get(on)
        .map_or_else(|| a.legs.values().any(|leg| leg.silent), |report| report.silent_clients)
}

/// A leg exists only for its vote, on a box that is not evicted.
fn has_tie_breaker(world: &World<'_>, a: &Assignment, clients: &Clients) -> bool {
    a.legs.iter().any(|(on, leg)| {
        leg.pool.is_none() && !leg.had_copy && !leg.detached && !clients.contains(on) && !world.is_evicted(on)
    })
}

/// Sets [`Leg::detached`] in the request that leaves these `clients`, and clears it when the box is back.
pub(in crate::leader) fn note_detached(world: &World<'_>, a: &mut Assignment, clients: &Clients) {
    let before = world.intent.volume_of(a).map(|volume| &volume.clients);
    for (on, leg) in a.legs.iter_mut().filter(|(_, leg)| leg.pool.is_none()) {
        let was_client = leg.detached || before.is_some_and(|before| before.contains(on));
        leg.detached = was_client && !clients.contains(on) && !world.alive.contains(on);
    }
}
