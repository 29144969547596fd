//! What was asked of a volume and is not so yet, whatever its state is called: `pending`, for `holdfast wait`.

use super::{state::is_moving, stop::is_there};
use crate::core::{
    leader::{snapshots::is_going_back, taken::clash},
    model::{
        drbd::DrbdVersion,
        intent::{Assignment, Duty, Volume},
        names::BoxName,
        res_file::may_fence,
        vote::majority,
    },
    world::{replica::Replica, view::View},
};

/// Some of the words `size`, `move`, `vote` and `from`, in this order.
pub fn pending(view: &View, volume: &Volume) -> Vec<&'static str> {
    let Some(a) = view.intent.assignments.get(&volume.id) else { return Vec::new() };
    let world = view.world();
    // Also where there is no copy: the device may be used there.
    let mut devices = Replica::all(&world, a).filter_map(|leg| leg.running());
    let size = devices.any(|(_, device)| device.size_kib > 0 && a.is_larger_than(device));
    // To empty a box may take days, and was not asked of this volume.
    let mut boxes = a.replicas().chain(view.intent.removals_of(&a.id).map(|(_, removal)| &removal.on));
    let drains = boxes.any(|on| world.duty(on) == Duty::Drain);
    let moves = volume.aim.is_some() || !drains && is_moving(view, volume, a);
    let drbd = a.replicas().find_map(|on| world.drbd(on));
    let vote = drbd.is_some_and(|drbd| lacks_vote(view, a, drbd));
    [("size", size), ("move", moves), ("vote", vote), ("from", a.from.is_some() || is_going_back(volume))]
        .into_iter()
        .filter_map(|(word, is)| is.then_some(word))
        .collect()
}

/// The boxes that are there can give it a vote that decides between its copies, and have not yet.
fn lacks_vote(view: &View, a: &Assignment, drbd: DrbdVersion) -> bool {
    let (world, members) = (view.world(), &view.intent.members);
    if !drbd.is_9() {
        return !a.fenced && may_fence(a, members, drbd) && view.alive.len() >= majority(members.len());
    }
    if !a.replicas().count().is_multiple_of(2) {
        return false;
    }
    let can = |on: &BoxName| {
        view.alive.contains(on)
            && clash(&world, a, on).is_none()
            && world.drbd(on).is_some_and(DrbdVersion::is_9)
    };
    let breakers: Vec<_> = Replica::all(&world, a).filter(|leg| leg.leg.only_votes()).collect();
    if breakers.is_empty() {
        return view.intent.staying().any(|member| can(&member.name) && !a.legs.contains_key(&member.name));
    }
    // One that had a copy gets its vote only when nobody uses the device there.
    breakers.iter().any(|leg| can(leg.on) && if leg.leg.had_copy { leg.is_idle() } else { !is_there(leg) })
}
