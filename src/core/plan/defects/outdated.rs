//! DRBD 9 outdates all copies if one write fails on all of them, as in full thin pools.
//!
//! A failing copy that sees a Primary and an UpToDate peer marks itself Outdated (`primary_and_data_present` in
//! drbd_state.c). If all do so at once, none ever becomes UpToDate again. A copy that had outlived another would be of a
//! newer generation, so copies of one generation differ only in the writes that were in flight. As after a power cut,
//! the Primary's copy decides those. DRBD may have cleared their marks, so the resync is a full one.

use holdfast_model::{
    drbd::DiskState,
    step::{SeedHow, Step},
};

use crate::{
    plan::{here::Own, waits::Next},
    world::replica::Replica,
};

/// All copies are Outdated, and agree on who was Primary. That box's copy becomes UpToDate, and the others resync from
/// it.
///
/// Prevents: both thin pools run full at the same write, and both copies are Outdated. The volume stays stopped even
/// after space is freed.
pub(in crate::plan) fn revive(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let primary = here.report.missed_writes.get(&a.id)?.primary?;
    let (resource, _) = own.own_running().filter(|(it, _)| here.current && it.is_outdated_everywhere())?;
    let all = here.world.intent.with_leaving(a);
    let copies = || Replica::copies(&here.world, &all);
    let is_copy = |id: &u8| copies().any(|copy| copy.leg.node_id == *id);
    let agrees = |copy: Replica<'_>| {
        copy.disk() == Some(DiskState::Outdated)
            // A resync into a full pool would only destroy a whole copy.
            && copy.lv().is_some_and(|(_, vg)| copy.on == here.me || !vg.thin.is_some_and(|thin| thin.full))
            && (copy.on == here.me || resource.peers.contains_key(&copy.leg.node_id))
            && copy
                .missed_writes()
                .is_some_and(|it| it.primary == Some(primary) && it.copies.iter().all(is_copy))
    };
    // To a diskless Primary all copies were alike.
    let source = copies().min_by_key(|copy| copy.leg.node_id != primary)?;
    (source.on == here.me && a.goes_on_with().is_none() && copies().all(agrees))
        .then(|| Next::Do(vec![Step::Seed { resource: own.name(), how: SeedHow::Outdated }]))
}
