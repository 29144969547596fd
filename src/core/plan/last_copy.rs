//! Rules that keep a copy until another has its data, and that handle a missing or full disk below it.

use holdfast_model::{
    drbd::{
        DiskState, Peer, Resource,
        covered::is_covered,
        res_file::{self, ConfFile},
    },
    intent::{Assignment, Removal},
    report::Vg,
    step::{Only, Step},
};

use super::{
    bring_up::{demote, is_unadjusted},
    defects::addresses::is_moved,
    here::{Own, has_good_elsewhere, is_detached, needs_new_file},
    lvs::{by_old_file, refresh_lvs},
    quorum::missed_writes::{needs_source, stay_detached},
    removal::redundancy::is_lost_for_good,
    running::role,
    waits::{Next, Unseen, WaitsFor},
};
use crate::world::replica::Replica;

/// What is due where the box is to go on without its copy, as long as its own file or kernel has that. None: all
/// others are known to have what is in it, and the kernel may let go of it.
///
/// Prevents: B is written during a partition, while the operator moves the volume to A. B drops its copy before A has
/// resynced, and those writes are lost.
pub(super) fn keep_copy(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let file = own.file?;
    let mut removals = here.world.intent.removals_of(&a.id).map(|(_, l)| l).filter(|l| l.is_linked());
    let removal = removals.find(|l| &l.on == here.me)?;
    // The file may be without it already, and the kernel have kept it.
    let has_it =
        file.has_disk(leg.node_id) || own.resource.is_some_and(|r| r.disk() == Some(DiskState::UpToDate));
    if leg.pool.is_some() || !has_it || is_lost_for_good(here, removal) {
        return None;
    }
    let (Some(vgs), Some(pool)) = (here.report.vgs.known(), &removal.leg.pool) else {
        return Some(Next::Wait(WaitsFor::Sight(Unseen::Lvm)));
    };
    let missing = || Next::Wait(WaitsFor::Disk(pool.clone()));
    let Some(vg) = vgs.get(pool) else {
        let gone = here.world.pool_is_gone(here.me, here.report, pool);
        return (!gone).then(missing);
    };
    let (_, lv) = here.lvs_of(&removal.id, removal.leg.life).into_iter().find(|(_, lv)| !lv.fresh)?;
    let attach = |refresh: Vec<Step>| {
        let needs_source = needs_source(own);
        let adjust = Step::Adjust { resource: own.name(), forget: Vec::new(), needs_source };
        stay_detached(own, &removal.leg).or_else(|| Some(Next::Do([refresh, vec![adjust]].concat())))
    };
    let Some(resource) = own.resource else { return attach(Vec::new()) };
    let all = || {
        let others = a.legs.iter().filter(|(name, l)| *name != here.me && l.pool.is_some());
        others.map(|(_, l)| l).all(|l| resource.peers.get(&l.node_id).is_some_and(Peer::has_same))
    };
    let spare = match resource.devices.get(&0).map(|device| device.disk) {
        // Its disk may have been away.
        Some(DiskState::Diskless) if !vg.partial.contains(&lv.name) => {
            return attach(refresh_lvs(here, &a.id, &removal.leg).collect());
        }
        // Without the disk nothing can be compared; unless the operator said that it is gone for good.
        Some(DiskState::Diskless) => {
            !here.world.waits_for_disk(here.me, here.report, pool) && has_good_elsewhere(here, a)
        }
        Some(DiskState::Inconsistent | DiskState::Outdated) => has_good_elsewhere(here, a),
        Some(DiskState::UpToDate) => all(),
        Some(DiskState::Attaching | DiskState::Detaching | DiskState::Failed | DiskState::Negotiating) => {
            false
        }
        Some(DiskState::Consistent | DiskState::DUnknown | DiskState::Other) | None => false,
    };
    let waits = || if vg.partial.contains(&lv.name) { missing() } else { Next::Wait(WaitsFor::Replacement) };
    // `adjust` may have ended the links and failed, and there may be no leader until they are back.
    let again = || (!here.current && a.is_meta() && is_unadjusted(own)).then(|| by_old_file(own));
    let steps = || readdress_copy(own, removal, file).or_else(again).or_else(|| open_links(own, resource));
    (!spare).then(|| steps().map_or_else(waits, Next::Do))
}

/// DRBD 9: links that were closed while the disk here was away. The copy is in step again, and has to meet all others.
fn open_links(own: &Own<'_>, resource: &Resource) -> Option<Vec<Step>> {
    let is_closed = |id: &u8| resource.peers.get(id).is_some_and(|peer| peer.is_to_be_switched(true));
    let copies = own.a.legs.values().filter(|leg| leg.pool.is_some()).map(|leg| leg.node_id);
    let open = |node_id| Step::Link { resource: own.name(), node_id, on: true };
    let steps: Vec<_> = copies.filter(is_closed).map(open).collect();
    let is_due = own.drbd.is_9() && resource.split.is_empty() && is_covered(resource);
    (is_due && !steps.is_empty()).then_some(steps)
}

/// The others may have another address since this box's copy was to leave. Where more than that has changed,
/// the file is written by a leader's word, and only if a copy that stays is not reached by the old one.
fn readdress_copy(own: &Own<'_>, removal: &Removal, file: &ConfFile) -> Option<Vec<Step>> {
    let mut with_copy = own.a.clone();
    with_copy.legs.insert(own.here.me.clone(), removal.leg.clone());
    let text = own.here.conf(&with_copy, own.drbd);
    let is_apart = |copy: Replica<'_>| {
        !own.here.report.peer(&own.a.resource, copy.leg.node_id).is_some_and(Peer::is_connected)
    };
    let is_old = own.here.current && (res_file::crc(&text) != file.crc || is_unadjusted(own));
    let is_cut_off = is_old && Replica::copies(&own.here.world, own.a).any(is_apart);
    (!file.has_disk(own.leg.node_id) || is_moved(&text, file) || is_cut_off).then(|| {
        let adjust = Step::adjust(own.name(), Vec::new());
        vec![Step::WriteConf { resource: own.name(), text }, adjust]
    })
}

