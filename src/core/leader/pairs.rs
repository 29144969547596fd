//! DRBD 9: two copies without a third leg run without quorum. So their tie-breaker is added in the same commit that would
//! leave them alone, whether or not they are connected.

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Assignment, Volume},
    rule,
    values::names::BoxName,
};

use super::{place::Wanted, replicas::tie_breakers::add_tie_breaker};
use crate::world::World;

fn is_pair(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    drbd.is_9() && !a.is_meta() && a.replicas().count() == 2 && world.intent.with_leaving(a).legs.len() == 2
}

/// Two copies whose third leg is gone, and of which one last reported a file with quorum, get a tie-breaker at once.
///
/// Prevents: the third leg is removed, and the two load files without quorum. They are partitioned before the tie-breaker is
/// added, and both are written.
pub(super) fn keep_quorum(world: &World<'_>, a: &mut Assignment, wanted: &Wanted<'_>) {
    let had_quorum = |on: &BoxName| {
        let files = world.reports.get(on).and_then(|report| report.conf.known());
        files.and_then(|files| files.get(&a.resource)).is_some_and(|file| file.majority)
    };
    let is_due = is_pair(world, a, wanted.drbd) && a.replicas().any(had_quorum);
    if is_due && rule::is_on("two copies that lose their third leg get a tie-breaker at once") {
        add_tie_breaker(world, a, wanted);
    }
}

/// A request that restores a volume or removes a box, and would leave two copies alone, includes their tie-breaker. `world`
/// has that request's other changes.
///
/// Prevents: the two come up without quorum while they are partitioned, and both are written.
pub(super) fn give_quorum(world: &World<'_>, a: &mut Assignment, volume: &Volume) {
    let drbd = a.replicas().find_map(|on| world.drbd(on)).filter(|drbd| is_pair(world, a, *drbd));
    let pool = a.legs.values().find_map(|leg| leg.pool.clone());
    if let Some((drbd, pool)) = drbd.zip(pool)
        && rule::is_on("a request that leaves two copies includes their tie-breaker")
    {
        add_tie_breaker(world, a, &Wanted::of(world.intent, volume, &pool, drbd));
    }
}
