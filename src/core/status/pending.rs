//! What was asked of a volume and is not so yet, whatever its state is called: `pending`, for `holdfast wait`.

use holdfast_model::{
    drbd::{Peer, res_file::may_fence, vote::majority},
    intent::{Assignment, Duty, Volume},
    step::lane,
    values::names::BoxName,
};

use super::{
    services::serving,
    state::{State, is_moving, volume_state},
    stop::is_there,
    words::Pending,
};
use crate::{
    leader::{
        place::{Wanted, can_have_leg},
        replicas::check_tie_breaker,
        snapshots::{is_rolling_back, is_to_grow, is_under_way},
    },
    world::{World, links::is_whole, replica::Replica, snapshots::lacks_link, view::View},
};

/// The changes that are not complete, in the order of [`Pending`].
pub fn pending(view: &View, volume: &Volume) -> Vec<Pending> {
    let Some(a) = view.intent.assignments.get(&volume.id) else {
        return volume
            .live_clone
            .iter()
            .filter(|clone| clone.failure.is_none())
            .map(|_| Pending::From)
            .collect();
    };
    let world = view.world();
    // Also where there is no copy: the device may be used there.
    let mut devices = Replica::all(&world, a).filter_map(|leg| leg.running());
    let size =
        is_to_grow(a, volume) || devices.any(|(_, device)| device.size_kib > 0 && a.is_larger_than(device));
    // To empty a box may take days, and was not asked of this volume. Nor was an automatic move.
    let mut boxes = a.replicas().chain(view.intent.removals_of(&a.id).map(|(_, removal)| &removal.on));
    let drains = boxes.any(|on| world.duty(on) == Duty::Drain);
    let is_unasked = drains || volume.automatic_aim().is_some();
    let moves = volume.aim.is_some() && !volume.aim_is_automatic
        || !is_unasked && (is_moving(view, volume, a) || is_clearing(view, volume, a));
    let vote = lacks_vote(view, a)
        || still_voted_for(view, a).is_some() && volume_state(view, volume) == State::Ready;
    [
        (Pending::Size, size),
        (Pending::Move, moves),
        (Pending::Vote, vote),
        (Pending::From, a.from.is_some() || is_rolling_back(volume)),
        (Pending::Link, is_linking(view, volume, a)),
        (Pending::Filesystem, a.unformatted),
        (Pending::Serve, serving(view, volume).is_some_and(|it| !it.is_settled())),
    ]
    .into_iter()
    .filter_map(|(word, is)| is.then_some(word))
    .collect()
}

/// All copies are there, and a box is still removing its old one: until then none can move back to that box.
fn is_clearing(view: &View, volume: &Volume, a: &Assignment) -> bool {
    let is_at_work = view.intent.removals_of(&a.id).any(|(_, order)| {
        view.current(&order.on).is_some_and(|report| {
            let is_stuck = report.trouble.contains_key(&lane(&order.resource))
                || report.waits.contains_key(&order.resource);
            !is_stuck && !order.for_snapshot && !view.world().may_return(&order.on, report, order)
        })
    });
    is_at_work && volume_state(view, volume) == State::Ready
}

/// The leader is about to add or remove a tie-breaker.
fn changes_tie_breaker(world: &World<'_>, volume: &Volume, a: &Assignment) -> bool {
    let drbd = a.replicas().find_map(|on| world.drbd(on)).filter(|drbd| is_whole(world, a, *drbd));
    drbd.zip(world.intent.pool_of(volume)).is_some_and(|(drbd, pool)| {
        let mut next = a.clone();
        check_tie_breaker(world, &mut next, &Wanted::of(world.intent, volume, &pool, drbd));
        next.legs != a.legs
    })
}

