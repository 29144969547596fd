//! PURE: removed volumes that can still be restored.
//!
//! Their good copies stay on the disks, taken down. They go for good when their time is over, when the
//! operator says so, or when their room is needed. What must not go in: whether a volume may be removed
//! or restored (`admit`).

use std::{cmp::Reverse, collections::BTreeMap};

use holdfast_model::{
    drbd::{DiskState, DrbdVersion, Peer},
    intent::{Assignment, Change, Intent, Leg, Record, Removal, Removed, Txn, Volume},
    refusal::{Errno, Refusal, quote},
    report::Lv,
    values::names::{BoxName, PoolName, VolumeId},
};

use super::replicas::{removal, take_leg};
use crate::world::{World, links::have_met, replica::Replica};

/// How many purged entries a pool remembers: more than go between two looks of a monitor.
const PURGES_KEPT: usize = 16;

/// The orders to take a volume down everywhere, and what is kept of it: the copies that are known to be good.
/// Another could be taken for a good one when the volume is restored.
pub fn put_away(world: &World<'_>, volume: &Volume, a: &Assignment, at_s: u64) -> Txn {
    let keeps = is_kept(world.intent, a);
    let mut kept = Assignment { preload: None, ..a.clone() };
    let mut txn = Txn::new();
    for (on, leg) in &a.legs {
        let keep = keeps && leg.pool.is_some() && is_surely_good(&Replica::new(world, a, on, leg));
        if !keep {
            take_leg(&mut kept, on);
        }
        txn.push(Change::Put(Record::Removal(Removal { keep, ..removal(a, on, leg.clone()) })));
    }
    if kept.legs.is_empty() {
        return txn;
    }
    let volume = Volume {
        primary: None,
        rollback: None,
        service: None,
        service_stopped: false,
        chap: None,
        ..volume.clone()
    };
    let mut removed = Removed { volume, assignment: kept, at_s, kept_s: 0, unseen: false };
    while world.intent.trash.contains_key(&removed.label()) {
        removed.at_s += 1;
    }
    txn.push(Change::Put(Record::Trash(removed)));
    txn
}

/// [`put_away`] keeps some copy.
pub(super) fn keeps_a_copy(world: &World<'_>, a: &Assignment) -> bool {
    is_kept(world.intent, a) && Replica::copies(world, a).any(|copy| is_surely_good(&copy))
}

/// If it is removed, it goes to the trash.
pub(super) fn is_kept(intent: &Intent, a: &Assignment) -> bool {
    a.born && intent.cluster.as_ref().is_some_and(|cluster| cluster.trash_keep_s > 0)
}

/// With 8.4 one of two copies calls itself UpToDate while the other, which was written without it, is away.
fn is_surely_good(copy: &Replica<'_>) -> bool {
    let nine = copy.world.drbd(copy.on).is_some_and(DrbdVersion::is_9);
    let only = copy.a.replicas().count() == 1;
    let good = copy.is_up_to_date() || !nine && only && copy.disk() == Some(DiskState::Consistent);
    let mut devices = copy.resource().into_iter().flat_map(|resource| resource.devices.values());
    let cut_off = devices.any(|device| device.quorum == Some(false));
    let is_source = copy.resource().is_some_and(|resource| resource.peers.values().any(Peer::is_sync_target));
    let cannot_go_on =
        |other: Replica<'_>| copy.a.is_fenced() && !other.is_heard() && !other.may_have_votes();
    let has_given_way = |other: Replica<'_>| {
        other.is_in_full_pool() && other.disk() == Some(DiskState::Diskless) && other.is_redundant()
    };
    let is_left =
        Replica::copies(&copy.world, copy.a).any(|other| cannot_go_on(other) || has_given_way(other));
    good && !cut_off
        && !may_be_old(copy)
        && (nine || only || is_source || is_left || have_met(&copy.world, copy.a))
}

/// Whatever DRBD calls it: another copy went on without it, or may have.
fn may_be_old(copy: &Replica<'_>) -> bool {
    let all = copy.world.intent.with_leaving(copy.a);
    let is_newer =
        |other: &Replica<'_>| copy.missed_writes().is_some_and(|it| it.copies.contains(&other.leg.node_id));
    let mut others = Replica::copies(&copy.world, &all).filter(|other| other.on != copy.on);
    others.any(|other| is_newer(&other) || other.may_be_ahead())
}

