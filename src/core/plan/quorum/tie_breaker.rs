//! DRBD 9: a tie-breaker keeps a copy's quorum even if that copy has missed writes. And it restores none, even if nothing
//! was written.

use holdfast_model::step::Step;

use crate::{
    plan::{here::Own, waits::Next},
    stale::vouching,
};

/// An unused copy without an UpToDate peer drops its quorum if a diskless leg reports that an unreachable Primary
/// [continued without it](crate::stale::unnoticed_partition). `adjust` then restores the file's setting.
///
/// Prevents: B is partitioned for seconds, and only the Primary A notices. A writes with T's vote, and fails. The partition
/// ends, and B keeps its quorum through T on stale data.
pub(in crate::plan) fn give_up_tie(own: &Own<'_>) -> Option<Next> {
    let (resource, _) = own.own_running()?;
    let is_stale = own.here.stale.links.is_left_behind(&own.here.world, own.a);
    (is_stale && own.file?.majority && resource.has_quorum_alone())
        .then(|| Next::Do(vec![Step::DropQuorum { resource: own.name() }]))
}

/// One of two copies that reaches only diskless boxes regains its quorum if they [prove](vouching) it current, and there is
/// a leader. Never under a Primary: one that lost quorum may have skipped its new data generation (`make_new_current_uuid`
/// in DRBD 9.3.3), and the other copy would then return without a resync.
///
/// Prevents: all boxes lose power, and A stays dead. B and T are a majority, but the volume stays stopped.
pub(in crate::plan) fn regain(own: &Own<'_>) -> Option<Next> {
    own.own_running().filter(|(resource, _)| own.here.current && resource.is_stranded())?;
    own.file.filter(|file| file.crc == own.crc && file.adjusted && file.majority && !file.strict)?;
    vouching::is_proven(&own.replica()).then(|| Next::Do(vec![Step::RegainQuorum { resource: own.name() }]))
}