/// Its boxes are still connecting after its legs changed, or a new client waits for its leg. A link that does not
/// come is a fault, and is waited for no longer than [`View::linking`] lasts.
fn is_linking(view: &View, volume: &Volume, a: &Assignment) -> bool {
    let world = view.world();
    let awaits_leg = volume.clients.iter().any(|on| !a.legs.contains_key(on) && view.alive.contains(on));
    let heard = || Replica::all(&world, a).filter(Replica::is_heard);
    let is_misjudged = |copy: Replica<'_>| {
        let peers = heard().filter(|by| by.on != copy.on).filter_map(|by| by.peer(&copy));
        peers.map(Peer::has_good_copy).any(|is_good| is_good != copy.is_up_to_date())
    };
    if view.linking.contains_key(&a.id) {
        awaits_leg
            || lacks_link(&world, a)
            || changes_tie_breaker(&world, volume, a)
            || heard().any(|leg| {
                is_misjudged(leg)
                    || lacks_two_primaries(&leg)
                    || lacks_second_primary(volume, &leg)
                    || lacks_name(&leg)
                    || has_old_device(view, volume, leg.on)
            })
    } else {
        awaits_leg && is_under_way(&view.intent, volume)
    }
}

/// Whoever opens the volume on this box may get the data from before a rollback, or of the last volume with this name.
pub(super) fn is_replaced(view: &View, leg: &Replica<'_>) -> bool {
    view.intent.volume_of(leg.a).is_some_and(|volume| {
        is_rolling_back(volume)
            || leg.running().is_none()
            || view.linking.contains_key(&volume.id)
                && (lacks_name(leg) || has_old_device(view, volume, leg.on))
    })
}

/// Its box has yet to allow a second Primary, or to forbid one.
fn lacks_two_primaries(leg: &Replica<'_>) -> bool {
    let file = leg.report().and_then(|report| report.conf.known()?.get(&leg.a.resource));
    file.is_some_and(|file| file.two_primaries != leg.a.two_primaries)
}

/// DRBD 8.4: the role has moved to this box, which may take it beside the former Primary.
fn lacks_second_primary(volume: &Volume, leg: &Replica<'_>) -> bool {
    let is_target = volume.permits_two_primaries() && volume.primary.as_ref() == Some(leg.on);
    is_target && leg.resource().is_some_and(|resource| !resource.is_used())
}

/// Its box is still giving the devices the volume's name in `/dev`.
fn lacks_name(leg: &Replica<'_>) -> bool {
    let files = leg.running().and(leg.report()).and_then(|report| report.conf.known());
    files.is_some_and(|files| files.get(&leg.a.resource).is_none_or(|file| file.lacks_name(leg.a.name())))
}

/// The device from before a rollback is still up on this box, and has a claim to `/dev/holdfast/VOLUME`.
fn has_old_device(view: &View, volume: &Volume, on: &BoxName) -> bool {
    let earlier = view.intent.snapshots_of(volume).map(|s| &s.resource.id).filter(|id| **id != volume.id);
    let mut orders = earlier.flat_map(|id| view.intent.removals_of(id)).map(|(_, order)| order);
    orders.any(|order| {
        view.current(on).and_then(|report| report.resource(&order.resource)?.device_of(order.minor)).is_some()
    })
}

/// DRBD 8.4: the one of two copies for which a box has voted, and not yet taken that back.
pub(super) fn still_voted_for<'a>(view: &'a View, a: &Assignment) -> Option<&'a BoxName> {
    let grant = view.all_current().find_map(|(_, report)| report.votes.get(&a.id))?;
    (a.is_fenced() && a.replicas().count() == 2).then_some(&grant.side)
}

/// The boxes that are there can give it a vote that decides between its copies, and have not yet.
pub(super) fn lacks_vote(view: &View, a: &Assignment) -> bool {
    let (world, members) = (view.world(), &view.intent.members);
    let Some(drbd) = a.replicas().find_map(|on| world.drbd(on)) else { return false };
    if !drbd.is_9() {
        return !a.is_fenced() && may_fence(a, members, drbd) && view.alive.len() >= majority(members.len());
    }
    if !a.replicas().count().is_multiple_of(2) {
        return false;
    }
    let can = |on: &BoxName| can_have_leg(&world, a, on, drbd);
    let breakers: Vec<_> = Replica::all(&world, a).filter(|leg| leg.leg.only_votes()).collect();
    if breakers.is_empty() {
        return view.intent.staying().any(|member| can(&member.name) && !a.legs.contains_key(&member.name));
    }
    // One that had a copy gets its vote only when nobody uses the device there.
    breakers.iter().any(|leg| can(leg.on) && if leg.leg.had_copy { leg.is_idle() } else { !is_there(leg) })
}
