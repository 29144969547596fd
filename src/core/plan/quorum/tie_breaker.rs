//! DRBD 9: a tie-breaker keeps a copy's quorum even if the Primary was written without that copy.

use crate::core::{
    model::step::Step,
    plan::{here::Own, waits::Next},
};

/// See `unnoticed_partition`. `adjust` follows, and sets the quorum that the file asks for.
pub(in crate::core::plan) fn give_up_tie(own: &Own<'_>) -> Option<Next> {
    let (resource, _) = own.own_running()?;
    let is_old = own.here.stale.links.is_left_behind(&own.here.world, own.a);
    (is_old && own.file?.majority && resource.has_quorum_alone())
        .then(|| Next::Do(vec![Step::DropQuorum { resource: own.name() }]))
}