/// What is in the trash under this label.
pub(super) fn find<'a>(intent: &'a Intent, label: &str) -> Result<&'a Removed, Refusal> {
    let missing = || Refusal::new(Errno::NotFound, format!("there is no {} in the trash", quote(label)));
    intent.trash.get(label).ok_or_else(missing)
}

/// What is in the trash and has its only copy in that box's part of the pool, on a disk that is missing.
pub fn last_on<'a>(world: &World<'a>, on: &BoxName, pool: &PoolName) -> Vec<&'a Removed> {
    let is_last = |removed: &&Removed| {
        let leg = removed.assignment.legs.get(on).filter(|leg| leg.pool.as_ref() == Some(pool));
        leg.is_some_and(|leg| !is_there(world, removed, on, leg)) && without(world, removed, on).is_none()
    };
    world.intent.trash.values().filter(is_last).collect()
}

/// What is in the trash goes for good.
pub fn purge(intent: &Intent, label: &str) -> Result<Txn, Refusal> {
    find(intent, label).map(clear)
}

/// The same for an entry that is known.
pub(super) fn clear(removed: &Removed) -> Txn {
    let mut txn = vec![Change::Delete(Record::Trash(removed.clone()).key())];
    txn.extend(removed.assignment.legs.keys().flat_map(|on| let_go(removed, on)));
    txn
}

/// The order to take this copy down is one to remove it now.
fn let_go(removed: &Removed, on: &BoxName) -> Txn {
    let a = &removed.assignment;
    let order = a.legs.get(on).map(|leg| removal(a, on, leg.clone()));
    let orders = order.into_iter().flat_map(|order| {
        let kept = Record::Removal(Removal { keep: true, ..order.clone() });
        [Change::Delete(kept.key()), Change::Put(Record::Removal(order))]
    });
    orders.collect()
}

/// The copy on that box can be seen.
pub(super) fn is_there(world: &World<'_>, removed: &Removed, on: &BoxName, leg: &Leg) -> bool {
    let vg = leg.pool.as_ref().and_then(|pool| world.current(on)?.vgs.known()?.get(pool));
    vg.is_some_and(|vg| {
        let lv = vg.lvs.of_leg(&removed.assignment.id, leg.life);
        lv.is_some_and(|lv| !vg.partial.contains(&lv.name))
    })
}

/// It goes on without the copy on this box; None: no other can be seen that may be whole.
pub fn without(world: &World<'_>, removed: &Removed, on: &BoxName) -> Option<Txn> {
    let mut less = removed.clone();
    take_leg(&mut less.assignment, on);
    let stays = Replica::copies(world, &less.assignment).any(|other| {
        is_there(world, removed, other.on, other.leg) && other.disk() != Some(DiskState::Inconsistent)
    });
    let mut txn = let_go(removed, on);
    txn.push(Change::Put(Record::Trash(less)));
    stays.then_some(txn)
}

/// What is in the trash has been there for so much longer; not what its box has yet to put there.
pub fn grow_older(intent: &Intent, by_s: u64) -> Txn {
    let keep_s = intent.cluster.as_ref().map_or(u64::MAX, |cluster| cluster.trash_keep_s);
    let older = |removed: &Removed| {
        let kept_s = removed.kept_s.saturating_add(by_s);
        let stays = || vec![Change::Put(Record::Trash(Removed { kept_s, ..removed.clone() }))];
        if kept_s >= keep_s { clear(removed) } else { stays() }
    };
    let has_come = |removed: &&Removed| intent.removal_into(&removed.volume.id).is_none();
    intent.trash.values().filter(has_come).flat_map(older).collect()
}

/// A copy that was to be removed turns out to be the good one: it is kept, too.
fn keep_better(world: &World<'_>) -> Option<Txn> {
    let mut orders = world.intent.removals.iter();
    let (key, order, removed) =
        orders.find_map(|(key, order)| Some((key, order, world.trash_that_needs(order)?)))?;
    let more = Removed { assignment: removed.assignment.with_copy_of(order), ..removed.clone() };
    let kept = Record::Removal(Removal { keep: true, ..order.clone() });
    Some(vec![Change::Delete(key.clone()), Change::Put(kept), Change::Put(Record::Trash(more))])
}

