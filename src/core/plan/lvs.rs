//! What lies on disks: the LVs of a copy are made, grow, move off a bad disk, are removed.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use holdfast_model::{
    drbd::{Device, DiskState, DrbdVersion, Peer, Role, covered::is_covered, minor_of},
    intent::{Assignment, Leg, Removal, Snapshot},
    report::Lv,
    step::{LvFrom, LvRef, Only, SnapRef, Step, TailStep, transfer::TransferStep},
    storage::{
        lv,
        lv_sizes::{lv_sizes, lvs_size_for},
    },
    values::{
        names::{PoolName, VolumeId},
        size::Size,
    },
};

use super::{
    here::{Here, LvSteps, Own, elsewhere, has_good_elsewhere, is_detached, out_of_step},
    transfers::preloaded,
    waits::{Next, Unseen, WaitsFor},
};
use crate::world::{replica::Replica, snapshots::lvs_on};

/// The first device's goes last: as long as it is there, there is something of the copy.
pub(super) fn remove_lvs(mut lvs: Vec<(&PoolName, &Lv)>) -> Vec<Step> {
    lvs.sort_by_key(|(_, lv)| Reverse(lv.device_nr));
    lvs.into_iter().map(|(pool, lv)| Step::RemoveLv { lv: LvRef::of(pool, lv) }).collect()
}

/// The LVs of a leg that goes are removed, or given to a volume in the trash. Those that a snapshot needs stay readable.
pub(super) fn dispose(here: &Here<'_>, removal: &Removal, lvs: Vec<(&PoolName, &Lv)>) -> Vec<Step> {
    if here.world.snapshot_keeping(removal).is_some() {
        let is_unmapped = |(pool, lv): &(&PoolName, &Lv)| {
            here.report
                .vgs
                .known()
                .and_then(|vgs| vgs.get(*pool))
                .is_some_and(|vg| vg.unmapped.contains(&lv.name))
        };
        let unmapped = lvs.into_iter().filter(is_unmapped);
        return unmapped.map(|(pool, lv)| Step::RefreshLv { lv: LvRef::of(pool, lv) }).collect();
    }

    let mut trash = here.world.intent.trash.values().map(|removed| &removed.assignment);
    // What is left of it would keep its volume group from going on without the disk.
    let is_lost = |(pool, lv): &(&PoolName, &Lv)| {
        let vg = here.report.vgs.known().and_then(|vgs| vgs.get(*pool));
        here.missing.is_given_up(pool) && vg.is_some_and(|vg| vg.partial.contains(&lv.name))
    };
    let has_data = lvs.iter().any(|(_, lv)| !lv.fresh);
    let becomes = removal.becomes.as_ref().filter(|_| has_data && !lvs.iter().any(is_lost));
    let Some(to) = becomes.and_then(|id| trash.find(|a| &a.id == id)) else {
        return remove_lvs(lvs);
    };
    let relabel = |(pool, lv): (&PoolName, &Lv)| {
        let name = lv::lv_name_in(pool, &to.id, &to.resource, lv.device_nr);
        Step::RelabelLv { lv: LvRef::of(pool, lv), name, id: to.id.clone() }
    };
    lvs.into_iter().map(relabel).collect()
}

/// What the LVs of a detached copy need: their disk may have been away.
pub(super) fn refresh_lvs(here: &Here<'_>, id: &VolumeId, leg: &Leg) -> impl Iterator<Item = Step> {
    let active = here.lvs_of(id, leg.life).into_iter().filter(|(_, lv)| lv.active);
    active.map(|(pool, lv)| Step::RefreshLv { lv: LvRef::of(pool, lv) })
}

/// One device of a snapshot in a pool.
pub(super) fn snap_ref(snapshot: &Snapshot, pool: &PoolName, device_nr: u16) -> SnapRef {
    SnapRef { pool: pool.clone(), name: snapshot.lv_name(device_nr), round: snapshot.round.clone() }
}

