//! Which volumes have the [guard](holdfast_model::drbd::guard).

use holdfast_model::{
    drbd::DiskState,
    intent::{Assignment, FencedBy, Fencing, Intent},
    level,
};

use crate::world::{World, replica::Replica};

/// The volume is to gain or lose the guard. It keeps it when a third box joins, until a tie-breaker or the votes replace it.
pub(super) fn is_to_change(intent: &Intent, a: &Assignment) -> bool {
    let is_on = intent.cluster.as_ref().is_some_and(|cluster| cluster.fencing == FencedBy::Internal);
    let is_wanted = is_on && is_pair(a);
    match a.fencing {
        Fencing::Off => is_wanted && intent.members.len() == 2 && intent.level() >= level::CURRENT,
        Fencing::Guarded => !is_wanted,
        Fencing::Requested | Fencing::Voted => false,
    }
}

/// Makes that change. Between two copies with data it waits until they are connected: otherwise it would close a copy that is
/// in service, or open a stale one.
pub(super) fn review(world: &World<'_>, a: &mut Assignment) {
    if is_to_change(world.intent, a) && (!a.born || !is_pair(a) || have_compared(world, a)) {
        a.fencing = if a.is_guarded() { Fencing::Off } else { Fencing::Guarded };
    }
}

/// It has two copies, and no other leg.
fn is_pair(a: &Assignment) -> bool {
    a.legs.len() == 2 && a.replicas().count() == 2
}

/// One copy is UpToDate, and the other is too or resyncs from it.
fn have_compared(world: &World<'_>, a: &Assignment) -> bool {
    let [one, other] = Vec::from_iter(Replica::copies(world, a))[..] else { return false };
    let follows = |copy: &Replica<'_>, source: &Replica<'_>| {
        copy.sees_good(source) && matches!(copy.disk(), Some(DiskState::UpToDate | DiskState::Inconsistent))
    };
    world.intent.removals_of(&a.id).all(|(_, removal)| !removal.is_linked())
        && (follows(&one, &other) || follows(&other, &one))
}
