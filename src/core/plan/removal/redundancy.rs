//! Evidence that other copies have all the data of a removed one.

use holdfast_model::{
    drbd::{Device, DiskState, DrbdVersion, Resource},
    intent::{Assignment, Leg, Removal},
    mutant,
};

use crate::{
    plan::{
        here::{Here, are_all_good_elsewhere, has_good_elsewhere},
        quorum::evicted::still_counting,
    },
    world::replica::Replica,
};

/// Another copy has all that this one has. This one may have been written after its removal was decided. So DRBD compares
/// the two before it is taken down, and its file is removed only after that.
pub(super) fn is_redundant(
    here: &Here<'_>,
    removal: &Removal,
    up: Option<&Resource>,
    has_file: bool,
) -> bool {
    let Some(a) = here.world.intent.assignments.get(&removal.id).filter(|a| a.born) else { return true };
    match up {
        _ if mutant::is("drop a leg that is needed") => true,
        _ if !removal.is_linked() => is_replaced(here, a, removal),
        Some(up) => is_stale(here, a, up) || is_in_sync(here, a, removal, up),
        // The other copy may lack quorum until it has dropped this one.
        None => !has_file && links_to_removed(here, a, removal).next().is_some(),
    }
}

/// For an evicted copy, which DRBD will never compare: all others are usable, and none needs it as a reserve or for its vote.
fn is_replaced(here: &Here<'_>, a: &Assignment, removal: &Removal) -> bool {
    // 8.4: the target of a move stays assigned when its box is evicted.
    let is_fallback = removal.reserve && !is_9(here) && a.replicas().any(|on| here.world.is_evicted(on));
    are_all_good_elsewhere(here, a)
        && !is_fallback
        && !removal.is_reserve_of(a)
        && still_counting(here, a, removal).next().is_none()
}

/// DRBD knows that the copy is not current, and another is usable. Otherwise even an Outdated one can be the last data.
fn is_stale(here: &Here<'_>, a: &Assignment, up: &Resource) -> bool {
    use DiskState::{Diskless, Failed, Inconsistent, Outdated};
    let is_bad = |device: &Device| matches!(device.disk, Inconsistent | Outdated | Diskless | Failed);
    up.devices.values().any(is_bad) && has_good_elsewhere(here, a)
}

/// A remaining copy is connected and in sync. Its box has to report the link too, so that a later report without the link is
/// known to be newer: see [`is_outlived`].
fn is_in_sync(here: &Here<'_>, a: &Assignment, removal: &Removal, up: &Resource) -> bool {
    let remains = |id: u8| a.legs.values().any(|leg| leg.node_id == id) || !is_9(here);
    up.peers.iter().any(|(id, peer)| remains(*id) && peer.has_same())
        && links_to_removed(here, a, removal).any(|is_connected| is_connected)
}

fn is_9(here: &Here<'_>) -> bool {
    here.report.drbd_version.is_some_and(DrbdVersion::is_9)
}

/// Another box reports both that it no longer sees this copy UpToDate, and that its own is complete. An earlier report could predate a
/// partition that neither end has noticed, in which its disk died.
pub(super) fn is_outlived(here: &Here<'_>, a: &Assignment, removal: &Removal) -> bool {
    !removal.is_linked() || links_to_removed(here, a, removal).any(|is_connected| !is_connected)
}

/// For each remaining complete copy, whether its box reports the removed one as connected and UpToDate. On DRBD 8.4, a copy
/// that came up alone is Consistent.
fn links_to_removed<'a>(
    here: &'a Here<'a>,
    a: &'a Assignment,
    removal: &'a Removal,
) -> impl Iterator<Item = bool> {
    let removed = Replica::new(&here.world, a, here.me, &removal.leg);
    let complete = Replica::copies(&here.world, a).filter(|copy| {
        copy.on != here.me && matches!(copy.disk(), Some(DiskState::UpToDate | DiskState::Consistent))
    });
    complete.map(move |copy| copy.sees_good(&removed))
}

/// Nobody waits for the copy's missing disk any more. Either another copy had all its data when it was lost or taken down,
/// or it has been missing for so long that the volume continues without it.
pub(in crate::plan) fn is_lost_for_good(here: &Here<'_>, removal: &Removal) -> bool {
    let Some(pool) = &removal.leg.pool else { return false };
    let (lost, a) = (&here.stale.lost, here.world.intent.assignments.get(&removal.id));
    let was_spared = lost.was_spared(&removal.resource)
        && a.is_some_and(|a| are_all_good_elsewhere(here, a) && is_outlived(here, a, removal));

    here.missing.is_given_up(pool) && (lost.was_covered(&removal.resource) || was_spared)
        || here.has_waited(&removal.id, pool) && a.is_some()
}

/// The box continues as a diskless leg in both its file and its kernel, and all remaining copies are usable. Its old copy
/// will never be compared, so no link has to wait for that disk.
pub(in crate::plan) fn was_released(here: &Here<'_>, own: Option<(&Assignment, &Leg)>) -> bool {
    own.is_some_and(|(a, leg)| {
        let file = here.report.conf.known().and_then(|files| files.get(&a.resource));
        leg.had_copy
            && file.is_some_and(|file| file.adjusted && !file.has_disk(leg.node_id))
            && are_all_good_elsewhere(here, a)
    })
}
