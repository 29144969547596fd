//! DRBD 9: a tie-breaker keeps a copy's quorum even if the Primary was written without that copy. And it restores none,
//! even if nothing was written.

use crate::core::{
    model::step::Step,
    plan::{here::Own, waits::Next},
    stale::witness,
    world::replica::Replica,
};

/// See `unnoticed_partition`. `adjust` follows, and sets the quorum that the file asks for.
pub(in crate::core::plan) fn give_up_tie(own: &Own<'_>) -> Option<Next> {
    let (resource, _) = own.own_running()?;
    let is_old = own.here.stale.links.is_left_behind(&own.here.world, own.a);
    (is_old && own.file?.majority && resource.has_quorum_alone())
        .then(|| Next::Do(vec![Step::DropQuorum { resource: own.name() }]))
}

/// See [`witness`]. Never under a Primary: one that lost quorum may have skipped its new data generation
/// (`make_new_current_uuid` in DRBD 9.3.3), and the other copy would then return without a resync.
pub(in crate::core::plan) fn regain(own: &Own<'_>) -> Option<Next> {
    own.own_running().filter(|(resource, _)| own.here.current && resource.is_stranded())?;
    own.file.filter(|file| file.crc == own.crc && file.adjusted && file.majority && !file.strict)?;
    witness::is_proven(&Replica::new(&own.here.world, own.a, own.here.me, own.leg))
        .then(|| Next::Do(vec![Step::RegainQuorum { resource: own.name() }]))
}
