//! How the legs of an existing resource change.
//!
//! **One leg at a time:** a new copy is synced before an old one is removed, and a leg is gone from all kernels before the
//! next is added. [`changes`] has the rules for that. Which boxes have room is for `place`, and how a box builds its leg
//! for `plan`.

mod alone;
mod changes;
mod legs;
mod places;
mod preloads;
mod recovery;
pub(super) mod tie_breakers;

pub use alone::{continue_alone, lead_alone, leaving_copy, recreate_alone};
pub use legs::{add_client, add_replicas, leave_out, removal, take_leg};
pub use places::{awaits_copy, could_take, find_places, find_places_later, has_stray, staying};
pub use preloads::can_pass;
pub use tie_breakers::{check_silence, check_tie_breaker, tie_breakers};

use holdfast_model::{
    drbd::{DrbdVersion, Peer},
    intent::{Assignment, Change, Record, Removal},
    rule,
    values::names::BoxName,
};

use super::{pairs::keep_quorum, place::Wanted, sync_turns::SyncTurns};
use crate::world::{
    World,
    links::{count_new, have_joined, is_whole},
    replica::Replica,
};

/// Makes the next change to `a`'s legs, if one is due and safe now. Returns the change to its removals that belongs to it.
/// `turns` are counted when they are first needed.
pub fn change(
    world: &World<'_>,
    a: &mut Assignment,
    wanted: &Wanted<'_>,
    turns: &mut Option<SyncTurns>,
) -> Option<Change> {
    let put = |removal| Change::Put(Record::Removal(removal));
    if !a.born {
        return recovery::begin_elsewhere(world, a, wanted).map(put);
    }
    note_joining(world, a);
    preloads::review(world, a, wanted);

    let before: Vec<BoxName> = a.replicas().cloned().collect();
    let change = recovery::next(world, a, wanted).or_else(|| changes::next(world, a, wanted, turns).map(put));

    let is_running = |removal: &Removal| removal.is_linked() || world.alive.contains(&removal.on);
    if !matches!(&change, Some(Change::Put(Record::Removal(removal))) if is_running(removal)) {
        keep_quorum(world, a, wanted);
    }
    if let Some(turns) = turns.as_mut().filter(|_| !a.replicas().eq(&before)) {
        turns.take(world, a);
    }
    change
}

/// Records that all kernels count a [joining](holdfast_model::intent::Leg::joins) copy, and then that it has joined.
///
/// Prevents: the copy stays marked as joining, so no original copy can be evicted, and `joining::meet_old` keeps holding them
/// back. The first stage is recorded because the next leader may not reach all boxes.
fn note_joining(world: &World<'_>, a: &mut Assignment) {
    if !a.legs.values().any(|leg| leg.joins) || !rule::is_on("the progress of a joining copy is recorded") {
        return;
    }

    let (counted, joined) = (count_new(world, a), have_joined(world, a));
    for leg in a.legs.values_mut().filter(|leg| leg.joins) {
        (leg.joins, leg.counted) = (!joined, !joined && (leg.counted || counted));
    }
}

/// An online verification is running, or a box may start one at any moment.
pub fn are_compared(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    let mut resources = Replica::all(world, a).filter_map(|leg| leg.resource());
    let is_verifying = |peer: &Peer| peer.devices.values().any(|device| device.replication.is_comparing());
    resources.any(|resource| resource.peers.values().any(is_verifying))
        || a.to_verify().is_some() && is_whole(world, a, drbd)
}