pub(super) fn lv_of<'a>(
    here: &Here<'a>,
    a: &Assignment,
    leg: &Leg,
    nr: u16,
) -> Option<(&'a PoolName, &'a Lv)> {
    let pool = leg.pool.as_ref()?;
    let mut lvs = here.lvs_of(&a.id, leg.life).into_iter();
    lvs.find(|(in_pool, lv)| *in_pool == pool && lv.device_nr == nr)
}

/// An LV that a boot left inactive has no device node for `adjust` to attach. One on a missing disk cannot
/// have any. And the copy may have been detached between `lvextend` and the resize that moves its metadata.
pub(super) fn activate_first(here: &Here<'_>, id: &VolumeId, steps: &mut Vec<Step>) {
    if !steps.iter().any(|step| matches!(step, Step::Adjust { .. })) {
        return;
    }
    let vgs = || here.report.vgs.known().into_iter().flatten();
    let attaches =
        |step: &Step| matches!(step, Step::Adjust { resource, .. } if !is_attached(here, resource));
    if let Some(at) = steps.iter().position(attaches) {
        let extended = vgs().flat_map(|(pool, vg)| {
            vg.lvs
                .of(id)
                .filter(|lv| !vg.partial.contains(&lv.name))
                .filter_map(move |lv| move_metadata(pool, lv))
        });
        steps.splice(at..at, extended);
    }
    let idle = vgs().flat_map(|(pool, vg)| {
        let idle = |lv: &&Lv| !lv.active && !lv.fresh && !vg.partial.contains(&lv.name);
        vg.lvs.of(id).filter(idle).map(move |lv| Step::ActivateLv { lv: LvRef::of(pool, lv) })
    });
    steps.splice(0..0, idle.collect::<Vec<_>>());
}

fn is_attached(here: &Here<'_>, resource: &str) -> bool {
    here.report.resource(resource).and_then(|r| r.disk()).is_some_and(|disk| disk != DiskState::Diskless)
}

fn move_metadata(pool: &PoolName, lv: &Lv) -> Option<Step> {
    lv.tail
        .may_hide_metadata(lv.size)
        .then(|| Step::Tail { lv: LvRef::of(pool, lv), act: TailStep::MoveMetadata })
}

/// The leg's pool, if its copy lies on a disk that is missing.
pub(super) fn pool_with_missing<'a>(here: &Here<'a>, a: &Assignment, leg: &Leg) -> Option<&'a PoolName> {
    let (pool, lv) = lv_of(here, a, leg, 0)?;
    let vg = here.report.vgs.known()?.get(pool)?;
    vg.partial.contains(&lv.name).then_some(pool)
}

/// A copy on a disk that is given up makes room for a new one, unless it may be the last, or has a thick snapshot.
///
/// Prevents: a disk dies, and only the same box may hold the copy. The lost LV stays, so no new one is made on its
/// other disk, and the volume stays degraded.
pub(super) fn give_up_missing(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let pool = own.on_missing.filter(|pool| here.current && a.born && here.missing.is_given_up(pool))?;
    let attached = own.resource.filter(|r| r.devices.values().any(|d| !d.is_diskless()));
    if let Some(resource) = attached {
        // Nobody has written or read since: DRBD does not know yet.
        return is_covered(resource).then(|| Next::Do(vec![Step::Detach { resource: own.name() }]));
    }
    let goes = is_spare(here, a, leg, pool) && own.replica().thick_snapshot().is_none();
    goes.then(|| Next::Do(remove_lvs(here.lvs_of(&a.id, leg.life))))
}

/// Another box has all that is in this copy on a missing disk, or the operator has released that disk.
pub(super) fn is_spare(here: &Here<'_>, a: &Assignment, leg: &Leg, pool: &PoolName) -> bool {
    let is_released = || {
        !here.world.waits_for_disk(here.me, here.report, pool)
            && Replica::new(&here.world, a, here.me, leg).is_redundant()
    };
    (here.is_replaced(a, leg) || is_released()) && has_good_elsewhere(here, a)
}

