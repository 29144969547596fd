//! When DRBD allows a volume two Primaries.
//!
//! On DRBD 9 that is for as long as the operator permits it, since opening the device promotes it. On 8.4 it is only during a
//! handover: the role has moved, and the box that had it keeps the device open. That box is demoted as soon as it closes it.

use holdfast_model::{
    drbd::{DrbdVersion, dual_primary::is_fenced},
    intent::{Assignment, Volume},
    values::names::BoxName,
};

use crate::world::{
    World,
    replica::Replica,
    usage::{are_two_primary, primaries},
};

/// The next value of [`Assignment::two_primaries`]. It never ends during a migration.
pub(super) fn is_allowed(world: &World<'_>, a: &Assignment, volume: &Volume, drbd: DrbdVersion) -> bool {
    let migrates_guest = volume.wanted_service().is_some_and(|service| service.next.is_some());
    let is_permitted = volume.permits_two_primaries();
    if drbd.is_9() {
        // Under libvirt the target only reads until the switchover.
        let is_shared = || Replica::all(world, a).filter(Replica::is_seen_in_use).count() > 1;
        return is_permitted
            || migrates_guest
            || a.two_primaries && (are_two_primary(world, a) || is_shared());
    }

    let is_undecided = || Replica::all(world, a).filter_map(|leg| leg.resource()).any(is_fenced);
    let goes_on = a.two_primaries && (former_primary(world, a, volume).is_some() || is_undecided());
    let begins = (migrates_guest || is_permitted && refuses_handover(world, a, volume)) && can_share(a);
    begins || goes_on || are_two_primary(world, a)
}

/// DRBD 8.4: votes decide between two Primaries.
pub fn can_share(a: &Assignment) -> bool {
    a.is_fenced() && a.replicas().count() == 2
}

/// DRBD 8.4: the box that is still Primary, although the role has moved to another.
pub fn former_primary<'a>(world: &World<'a>, a: &'a Assignment, volume: &Volume) -> Option<&'a BoxName> {
    let wanted = volume.primary.as_ref()?;
    primaries(world, a).into_iter().find(|on| *on != wanted)
}

fn refuses_handover(world: &World<'_>, a: &Assignment, volume: &Volume) -> bool {
    let report = former_primary(world, a, volume).and_then(|on| world.current(on));
    report.is_some_and(|report| report.held_open().any(|name| name == a.resource))
}
