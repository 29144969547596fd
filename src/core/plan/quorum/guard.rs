//! Two boxes: opens a copy that the [guard](holdfast_model::drbd::guard) keeps closed.

use holdfast_model::step::{SeedHow, Step};

use crate::plan::{here::Own, waits::Next};

/// The other box has shut down in an orderly way, or the operator says that it is off. That goes into DRBD's metadata at once,
/// also without a leader, so that it outlasts this daemon and a reboot.
///
/// Prevents: A is shut down for a repair. B's copy is current, but cannot be opened until A is back.
pub(in crate::plan) fn outlive_peer(own: &Own<'_>) -> Option<Next> {
    own.here.stale.unrivalled.get(&own.a.resource)?;
    let other = own.replica().awaited_peer()?;
    (!other.is_heard()).then(|| Next::Do(vec![Step::Seed { resource: own.name(), how: SeedHow::Survivor }]))
}