/// DRBD 9: the copy is on a disk that is away, and may be the newest. This kernel, without it, would lend its
/// vote to an older copy. So the resource is down here until the disk is back, or the others have shown that
/// they are a majority without this box.
///
/// Prevents: A takes writes that B misses, and then loses its disk. B gets quorum with the vote of diskless A, and
/// serves stale data.
pub(super) fn stay_down(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let pool = own.pool_away()?;
    // Or how it was lost is not known, and the others are to show that they do without.
    let unsure = here.missing.is_overdue(pool) && !here.stale.lost.was_covered(&a.resource);
    let due = unsure || here.stale.lost.alone().contains(&a.resource);
    if !own.drbd.is_9() || a.is_meta() || !a.born || !due {
        return None;
    }
    let Some(resource) = own.resource else { return Some(Next::Wait(WaitsFor::Disk(pool.clone()))) };
    let (_, device) = own.own_running().filter(|(_, device)| device.disk == DiskState::Diskless)?;
    let used = resource.has_primary() || device.open == Some(true);
    (!used).then(|| down(own))
}

/// DRBD 9: without its LV this kernel cannot be adjusted. As long as it takes a box for one without a disk, it refuses
/// the copy that this is to get. Its vote goes with it, so beside a Primary it goes down only for the sake of a single
/// good copy, and while no other box is missing.
///
/// Prevents: B loses its disk just as the tie-breaker is to get a copy. B's kernel refuses that copy, so it never
/// becomes UpToDate, and the volume is left with one.
pub(super) fn make_way(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    own.pool_away().filter(|_| here.current && own.drbd.is_9() && own.lvs.is_err())?;
    let (resource, device) = own.own_running().filter(|(_, device)| device.disk == DiskState::Diskless)?;
    let all = here.world.intent.with_leaving(a);
    let is_refused = |new: Replica<'_>| {
        let link = resource.peers.get(&new.leg.node_id).and_then(Peer::device);
        link.is_some_and(|link| link.client)
            && new.has_disk()
            && Replica::copies(&here.world, &all).any(|source| new.sees_good(&source))
    };
    let links = || resource.peers.values();
    let is_urgent =
        links().filter(|peer| peer.has_good_copy()).count() == 1 && links().all(Peer::is_connected);
    let is_idle = resource.role == Role::Secondary && device.open != Some(true);
    let due =
        is_idle && (is_urgent || !resource.has_primary()) && Replica::copies(&here.world, a).any(is_refused);
    due.then(|| down(own))
}

/// Takes the resource down, unless somebody has it open by then.
pub(super) fn down(own: &Own<'_>) -> Next {
    Next::Do(vec![Step::Down { resource: own.name(), minor: own.a.minor, only: Only::Closed }])
}

/// Whether another disk of this box has room for a new copy; None: this one is not cut off by errors again
/// and again.
pub(super) fn has_room_beside_bad_disk(
    here: &Here<'_>,
    a: &Assignment,
    leg: &Leg,
    drbd: DrbdVersion,
) -> Option<bool> {
    let (pool, _) = lv_of(here, a, leg, 0).filter(|_| here.errors.has_errors(&a.resource))?;
    let vg = here
        .report
        .vgs
        .known()?
        .get(pool)
        .filter(|vg| vg.missing_pvs == 0 && (vg.thin.is_none() || a.is_meta()))?;
    let avoided = here.world.avoided(here.me, here.report, pool);
    let lies_on = |device: &&str| vg.has_part_on(device, &a.id, leg.life);
    avoided.iter().any(lies_on).then(|| one_disk(&vg.pvs, &avoided, lvs_size_for(a, drbd)).is_some())
}

