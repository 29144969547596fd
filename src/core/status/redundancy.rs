//! How far a volume is from an outage, in numbers.

use holdfast_model::{drbd::vote::majority, intent::Assignment, values::names::BoxName};

use super::{
    leg::{LegState, leg_state},
    stop::is_there,
};
use crate::world::{links::is_quorate, replica::Replica, view::View};

/// The boxes whose copies can serve I/O now, including those that are being removed.
pub fn usable_copies(view: &View, a: &Assignment) -> Vec<BoxName> {
    let all = view.intent.with_leaving(a);
    let usable =
        Replica::copies(&view.world(), &all).filter(|copy| copy.can_be_used() && !copy.is_on_lost_disk());
    usable.map(|copy| copy.on.clone()).collect()
}

/// The fewest box failures that would cost the resource its quorum, or on DRBD 8.4 its majority of votes. 0: that has
/// happened. None: it has neither.
pub fn failures_to_lose_quorum(view: &View, assignment: &Assignment) -> Option<usize> {
    if assignment.is_fenced() {
        return Some((view.alive.len() + 1).saturating_sub(majority(view.intent.members.len())));
    }
    let nine = assignment.legs.keys().any(|name| view.world().drbd(name).is_some_and(|drbd| drbd.is_9()));
    if !nine || assignment.legs.values().filter(|leg| !leg.silent).count() == 2 {
        return None;
    }
    let legs = Replica::all(&view.world(), assignment);
    let there = legs.filter(|leg| !leg.leg.had_copy && !leg.leg.silent && is_there(leg));
    let (with, without): (Vec<_>, Vec<_>) = there.partition(Replica::has_copy);
    let left = (0..=with.len()).flat_map(|with| (0..=without.len()).map(move |without| (with, without)));
    let stopped = left.filter(|(with, without)| !is_quorate(assignment, *with, *without));
    let most = stopped.map(|(with, without)| with + without).max().unwrap_or_default();
    Some(with.len() + without.len() - most)
}

/// The bytes that the copy on this box lacks, by the bitmaps of the UpToDate copies. None: none of these can tell.
pub fn out_of_sync_bytes(view: &View, a: &Assignment, on: &BoxName) -> Option<u64> {
    let world = view.world();
    let target = Replica::of(&world, a, on).filter(Replica::has_copy)?;
    let by_source = |source: Replica<'_>| {
        let peer = source.peer(&target)?;
        if peer.is_connected() {
            // The target counts a block as soon as it has written it.
            return Some(target.peer(&source).unwrap_or(peer).device()?.out_of_sync_kib);
        }
        let node_id = if world.drbd(source.on)?.is_9() { target.leg.node_id } else { 0 };
        let sampled =
            || view.activity.samples.get(source.on)?.out_of_sync_kib.get(&a.resource)?.get(&node_id).copied();
        sampled().or(peer.device().map(|device| device.out_of_sync_kib))
    };
    let sources = Replica::copies(&world, a).filter(|copy| copy.on != on && copy.is_up_to_date());
    let kib = sources.filter_map(by_source).max().or(target.is_up_to_date().then_some(0))?;
    Some(kib.saturating_mul(1024))
}

/// The leg is connected to the reachable copies, and UpToDate if it has data.
pub fn is_healthy(view: &View, leg: &Replica<'_>) -> bool {
    is_there(leg)
        && (!leg.has_copy() || matches!(leg_state(view, leg.a, leg.on), LegState::Good | LegState::Small))
}
