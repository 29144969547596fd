//! DRBD 9: two copies alone ask for no majority, and could both be written when they part. So their tie-breaker
//! comes in the very commit that leaves them alone, whether or not they are connected.

use super::{place::Wanted, replicas::add_tie_breaker};
use crate::core::{
    model::{
        drbd::DrbdVersion,
        intent::{Assignment, Volume},
        values::names::BoxName,
    },
    world::World,
};

fn is_pair(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    drbd.is_9() && !a.is_meta() && a.replicas().count() == 2 && world.intent.with_leaving(a).legs.len() == 2
}

/// Of a volume that had a quorum until its third leg was gone.
pub(super) fn keep_quorum(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) {
    let has_quorum = |name: &BoxName| {
        let files = world.reports.get(name).and_then(|report| report.conf.known());
        files.and_then(|files| files.get(&a.resource)).is_some_and(|file| file.majority)
    };
    if is_pair(world, a, wanted.drbd) && a.replicas().any(has_quorum) {
        add_tie_breaker(world, a, wanted);
    }
}

/// Of a volume that a wish restores, or takes a box from. `world` has that wish's other changes.
pub(super) fn give_quorum(world: &World<'_>, a: &mut Assignment, volume: &Volume) {
    let drbd = a.replicas().find_map(|on| world.drbd(on)).filter(|drbd| is_pair(world, a, *drbd));
    let pool = a.legs.values().find_map(|leg| leg.pool.clone());
    if let Some((drbd, pool)) = drbd.zip(pool) {
        add_tie_breaker(world, a, &Wanted::of(world.intent, volume, &pool, drbd));
    }
}