/// Removes a copy that errors cut off again and again, where another box has all of it and another disk here
/// has room. Else it is attached again, for as long as the disk does that.
///
/// Prevents: a disk keeps giving errors. The copy is attached, resynced and cut off over and over, although a good disk
/// in the same box has space.
pub(super) fn leave_bad_disk(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    let (_, device) = own.own_running().filter(|(_, device)| device.disk == DiskState::Diskless)?;
    let covered = here.stale.lost.was_covered(&a.resource) && has_good_elsewhere(here, a);
    if !here.current || !a.born || !covered || has_room_beside_bad_disk(here, a, leg, drbd) != Some(true) {
        return None;
    }
    // What is left of it is on another disk, perhaps.
    let rest = device.torn.then(|| Step::Detach { resource: own.name() });
    Some(Next::Do(rest.into_iter().chain(remove_lvs(here.lvs_of(&a.id, leg.life))).collect()))
}

/// The LVs of a replica, by number of their device, and how large they have to be; the first one last: where
/// it is there, all are.
fn lvs_wanted(a: &Assignment, drbd: DrbdVersion) -> Vec<(u16, Size)> {
    let mut devices: Vec<_> = lv_sizes(a, drbd).collect();
    devices.reverse();
    devices
}

/// Those of them that are not there.
pub(super) fn lacking(here: &Here<'_>, a: &Assignment, leg: &Leg, drbd: DrbdVersion) -> Vec<(u16, Size)> {
    lvs_wanted(a, drbd).into_iter().filter(|(nr, _)| lv_of(here, a, leg, *nr).is_none()).collect()
}

pub(super) fn total(lvs: &[(u16, Size)]) -> Size {
    Size(lvs.iter().map(|(_, size)| size.bytes()).fold(0, u64::saturating_add))
}

/// Why the LVs that are lacking are not to be made now.
fn cannot_make(
    here: &Here<'_>,
    a: &Assignment,
    pool: &PoolName,
    lacking: &[(u16, Size)],
) -> Option<WaitsFor> {
    let vg = here.report.vgs.known()?.get(pool)?;
    let needed = total(lacking);
    let free = || {
        here.world.store_room(here.me, here.report, pool, &a.id).unwrap_or_else(|| here.world.free(pool, vg))
    };
    let named = |(nr, _): &(u16, Size)| {
        let name = lv::lv_name_in(pool, &a.id, &a.resource, *nr);
        vg.lvs.iter().find(|other| other.name == name)
    };
    if lacking.is_empty() {
        None
    } else if !here.current {
        Some(WaitsFor::Leader)
    } else if vg.missing_pvs > 0 {
        Some(WaitsFor::Disk(pool.clone()))
    } else if free() < needed && (a.from.is_none() || vg.thin.is_none()) {
        // One that goes back is promised twice until its old copy is gone.
        Some(WaitsFor::Room(pool.clone(), needed))
    } else if here.world.copy_awaits_wipe(here.me, here.report, pool, &a.id) {
        Some(WaitsFor::Wipe(pool.clone()))
    } else if a.from.is_some()
        && here.world.intent.source_of(a).and_then(|s| lvs_on(&here.world, s, here.me)).is_none()
    {
        Some(WaitsFor::Snapshot)
    } else if a.born && here.report.disks.known().is_none() {
        Some(WaitsFor::Sight(Unseen::Disks))
    } else if here.world.wrong_blocks(here.me, pool, a.block_bytes, a.exact_blocks).is_some() {
        Some(WaitsFor::Blocks(pool.clone()))
    } else {
        lacking.iter().find_map(named).map(|other| WaitsFor::LvName(other.name.clone()))
    }
}

