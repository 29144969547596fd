//! What this box has to do now: from what is wanted and what is, the steps of each resource. Pure.
//!
//! Unknown facts and orders that are not current never lead to a step that makes, promotes or removes
//! anything.

mod bring_up;
pub mod cache;
mod defects;
pub mod disk_errors;
mod growth;
pub mod here;
mod last_copy;
mod lvs;
pub mod missing_disks;
mod pools;
pub mod queue;
mod quorum;
mod removal;
pub mod resyncs;
pub mod rules;
mod running;
mod services;
mod snapshots;
mod transfers;
pub mod waits;
mod wipe;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{DrbdVersion, Peer, Resource, Role},
    intent::{Assignment, DiskWish, Leg, PoolKind, Removal},
    mutant,
    report::Vg,
    step::{Job, Step, lane},
    storage::disk::{Disk, Standing},
    values::{names::PoolName, size::Size},
};

use super::world::{blocks::other_blocks, replica::Replica};
use here::{Here, removals_elsewhere};
use lvs::{activate_first, has_room_beside_bad_disk, is_spare, lacking, lv_of, pool_with_missing, total};
use removal::{
    carry_out,
    redundancy::{is_lost_for_good, was_released},
    without_leader,
};
use running::waits_for_role;
use waits::{Next, WaitsFor};

/// What is to be done about one resource, and what else is made from the same facts.
#[derive(Debug, PartialEq, Eq)]
pub struct Part {
    /// Its lane; no steps when there is nothing to do now.
    pub job: Job,
    /// Something is left to do, and there are no steps: what has to be so before.
    pub waits: Option<WaitsFor>,
    /// Leaves that this box has nothing left of.
    pub cleared: Vec<String>,
    /// What is next depends on what other boxes have, too.
    pub minds_others: bool,
    /// Something of it changes that DRBD sends no events for.
    pub counts: bool,
    /// There is to be a copy here, and there is none and no place for one.
    pub homeless: bool,
}

impl Part {
    /// It is as it should be, and stays so until something changes.
    pub fn is_at_rest(&self) -> bool {
        self.job.steps.is_empty()
            && self.waits.is_none()
            && self.cleared.is_empty()
            && !self.minds_others
            && !self.counts
            && !self.homeless
    }
}

/// This box's part of one resource: `leaves` are those of it on this box, by key, `a` is its assignment, if
/// it has a leg here, and `crc` the checksum of the .res file there should be. Removals come before
/// additions.
pub fn plan(
    here: &Here<'_>,
    resource: &str,
    removals: &[(&String, &Removal)],
    a: Option<(&Assignment, &Leg)>,
    crc: u32,
) -> Part {
    let job = Job { lane: lane(resource), steps: Vec::new() };
    let mut part = Part {
        job,
        waits: (!here.current && !removals.is_empty()).then_some(WaitsFor::Leader),
        cleared: Vec::new(),
        minds_others: false,
        counts: false,
        homeless: false,
    };
    for (key, removal) in removals.iter().filter(|_| here.current) {
        let Some(next) = carry_out(here, removal, a) else { continue };
        let gone =
            removal.keep || removal.is_linked() && (is_lost_for_good(here, removal) || was_released(here, a));
        let may_return = !gone && here.world.may_return(here.me, here.report, removal);
        match (next, &removal.leg.pool) {
            (Next::Do(steps), Some(pool)) if steps.is_empty() && may_return => {
                part.waits.get_or_insert(WaitsFor::Disk(pool.clone()));
            }
            (Next::Do(steps), _) if steps.is_empty() => part.cleared.push((*key).clone()),
            (Next::Do(steps), _) => part.job.steps.extend(steps),
            (Next::Wait(why), _) => drop(part.waits.get_or_insert(why)),
        }
    }
    if let (None, [(_, removal), ..]) = (a, removals) {
        part.job.steps.extend(
            removals.iter().find_map(|(_, removal)| without_leader(here, removal)).unwrap_or_default(),
        );
        activate_first(here, &removal.id, &mut part.job.steps);
    }
    let goes_on = |removal: &Removal| here.world.intent.assignments.contains_key(&removal.id);
    part.minds_others = removals.iter().any(|(_, removal)| goes_on(removal));
    if let Some((a, leg)) = a {
        if part.job.steps.is_empty() {
            match rules::next(here, a, leg, crc) {
                Some(Next::Do(steps)) => part.job.steps = steps,
                Some(Next::Wait(why)) => drop(part.waits.get_or_insert(why)),
                None => {}
            }
        }
        activate_first(here, &a.id, &mut part.job.steps);
        let facts = here.report.resource(resource);
        // A new copy is built whatever the others do. In a burst, each of their reports would replan all of them.
        let is_being_built = matches!(part.job.steps[..], [Step::CreateLv { .. }, ..]);
        part.minds_others |= (!a.born || a.unformatted) && !is_being_built || services::is_due(here, a)
            || services::next_run(here, a).is_some()
            // `former_copy`, `follow_leader` and `follow_copies` may come to wait.
            || a.legs.values().any(|leg| leg.had_copy)
            || !part.job.steps.is_empty() && (a.is_meta() || facts.is_some_and(Resource::has_primary))
            || here.report.missed_writes.contains_key(&a.id)
            || pool_with_missing(here, a, leg).is_some()
            || here.stale.unrivalled.contains(resource)
            || Replica::new(&here.world, a, here.me, leg).is_in_full_pool()
            || facts.is_some_and(|r| r.lacks_quorum() && r.peers.values().any(Peer::has_lost_disk))
            || facts.is_some_and(Resource::is_stranded)
            || facts.is_some_and(|r| r.is_used() && r.peers.values().any(|peer| peer.role == Role::Primary))
            || a.to_verify().is_some()
            || removals_elsewhere(here, a).next().is_some()
            || facts.is_some_and(|r| waits_for_role(here, a, r) || r.peers.values().any(Peer::lacks_bitmap))
            || facts.is_some_and(|r| r.peers.values().any(|peer| peer.is_overlooked() || peer.lacks_resync()))
            || facts.is_some_and(|r| r.devices.values().any(|d| a.is_larger_than(d)));
        part.counts = facts.is_some_and(|r| counts(here, a, r)) || here.stale.dual.awaits_write(resource);
        part.homeless = is_homeless(here, a, leg);
    }
    if let Some(pool) = pools::being_checked(here, &part.job.steps) {
        part.job.steps.clear();
        part.waits = Some(WaitsFor::Check(pool));
    }
    services::wind_down(here, resource, a.map(|(a, _)| a), &mut part.job.steps);
    if part.job.steps.is_empty() {
        part.job.steps.extend(services::without_copy(here, resource));
    }
    part.minds_others |= part.waits.is_some() && part.job.steps.is_empty();
    quorum::strict::switch(here, resource, a, &mut part.job.steps);
    quorum::dual_primary::switch_fencing(here, resource, &mut part.job.steps);
    part.waits = part.waits.filter(|_| part.job.steps.is_empty());
    part
}