/// A copy that was to be kept turns out not to be whole: it is removed. That waits until another box has put its copy
/// away: one that is kept by [`keep_better`] may be deleted before its box hears of that.
fn spare_worse(world: &World<'_>) -> Option<Txn> {
    world.intent.removals.values().find_map(|order| {
        let removed = world.trash_that_spares(order)?;
        let is_put_away = |copy: Replica<'_>| {
            !world.intent.removals_of(&order.id).any(|(_, other)| other.keep && &other.on == copy.on)
                && is_there(world, removed, copy.on, copy.leg)
        };
        Replica::copies(world, &removed.assignment)
            .any(is_put_away)
            .then(|| without(world, removed, &order.on))?
    })
}

/// A box was to put a copy into the trash, and had none.
fn forget_empty(world: &World<'_>) -> Option<Txn> {
    let is_empty = |removed: &&Removed| {
        let mut copies = Replica::copies(world, &removed.assignment);
        let is_gone = |copy: Replica<'_>| {
            let sure = |(report, pool)| !world.misses_disk(copy.on, report, pool);
            copy.has_no_lv() && copy.report().zip(copy.leg.pool.as_ref()).is_some_and(sure)
        };
        removed.unseen && world.intent.removal_into(&removed.volume.id).is_none() && copies.all(is_gone)
    };
    world.intent.trash.values().find(is_empty).map(clear)
}

/// Purges an entry because a pool needs its space.
fn give_way(intent: &Intent, removed: &Removed, pool: &PoolName) -> Txn {
    let mut txn = clear(removed);
    if let Some(mut pool) = intent.pools.get(pool).cloned() {
        pool.purged.push(removed.label());
        pool.purged.drain(..pool.purged.len().saturating_sub(PURGES_KEPT));
        txn.push(Change::Put(Record::Pool(pool)));
    }
    txn
}

/// What the trash is in the way of: a disk that is gone is not waited for because of it; and where copies
/// that are to be made or to grow lack room, a thin pool is running out, or a disk is to be emptied, the oldest
/// that lies there goes, if that helps.
pub fn tidy(world: &World<'_>) -> Txn {
    if let Some(txn) = keep_better(world).or_else(|| spare_worse(world)).or_else(|| forget_empty(world)) {
        return txn;
    }
    let intent = world.intent;
    let ids: BTreeMap<&VolumeId, &Removed> = intent.trash.values().map(|r| (&r.assignment.id, r)).collect();
    for name in intent.members.keys() {
        let Some(report) = world.current(name) else { continue };
        for (pool, vg) in report.vgs.known().into_iter().flatten() {
            let kept = || {
                let lvs = vg.lvs.iter().filter_map(|lv| Some((lv, *ids.get(&lv.id)?)));
                lvs.filter(|(_, removed)| removed.assignment.legs.contains_key(name))
            };
            if vg.missing_pvs > 0 {
                // A shared group's device may only be late.
                let mut lost = kept().filter(|(lv, _)| vg.shared.is_none() && vg.partial.contains(&lv.name));
                if let Some(txn) = lost.find_map(|(_, removed)| without(world, removed, name)) {
                    return txn;
                }
                continue;
            }
            if kept().next().is_none() {
                continue;
            }
            let soon = world.free(pool, vg).bytes().saturating_add(world.leaving(name, vg));
            let there = kept().map(|(lv, _)| lv.size.bytes()).fold(soon, u64::saturating_add);
            let [soon, there] = [soon, there].map(|bytes| bytes.saturating_sub(world.excess(pool, vg)));
            let needed = world.promised(name, report, pool);
            let mut emptied = world.given_back(name, report, pool).into_iter();
            let stuck = emptied.find(|device| !world.fits_elsewhere(name, report, pool, device));
            let has_writers = kept().count() < vg.lvs.iter().filter(|lv| lv.id != VolumeId::meta()).count()
                || vg.thin.is_some_and(|thin| thin.has_others);
            let is_running_out = has_writers && world.is_running_out(name, report, vg);
            let is_in_the_way = |lv: &Lv| {
                let on_disk = stuck.and_then(|device| vg.lying.get(device));
                is_running_out
                    || soon < needed && needed <= there
                    || on_disk.is_some_and(|lvs| lvs.contains(&lv.name))
            };
            let in_the_way = kept().filter(|(lv, _)| is_in_the_way(lv)).map(|(_, removed)| removed);
            if let Some(oldest) = in_the_way.max_by_key(|r| (r.unseen, r.kept_s, Reverse(r.at_s))) {
                return give_way(intent, oldest, pool);
            }
        }
    }
    Txn::new()
}