/// The steps that a leg's LVs need, one for each device, before it can be brought up; and the next one that
/// is to grow under it. That comes last: where there is no room for it, the rest must not wait for it. The
/// error is why they are not to be made now.
pub(super) fn build_lvs(
    here: &Here<'_>,
    a: &Assignment,
    leg: &Leg,
    drbd: DrbdVersion,
) -> Result<LvSteps, WaitsFor> {
    let Some(pool) = &leg.pool else {
        // This box may have said that nothing is left of the leg, and stopped before its own store knew of the removal.
        let has_file = here.report.conf.known().is_none_or(|files| files.contains_key(&a.resource));
        return (has_file || here.current || a.is_meta()).then(LvSteps::default).ok_or(WaitsFor::Leader);
    };
    let vgs = here.report.vgs.known().ok_or(WaitsFor::Sight(Unseen::Lvm))?;
    let vg = vgs.get(pool).ok_or_else(|| WaitsFor::Disk(pool.clone()))?;
    let there = here.lvs_of(&a.id, leg.life);
    let lacking = lacking(here, a, leg, drbd);
    if let Some(why) = cannot_make(here, a, pool, &lacking) {
        return Err(why);
    }
    let is_small = |lv: &Lv, wanted: Size| a.born && !lv.fresh && lv.size < wanted;
    if vg.missing_pvs > 0 {
        // LVM changes nothing in such a group.
        let waits = || WaitsFor::Disk(pool.clone());
        let mut wanted = lvs_wanted(a, drbd).into_iter();
        let small =
            wanted.any(|(nr, size)| lv_of(here, a, leg, nr).is_some_and(|(_, lv)| is_small(lv, size)));
        let grow = small.then(|| Next::Wait(waits()));
        let all_made = there.iter().all(|(_, lv)| !lv.fresh);
        return all_made.then(|| LvSteps { make: Vec::new(), grow }).ok_or_else(waits);
    }
    let mut steps = LvSteps::default();
    let avoided = here.world.avoided(here.me, here.report, pool);
    let awaited_wipe = || {
        here.world.copy_awaits_wipe(here.me, here.report, pool, &a.id).then(|| WaitsFor::Wipe(pool.clone()))
    };
    let mut room = if here.world.intent.is_thin(pool) { vg.pvs.clone() } else { vg.unwiped.ready(&vg.pvs) };
    // All on one disk, if they fit.
    let together = one_disk(&room, &avoided, total(&lacking));
    let clear = here.world.clears_first(a, pool, vg).then(|| next_to_clear(here, a, leg, drbd)).flatten();
    for (nr, wanted) in lvs_wanted(a, drbd) {
        let headroom = here.world.headroom(a, nr, pool, vg, wanted);
        let (preloaded, exact) = preloaded(here, a, vg, nr).map(|it| (it.from, it.exact)).unzip();
        let exact = exact.flatten();
        let format = |lv| match exact {
            Some(_) => vec![Step::transfer(TransferStep::KeepMd { lv, minor: minor_of(a.minor, nr) })],
            None => format(here, a, lv).filter(|_| clear.is_none()).collect(),
        };
        let Some((_, lv)) = lv_of(here, a, leg, nr) else {
            let lv = new_lv(a, leg, pool, nr);
            let pv = together.clone().or_else(|| one_disk(&room, &avoided, wanted));
            let taken = pv.as_ref().and_then(|pv| room.get_mut(pv));
            taken.into_iter().for_each(|free| *free = Size(free.bytes().saturating_sub(wanted.bytes())));
            let volume = a.resource.clone();
            let from = match here.world.intent.source_of(a) {
                Some(snapshot) => LvFrom::Snapshot(snap_ref(snapshot, pool, nr)),
                // A full thin pool must not stop the cluster store.
                None if here.world.intent.is_thin(pool) && !a.is_meta() => LvFrom::Thin { headroom },
                None => LvFrom::Disks(pv),
            };
            let (from, size) = (preloaded.unwrap_or(from), exact.unwrap_or(wanted));
            steps.make.push(Step::CreateLv { lv: lv.clone(), volume, size, from });
            steps.make.extend(format(lv));
            continue;
        };
        let this = LvRef::of(pool, lv);
        let (pin, end) = (a.pins.get(&nr).copied(), lv.size.plus(lv.headroom));
        // The headroom is used up before the LV is extended, so former metadata stays close behind the device.
        let uses_headroom = lv.size < end && pin.is_some_and(|pin| pin <= lv::data_in(end, drbd, a.peers));
        let size = if uses_headroom { wanted.min(end) } else { wanted };
        let extend = Step::GrowLv { lv: this.clone(), size, headroom };
        if lv.fresh && !here.current {
            return Err(WaitsFor::Leader);
        }
        if lv.fresh {
            // The volume became larger before anything was on this LV: it begins with the size that the
            // others have.
            if lv.size < wanted && exact.is_none() {
                awaited_wipe().map_or(Ok(()), Err)?;
                steps.make.push(extend);
            }
            steps.make.extend(format(this));
        } else if is_small(lv, wanted) {
            let tail = |act| Step::Tail { lv: this.clone(), act };
            let is_outgrown = pin > Some(lv::data_in(lv.size, drbd, a.peers));
            let grow = |device| match uses_headroom {
                true => vec![extend.clone()],
                false => vec![tail(TailStep::Mark { device }), extend.clone()],
            };
            if is_outgrown && !is_attached(here, &a.resource) {
                // The others grew without this copy, and DRBD attaches no LV that is smaller than the pin.
                here.current.then_some(()).ok_or(WaitsFor::Leader)?;
                awaited_wipe().map_or(Ok(()), Err)?;
                steps.make.extend(move_metadata(pool, lv));
                steps.make.extend(grow(Size(0)));
                steps.make.push(tail(TailStep::MoveMetadata));
            } else if let Some(why) = cannot_grow(here, a, drbd).or_else(awaited_wipe) {
                steps.grow = Some(Next::Wait(why));
            } else if pin.is_none() {
                steps.grow = Some(Next::Do(vec![extend]));
            } else if let Some(copy) = Replica::new(&here.world, a, here.me, leg).growing(nr)
                && (is_outgrown || Some(copy.device) >= pin && copy.is_used_up())
            {
                steps.grow = Some(Next::Do(grow(copy.device)));
            }
        }
    }
    steps.make.extend(clear);
    Ok(steps)
}