/// Its disk is gone for good or is to go, or gives errors and there is no room beside it, or others took the
/// room, or its group stays incomplete.
fn is_homeless(here: &Here<'_>, a: &Assignment, leg: &Leg) -> bool {
    let (Some(pool), Some(vgs), Some(drbd)) = (&leg.pool, here.report.vgs.known(), here.report.drbd_version)
    else {
        return false;
    };
    if !a.born || !here.current {
        return false;
    }
    if pool_with_missing(here, a, leg)
        .is_some_and(|pool| here.missing.is_stuck(pool) && is_spare(here, a, leg, pool))
    {
        return true;
    }
    if let Some((pool, _)) = lv_of(here, a, leg, 0) {
        let back = here.world.given_back(here.me, here.report, pool);
        let lies_on =
            |device: &&&str| vgs.get(pool).is_some_and(|vg| vg.has_part_on(device, &a.id, leg.life));
        let mut under = back.iter().filter(lies_on);
        let must_leave = |device: &str| {
            !here.world.fits_elsewhere(here.me, here.report, pool, device)
                && !here.world.follows(here.me, here.report, pool, device, a)
        };
        return under.any(|device| must_leave(device))
            || has_room_beside_bad_disk(here, a, leg, drbd) == Some(false);
    }
    match vgs.get(pool) {
        Some(vg) if vg.missing_pvs > 0 => here.missing.is_stuck(pool),
        Some(vg) => {
            let size = total(&lacking(here, a, leg, drbd));
            let takes = here.world.wrong_blocks(here.me, pool, a.block_bytes, a.exact_blocks).is_none();
            !has_room(here, a, pool, vg, size) || size.bytes() > 0 && !takes
        }
        None => {
            here.world.pool_is_gone(here.me, here.report, pool)
                || here.missing.is_given_up(pool) && here.is_replaced(a, leg)
        }
    }
}

/// There is room for it, or will be when LVs are gone that are about to be removed, or that are in the trash.
fn has_room(here: &Here<'_>, a: &Assignment, pool: &PoolName, vg: &Vg, size: Size) -> bool {
    if let Some(room) = here.world.store_room(here.me, here.report, pool, &a.id) {
        return room >= size;
    }
    let soon = here.world.kept(vg).saturating_add(here.world.leaving(here.me, vg));
    here.world.free(pool, vg).bytes().saturating_add(soon) >= size.bytes()
}

/// It grows, or syncs on 8.4.
fn counts(here: &Here<'_>, a: &Assignment, resource: &Resource) -> bool {
    let events_tell = here.report.drbd_version.is_some_and(DrbdVersion::is_9);
    let grows = resource.devices.values().any(|d| d.size_kib > 0 && a.is_larger_than(d));
    let mut peers = resource.peers.values().flat_map(|p| p.devices.values());
    grows || !events_tell && peers.any(|d| d.replication.has_progress())
}

