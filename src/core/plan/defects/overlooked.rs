//! DRBD 9 can lose the news that a peer's copy is UpToDate.
//!
//! An Outdated copy that missed no write becomes UpToDate as it connects. If it says so before the other kernel has
//! finished connecting, that ignores it (`receive_state` in drbd_receiver.c, 9.3.3), and only marks its writes from then
//! on. Reconnecting would clear the marks without a resync.

use crate::core::{
    model::step::Step,
    plan::{here::Own, waits::Next},
    world::replica::Replica,
};

pub(in crate::core::plan) fn resync(own: &Own<'_>) -> Option<Next> {
    let source = Replica::new(&own.here.world, own.a, own.here.me, own.leg);
    let copy = source.overlooked_copy().filter(|_| source.is_up_to_date())?;
    Some(Next::Do(vec![Step::ResyncOverlooked { resource: own.name(), node_id: copy.leg.node_id }]))
}