fn new_lv(a: &Assignment, leg: &Leg, pool: &PoolName, device_nr: u16) -> LvRef {
    let name = lv::lv_name_in(pool, &a.id, &a.resource, device_nr);
    LvRef { pool: pool.clone(), name, id: a.id.clone(), device_nr, life: leg.life }
}

/// The step that zeroes more of a new copy. None: all its LVs are zero, or have their metadata.
fn next_to_clear(here: &Here<'_>, a: &Assignment, leg: &Leg, drbd: DrbdVersion) -> Option<Step> {
    let pool = leg.pool.as_ref()?;
    lvs_wanted(a, drbd).into_iter().find_map(|(nr, wanted)| {
        let (lv, left) = match lv_of(here, a, leg, nr) {
            None => (new_lv(a, leg, pool, nr), wanted),
            Some((_, lv)) if lv.fresh => (LvRef::of(pool, lv), wanted.max(lv.size).minus(lv.tail.zeroed)),
            Some(_) => return None,
        };
        (left > Size(0)).then_some(Step::Tail { lv, act: TailStep::Clear { left } })
    })
}

/// Zeroing takes many jobs, and nothing else is done for the copy before it has ended.
pub(super) fn clear(own: &Own<'_>) -> Option<Next> {
    let steps = &own.lvs.as_ref().ok()?.make;
    matches!(steps.last()?, Step::Tail { act: TailStep::Clear { .. }, .. }).then(|| Next::Do(steps.clone()))
}