/// A volume group of which all disks are gone is not there any more, and a failed thin pool recovers only once no LV in
/// it is open. Nobody has written or read since: DRBD does not know yet. A replugged disk may have lost its cache, so its
/// LV is not merely refreshed under DRBD.
///
/// Prevents: the disks of an idle copy vanish. DRBD still reports it as UpToDate, so it counts as a good copy and is
/// not replaced.
pub(super) fn detach_vanished(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let pool = leg.pool.as_ref()?;
    let vanished = match here.report.vgs.known()?.get(pool) {
        Some(vg) => is_mapped_to_nothing(a, vg),
        None => here.missing.is_given_up(pool) || here.world.pool_is_gone(here.me, here.report, pool),
    };
    let due = here.current && a.born && vanished && own.resource.is_some_and(is_covered);
    due.then(|| Next::Do(vec![Step::Detach { resource: own.name() }]))
}

/// The copy's disks are there, but it fails all I/O until it is closed and refreshed.
fn is_mapped_to_nothing(a: &Assignment, vg: &Vg) -> bool {
    vg.thin.is_some_and(|thin| thin.failed) && !a.is_meta()
        || vg.lvs.of(&a.id).any(|lv| vg.unmapped.contains(&lv.name))
}

/// The only copy of an unused volume goes down when its disk is back, and comes up on a refreshed LV.
///
/// Prevents: the disk returns before DRBD has noticed its loss. The volume is `ready`, but its next request fails, and it
/// keeps a failed thin pool from recovering for all other copies.
pub(super) fn reopen_only_copy(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let (resource, device) = own.own_running().filter(|_| here.current && a.born && !a.is_meta())?;
    let copy = own.replica();
    copy.lv().filter(|(_, vg)| copy.has_disk() && is_mapped_to_nothing(a, vg))?;

    let is_unused = !resource.has_primary() && device.open != Some(true);
    let down = Step::Down { resource: own.name(), minor: a.minor, only: Only::Unused };
    (is_unused && !device.is_diskless() && copy.is_only_copy())
        .then(|| Next::Do([down].into_iter().chain(refresh_lvs(here, &a.id, leg)).collect()))
}

/// A copy in a full pool is detached if the other pools are about to fill too, even if none of its writes has failed yet.
///
/// Prevents: one volume fills all pools in turn. The next write to another volume then fails on all of its copies at once,
/// and none is known to have every acknowledged write.
pub(super) fn fail_first(own: &Own<'_>) -> Option<Next> {
    let is_due =
        own.here.current && own.a.born && own.replica().is_up_to_date() && own.replica().should_fail_first();
    (is_due && own.resource.is_some_and(is_covered))
        .then(|| Next::Do(vec![Step::Detach { resource: own.name() }]))
}

/// A copy that a full thin pool has cut off would fail again at its first write. The last one is attached all
/// the same: it can be read, and files can be removed from it. So is one that its resync would shrink. Roles change meanwhile as ever.
///
/// Prevents: the copy is attached, fails at its next write and is detached, over and over. These attempts keep the role
/// from moving to a box with space. Its resync leaves it Inconsistent, and can crash DRBD 8.4.
pub(super) fn wait_for_room(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let pool = leg.pool.as_ref().filter(|_| !a.is_meta() && is_detached(own) && !needs_new_file(own))?;
    let thin = here.report.vgs.known()?.get(pool)?.thin?;
    if here.errors.unexplained.contains(&a.resource) {
        return Some(Next::Wait(WaitsFor::Sight(Unseen::Lvm)));
    }

    let is_worth_trying = own.replica().would_shrink() && !here.errors.has_errors(&a.resource);
    let is_linked = own.resource.is_some_and(|r| r.peers.values().any(Peer::has_good_copy));
    let is_covered = here.stale.lost.was_covered(&a.resource);
    let failed_later = |other: Replica<'_>| other.on != here.me && other.has_disk() && other.may_be_newest();
    let is_spare = (is_linked || is_covered) && has_good_elsewhere(here, a)
        || is_covered && Replica::copies(&here.world, a).any(failed_later);

    let role = || role(own).filter(|next| here.current && matches!(next, Next::Do(_)));
    (thin.full && is_spare && !is_worth_trying)
        .then(|| role().unwrap_or_else(|| Next::Wait(WaitsFor::Full(pool.clone()))))
}

/// A leg whose LVs cannot be made now waits for them. It is only demoted: on DRBD 8.4 it may have been used without its
/// disk.
///
/// Prevents: the leg's disk is gone or holds other data, so its LVs cannot be made. It is brought up all the same,
/// which fails at every try. Or it stays Primary, and no other box can take the role.
pub(super) fn close_without_lvs(own: &Own<'_>) -> Option<Next> {
    let why = own.lvs.as_ref().err()?;
    Some(demote(own).unwrap_or_else(|| Next::Wait(why.clone())))
}

/// A copy on a missing disk stays down and waits for it. `drbdadm` brings nothing up without the disk that the file
/// names.
///
/// Prevents: a box boots without one of its disks. `drbdadm adjust` fails at every try, and `health` shows that error
/// instead of the wait for the disk.
pub(super) fn stay_without_disk(own: &Own<'_>) -> Option<Next> {
    let pool = own.on_missing.filter(|_| own.running().is_none())?;
    Some(Next::Wait(WaitsFor::Disk(pool.clone())))
}