/// The jobs for disks and pools, in order of lanes. Wiping needs no leader, and gives way to the others.
pub fn claims(here: &Here<'_>) -> Vec<Job> {
    let mut jobs = disk_jobs(here);
    let vgs = here.report.vgs.known().into_iter().flatten();
    for (lane, step) in vgs.flat_map(|(pool, vg)| wipe::steps(here, pool, vg)) {
        jobs.entry(lane).or_insert_with(|| vec![step]);
    }
    jobs.into_iter().map(|(lane, steps)| Job { lane, steps }).collect()
}

/// The disks that were handed over and are not claimed yet, and the groups that miss disks, by lane. A disk
/// that is to be erased first is claimed when it is seen to be blank.
fn disk_jobs(here: &Here<'_>) -> BTreeMap<String, Vec<Step>> {
    let mut jobs = BTreeMap::new();
    let Some(disks) = here.report.disks.known().filter(|_| here.current) else { return jobs };
    for wish in here.world.intent.disks.values().filter(|w| &w.on == here.me) {
        let mut with_ident = disks.iter().filter(|(_, d)| d.ident == wish.ident);
        let (Some((name, disk)), None) = (with_ident.next(), with_ident.next()) else { continue };
        let Some(pool) = &wish.pool else {
            let step = give_back(here, disk);
            step.into_iter()
                .for_each(|step| drop(jobs.insert(format!("nodes/{}/disks/{name}", here.me), vec![step])));
            continue;
        };
        let (device, ident, foreign) = (disk.device.clone(), disk.own_ident().clone(), disk.foreign());
        if let Some(group) = wish.adopt.as_ref().filter(|group| disk.standing == Standing::in_group(group)) {
            let (pool, group) = (pool.clone(), group.clone());
            let lane = format!("nodes/{}/pools/{pool}", here.me);
            jobs.insert(lane, vec![Step::AdoptVg { pool, group, device, ident }]);
            continue;
        }
        if other_blocks(&here.world, here.me, here.report, pool, disk).is_some() {
            continue;
        }
        let vg = here.report.vgs.known().and_then(|vgs| vgs.get(pool));
        let step = if disk.standing == Standing::Blank || mutant::is("claim what is not blank") {
            if here.world.misses_disk(here.me, here.report, pool) {
                continue;
            }
            let is_zfs = || here.world.intent.pools.get(pool).is_some_and(|pool| pool.kind == PoolKind::Zfs);
            Step::ClaimDisk {
                pool: pool.clone(),
                device,
                ident,
                zpool: vg.map_or_else(is_zfs, |vg| vg.zpool),
                released: released_disks(here),
            }
        } else if vg.is_some_and(|vg| vg.returned.contains(&device)) {
            Step::TakeBack { pool: pool.clone(), device, ident }
        } else if matches!(&disk.standing, Standing::Claimed(there) if there != pool) {
            // It was taken for one pool as it was handed to another.
            let is_free = |step: &Step| matches!(step, Step::ReleaseDisk { .. });
            let Some(step) = give_back(here, disk).filter(is_free) else { continue };
            step
        } else if let Some(foreign) = foreign.filter(|there| wish.wipe.as_ref() == Some(there)) {
            Step::WipeDisk { device, ident, foreign }
        } else {
            continue;
        };
        jobs.insert(format!("nodes/{}/disks/{name}", here.me), vec![step]);
    }
    for (pool, step) in pools::steps(here) {
        jobs.insert(format!("nodes/{}/pools/{pool}", here.me), vec![step]);
    }
    jobs
}

/// The device nodes of this box's disks that are to be in no pool.
fn released_disks(here: &Here<'_>) -> BTreeSet<String> {
    let wish = |disk: &Disk| here.world.intent.disks.get(&DiskWish::key(here.me, &disk.ident));
    let disks = here.report.disks.known().into_iter().flatten().map(|(_, disk)| disk);
    disks
        .filter(|disk| wish(disk).is_some_and(|it| it.pool.is_none()))
        .map(|disk| disk.device.clone())
        .collect()
}

/// A disk that is in a pool, and that the operator wants to have back. Where its group has no room for what
/// lies on it, the leader has other boxes take it: see [`is_homeless`].
fn give_back(here: &Here<'_>, disk: &Disk) -> Option<Step> {
    let Standing::Claimed(pool) = &disk.standing else { return None };
    let vg = here.report.vgs.known()?.get(pool).filter(|vg| vg.missing_pvs == 0 && !vg.has_empty_thin())?;
    vg.pvs.get(&disk.device).filter(|_| vg.unwiped.held_on(&disk.device) == Size(0))?;
    let (pool, device, ident) = (pool.clone(), disk.device.clone(), disk.own_ident().clone());
    let Some(used) = vg.used.get(&device) else { return Some(Step::ReleaseDisk { pool, device, ident }) };
    let fits = here.world.fits_elsewhere(here.me, here.report, &pool, &device)
        && !here.world.lacks_wiped(here.me, here.report, &pool, || *used);
    fits.then_some(Step::EmptyDisk { pool, device, ident })
}