/// Gives a fresh LV its metadata. If a resize is overdue, the other copies have zeroed its range, and this one has
/// to do so before it is attached: from then on it zeroes nothing below the pin.
fn format(here: &Here<'_>, a: &Assignment, lv: LvRef) -> impl Iterator<Item = Step> {
    let (nr, minor) = (lv.device_nr, minor_of(a.minor, lv.device_nr));
    let sizes = Replica::copies(&here.world, a).filter(Replica::has_data).filter_map(|copy| copy.size(nr));
    let overdue =
        sizes.min().zip(a.pins.get(&nr).copied()).filter(|(now, pin)| a.from.is_none() && now < pin);
    let zero = overdue.map(|(from, to)| Step::Tail {
        lv: lv.clone(),
        act: TailStep::Zero { minor, from, to, unwritten_from: from },
    });
    [Step::CreateMd { lv, minor, peers: a.peers }].into_iter().chain(zero)
}

/// An LV is extended only under an attached copy, so that DRBD can move its metadata to the new end. The volume has to be
/// born too: its first copies are declared equal because they were zeroed, and the new part is not.
fn cannot_grow(here: &Here<'_>, a: &Assignment, drbd: DrbdVersion) -> Option<WaitsFor> {
    let device = here.report.resource(&a.resource).and_then(|r| r.devices.get(&0));
    let attached = |device: &&Device| {
        matches!(
            device.disk,
            DiskState::UpToDate | DiskState::Inconsistent | DiskState::Outdated | DiskState::Consistent
        )
    };
    if !here.current {
        return Some(WaitsFor::Leader);
    }
    let Some(device) = device.filter(attached) else { return Some(WaitsFor::InStep(here.me.clone())) };
    // DRBD connects none that is smaller than the others have become.
    let is_behind = elsewhere(here, a)
        .any(|other| a.devices().any(|(nr, _)| other.size_kib_of(nr) > device.size_kib_of(nr)));
    out_of_step(here, a).or_else(|| short_elsewhere(here, a, drbd)).filter(|_| !is_behind)
}

/// Another box has no room to grow its copy, so no resize would follow. Where this one has none, LVM says so.
fn short_elsewhere(here: &Here<'_>, a: &Assignment, drbd: DrbdVersion) -> Option<WaitsFor> {
    let is_short = |copy: &Replica<'_>| {
        copy.lv().filter(|(_, vg)| vg.thin.is_none()).is_some_and(|(_, vg)| {
            let lvs = vg.lvs.of(&a.id).filter(|lv| lv.life == copy.leg.life);
            lvs.map(|lv| lv.size.bytes()).fold(vg.free.bytes(), u64::saturating_add)
                < lvs_size_for(a, drbd).bytes()
        })
    };
    let short: Vec<_> = Replica::copies(&here.world, a).filter(is_short).map(|copy| copy.on).collect();
    short.first().filter(|_| !short.contains(&here.me)).map(|on| WaitsFor::Larger((*on).clone()))
}

/// The PV with the most room, if the LV fits on it: a dead disk then takes the fewest volumes along.
fn one_disk(pvs: &BTreeMap<String, Size>, back: &BTreeSet<&str>, size: Size) -> Option<String> {
    let stay = pvs.iter().filter(|(device, _)| !back.contains(device.as_str()));
    let fitting = stay.filter(|(_, free)| **free >= size);
    fitting
        .max_by_key(|(device, free)| (**free, Reverse((*device).clone())))
        .map(|(device, _)| device.clone())
}

/// What its LVs need before the copy can be attached.
pub(super) fn lv_steps(own: &Own<'_>) -> Vec<Step> {
    let mut steps = own.lvs.as_ref().map_or_else(|_| Vec::new(), |lvs| lvs.make.clone());
    if is_detached(own) && !steps.iter().any(|step| matches!(step, Step::CreateMd { .. })) {
        steps.splice(0..0, refresh_lvs(own.here, &own.a.id, own.leg));
    }
    steps
}

/// Brings the kernel to the file as it is.
pub(super) fn by_old_file(own: &Own<'_>) -> Vec<Step> {
    let refresh = refresh_lvs(own.here, &own.a.id, own.leg).filter(|_| is_detached(own));
    refresh.chain([Step::adjust(own.name(), Vec::new())]).collect()
}
