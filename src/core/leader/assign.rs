//! The leader's part: which boxes have which legs of every resource. Wishes and reports in, a transaction
//! out.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    clones, disks, exact_names, growth, live_clones, moves,
    new_resource::first_assignment,
    passed::{reasons, remedies},
    place::{Clients, Wanted, are_near, misplaced, replicas_max},
    replicas::{self, add_client, add_replicas, check_tie_breaker, find_places, removal, tie_breakers},
    rounds, sectors, snapshots,
    sync_turns::SyncTurns,
    touched::LastLook,
    trash, tuning, unpaused, verify,
    voting::{begin_votes, votes_over},
};
use crate::core::{
    model::{
        drbd::{
            DrbdVersion,
            bitmaps::Peers,
            numbers::{META_MINOR, META_NAME, META_PORT, META_SIZE},
            res_file,
        },
        intent::{
            Assignment, Change, Duty, Intent, Leg, META_BLOCK_BYTES, Member, Record, Removal, Txn, Volume,
        },
        refusal::{Errno, Refusal},
        report::Report,
        values::{
            names::{BoxName, PoolName, VolumeId, VolumeName},
            size::Size,
        },
    },
    mutant,
    world::{
        World,
        links::{has_lost_first_copy, has_up_to_date},
        replica::Replica,
        usage::are_two_primary,
    },
};

/// Replicas of the meta resource at most (DRBD 9); with 8.4 it is what 8.4 can do.
pub const META_REPLICAS: usize = 3;
/// The leader's newest intent, and about which of its volumes there may be something to decide.
#[derive(Clone, Debug)]
pub struct Tip {
    /// With all commits that are on their way.
    pub intent: Intent,
    /// All volumes but those that are decided: see [`is_decided`].
    open: BTreeSet<VolumeName>,
    last: LastLook,
}

impl Tip {
    /// Nothing is known to be decided yet.
    pub fn new(intent: Intent) -> Self {
        Self { open: intent.volumes.keys().cloned().collect(), intent, last: LastLook::default() }
    }

    /// Takes the changes of `txn` over.
    pub fn apply(&mut self, txn: &[Change]) {
        txn.iter().for_each(|change| self.reopen(change));
        self.intent.apply(txn);
    }

    /// The volumes that are not decided. They include all with a service, or a time limit for two Primaries.
    pub fn open_volumes(&self) -> impl Iterator<Item = &Volume> {
        self.open.iter().filter_map(|name| self.intent.volumes.get(name))
    }

    /// What is decided may not be after this.
    fn reopen(&mut self, change: &Change) {
        match change {
            Change::Put(Record::Volume(volume)) => drop(self.open.insert(volume.name.clone())),
            Change::Put(Record::Assignment(a)) => self.reopen_volume(&a.id),
            Change::Put(Record::Member(_) | Record::Pool(_) | Record::Group(_)) => self.reopen_all(),
            Change::Put(Record::Removal(_) | Record::Disk(_) | Record::Cluster(_)) => {}
            Change::Put(Record::Trash(_) | Record::Snapshot(_) | Record::Stamp(_) | Record::Done(_)) => {}
            Change::Delete(key) => match key.split_once('/') {
                Some(("assignment", id)) => {
                    VolumeId::parse(id).iter().for_each(|id| self.reopen_volume(id));
                }
                Some(("member" | "pool" | "group", _)) => self.reopen_all(),
                Some(_) | None => {}
            },
        }
    }

    fn reopen_volume(&mut self, id: &VolumeId) {
        let volume = self.intent.assignments.get(id).and_then(|a| self.intent.volume_of(a));
        self.open.extend(volume.map(|v| v.name.clone()));
    }

    fn reopen_all(&mut self) {
        self.open = self.intent.volumes.keys().cloned().collect();
    }
}

/// Decides everything that should be decided now, for all resources. The changes are in `tip` then, and
/// returned; there are none when nothing is to be changed.
///
/// What cannot be placed is left as it is; the second map tells why, by volume.
pub fn assign(
    tip: &mut Tip,
    reports: &BTreeMap<BoxName, Arc<Report>>,
    alive: &BTreeSet<BoxName>,
    me: &BoxName,
) -> (Txn, BTreeMap<String, String>) {
    let Tip { intent, open, last } = tip;
    let mut refusals = BTreeMap::new();
    let Some(drbd) = (World { intent, reports, alive }).drbd(me) else { return (Txn::new(), refusals) };
    let mut txn = finished_removals(&World { intent, reports, alive });
    intent.apply(&txn);
    let gone = disks::emptied_boxes(&World { intent, reports, alive });
    intent.apply(&gone);
    txn.extend(gone);
    let touched = last.touched(&World { intent, reports, alive });
    let removals = leftovers(&World { intent, reports, alive }, &touched);
    intent.apply(&removals);
    txn.extend(removals);
    let keys = disks::new_keys(&World { intent, reports, alive });
    intent.apply(&keys);
    txn.extend(keys);
    let disks = disks::disks(&World { intent, reports, alive });
    intent.apply(&disks);
    txn.extend(disks);
    let over = votes_over(&World { intent, reports, alive }, &touched);
    intent.apply(&over);
    txn.extend(over);
    let moved = moves::ended(&World { intent, reports, alive }, open.iter(), drbd);
    intent.apply(&moved);
    txn.extend(moved);
    let unpinned = growth::unpin_for_older(&World { intent, reports, alive });
    intent.apply(&unpinned);
    txn.extend(unpinned);
    let taken = rounds::decide(&World { intent, reports, alive });
    intent.apply(&taken);
    txn.extend(taken);
    let homeless = alive.iter().filter_map(|name| reports.get(name)).flat_map(|report| &report.homeless);
    let homeless: BTreeSet<&VolumeName> =
        homeless.filter_map(|id| Some(&intent.volume_of(intent.assignments.get(id)?)?.name)).collect();
    open.extend(homeless.iter().map(|name| (*name).clone()));
    open.retain(|name| {
        homeless.contains(name) || intent.volumes.get(name).is_some_and(|v| !is_decided(intent, v, drbd))
    });
    let mut order: Vec<_> = open.iter().filter_map(|name| intent.volumes.get(name)).collect();
    order.sort_by_cached_key(|volume| exposure(&World { intent, reports, alive }, volume));
    let order: Vec<_> = order.into_iter().map(|volume| volume.name.clone()).collect();
    let mut turns = None;
    for name in order {
        let Some(volume) = intent.volumes.get(&name) else { continue };
        // Two with one id would undo each other's assignment for ever: the one that it names counts.
        let named = intent.assignments.get(&volume.id).and_then(|a| intent.volume_of(a));
        if named.is_some_and(|named| named.name != name) {
            continue;
        }
        let world = World { intent, reports, alive };
        let back = clones::go_back(&world, volume, drbd).or_else(|| live_clones::next(&world, me, volume));
        let changes = back.map_or_else(|| assign_volume(&world, volume, drbd, &mut turns), Ok);
        let changes = changes.unwrap_or_else(|refusal| {
            refusals.insert(format!("volumes/{name}"), refusal.text);
            assign_votes(&world, volume, drbd)
        });
        intent.apply(&changes);
        txn.extend(changes);
    }
    let unused = live_clones::clean_up(intent);
    intent.apply(&unused);
    txn.extend(unused);
    let changes = assign_meta(&World { intent, reports, alive }, drbd);
    intent.apply(&changes);
    txn.extend(changes);
    if !intent.trash.is_empty() {
        let world = World { intent, reports, alive };
        let goes = exact_names::next(&world).unwrap_or_else(|| trash::tidy(&world));
        intent.apply(&goes);
        txn.extend(goes);
    }
    (txn, refusals)
}

/// In this order volumes get a further copy: those with the fewest good ones first, and of these the small
/// ones, so that many have it soon.
fn exposure(world: &World<'_>, volume: &Volume) -> (usize, Size) {
    let a = world.intent.assignments.get(&volume.id).filter(|a| a.born);
    let good = |a| Replica::copies(world, a).filter(Replica::is_up_to_date).count();
    a.map_or((0, Size(0)), |a| (good(a), a.size))
}

/// No volume is taken for decided about which something would be decided.
pub fn is_right(
    tip: &Tip,
    reports: &BTreeMap<BoxName, Arc<Report>>,
    alive: &BTreeSet<BoxName>,
    me: &BoxName,
) -> bool {
    let (mut tip, mut anew) = (tip.clone(), Tip::new(tip.intent.clone()));
    assign(&mut tip, reports, alive, me) == assign(&mut anew, reports, alive, me)
}

/// Whatever boxes may report, but that one has no place for its copy, [`assign_volume`] changes nothing.
fn is_decided(intent: &Intent, volume: &Volume, drbd: DrbdVersion) -> bool {
    if volume.two_primaries_s > 0 || volume.wanted_service().is_some() {
        return false; // its time is counted
    }
    if snapshots::is_going_back(volume) || volume.live_clone.is_some() {
        return false;
    }
    if !intent.is_deployed(volume) {
        return true;
    }
    let Some(a) = intent.assignments.get(&volume.id) else { return false };
    let mut grown = a.clone();
    grown.grow_to(volume);
    let replicas = usize::from(intent.replicas_of(volume)).min(replicas_max(drbd, volume.peers));
    let seeded = a.seed.as_ref().is_some_and(|seed| a.legs.contains_key(seed));
    let (pool, spread) = (intent.pool_of(volume), intent.spread_of(volume));
    let is_near = |(at, name)| a.replicas().take(at).any(|other| are_near(intent, spread, name, other));
    let placed = a.replicas().count() <= replicas
        && volume.aim.is_none()
        && misplaced(intent, volume, a).next().is_none()
        && a.legs.values().all(|leg| leg.pool.is_none() || leg.pool == pool)
        && !a.replicas().enumerate().any(is_near);
    a == &grown
        && !a.is_growing()
        && sectors::is_final(a)
        && a.options == intent.options_of(volume)
        && a.two_primaries == (volume.two_primaries_always && drbd.is_9())
        && !a.unformatted
        && !a.checksum_resync
        && !a.served
        && a.to_check().is_none()
        && !a.legs.values().any(|leg| leg.had_copy || leg.joins || leg.detached)
        && a.pass.is_none()
        && seeded
        && placed
        && a.legs.keys().all(|name| intent.members.get(name).is_none_or(Member::is_in_service))
        && intent.removals_of(&a.id).next().is_none()
        && pool.is_some()
        && is_complete(intent, a, replicas, drbd, &volume.clients)
}

/// Born, and it has all replicas, all clients and the tie-breaker that it can have.
fn is_complete(
    intent: &Intent,
    a: &Assignment,
    replicas: usize,
    drbd: DrbdVersion,
    clients: &Clients,
) -> bool {
    let everywhere = || intent.staying().all(|member| a.legs.contains_key(&member.name));
    let (breakers, wanted) = tie_breakers(a, clients, false);
    let tie_broken = breakers.len() == wanted || breakers.len() < wanted && everywhere();
    let diskless = tie_broken && clients.iter().all(|name| a.legs.contains_key(name));
    let fenced = a.fenced || !res_file::may_fence(a, &intent.members, drbd);
    // Whether clients vote hangs on what the boxes can.
    let sure = clients.is_empty() && !a.legs.values().any(|leg| leg.silent);
    a.born && fenced && sure && a.replicas().count() >= replicas && (diskless || !drbd.is_9())
}

/// What one volume needs to be decided: its first assignment, a larger size, further legs, that it is born.
pub fn assign_volume(
    world: &World<'_>,
    volume: &Volume,
    drbd: DrbdVersion,
    turns: &mut Option<SyncTurns>,
) -> Result<Txn, Refusal> {
    let Some(size) = volume.size.filter(|_| world.intent.is_deployed(volume)) else { return Ok(Txn::new()) };
    let pool = world.intent.pool_of(volume).ok_or_else(|| {
        Refusal::new(
            Errno::NotFound,
            format!(
                "{}: its group {} no longer exists; write another into its group file",
                volume.name, volume.group
            ),
        )
    })?;
    let old = world.intent.assignments.get(&volume.id);
    let mut a = match old {
        Some(a) => a.clone(),
        None => Assignment { unformatted: true, ..first_assignment(world, volume, size)? },
    };
    a.unformatted = a.unformatted && volume.filesystem.is_some() && !is_formatted(world, &a);
    a.served = volume.wanted_service().is_some();
    replicas::note_detached(world, &mut a, &volume.clients);
    verify::advance(world, &mut a, volume, drbd);
    let awaits_snapshot = snapshots::is_under_way(world.intent, volume);
    if !awaits_snapshot {
        growth::take_sizes(world, &mut a, volume);
    }
    // The file of a copy that leaves is not written any more, and some options have to be the same at both
    // ends of its links.
    if !world.intent.removals_of(&a.id).any(|(_, removal)| removal.is_linked()) {
        let options = world.intent.options_of(volume);
        let compared = replicas::are_compared(world, &a, drbd);
        if !awaits_snapshot {
            a.options = if compared { options.while_compared(&a.options) } else { options };
        }
        // DRBD takes it back only when one of them has closed it.
        a.two_primaries = drbd.is_9()
            && (volume.two_primaries_s > 0
                || volume.two_primaries_always
                || a.two_primaries && are_two_primary(world, &a));
    }
    a.born = a.born || has_up_to_date(world, &a) || has_lost_first_copy(world, &a);
    if a.born && a.from.take().is_some() {
        growth::take_sizes(world, &mut a, volume);
    }
    a.checksum_resync = a.checksum_resync && unpaused::needs_checksums(world, &a, drbd);
    begin_votes(world, &mut a, drbd);
    sectors::settle(world, &mut a, volume);
    if awaits_snapshot {
        return Ok(changed(old, a, Txn::new()));
    }
    let wanted = Wanted::of(world.intent, volume, &pool, drbd);
    let replicas = wanted.replicas;
    let mut txn = Txn::new();
    if a.from.is_some() {
        txn.extend(clones::drop_lacking(world, &mut a));
    } else if old.is_some() {
        if !growth::is_resizing(world, &a, drbd) {
            txn.extend(replicas::change(world, &mut a, &wanted, turns));
        }
        if txn.is_empty() {
            growth::raise_pins(world, &mut a, drbd);
        }
    } else {
        let (boxes, why) = find_places(world, &a, &wanted, replicas);
        if boxes.len() < replicas {
            let (why, next) = (reasons(&why), remedies(world.intent, volume, &why, boxes.len()));
            let text = format!(
                "{} cannot be placed: only {} of {replicas} replicas fit: {why}; {next}",
                volume.name,
                boxes.len()
            );
            return Err(Refusal::new(Errno::NoSpace, text));
        }
        add_replicas(world.intent, &mut a, &boxes, &pool);
        a.tuned = tuning::for_copies(world, &a);
        while add_client(world, &mut a, &wanted) {}
        check_tie_breaker(world, &mut a, &wanted);
    }
    replicas::check_silence(world, &mut a, wanted.clients);
    sectors::settle(world, &mut a, volume);
    end_check(world, &mut a);
    choose_seed(world, &mut a);
    if mutant::is("drop a leg that is needed") && a.born && old.is_some_and(|old| !old.born) {
        let dropped = a.replicas().last().cloned();
        let gone = dropped.and_then(|name| Some((a.legs.remove(&name)?, name)));
        txn.extend(gone.map(|(leg, name)| Change::Put(Record::Removal(removal(&a, &name, leg)))));
    }
    Ok(changed(old, a, txn))
}

/// A box has made its file system, and has given the role back.
fn is_formatted(world: &World<'_>, a: &Assignment) -> bool {
    Replica::all(world, a).any(|leg| {
        leg.report().is_some_and(|report| report.formatted.contains(&a.id))
            && leg.resource().is_some_and(|resource| !resource.only_by_daemon)
    })
}

/// A volume that cannot be changed, since its group is gone, is kept from a split brain all the same (8.4).
fn assign_votes(world: &World<'_>, volume: &Volume, drbd: DrbdVersion) -> Txn {
    let Some(old) = world.intent.assignments.get(&volume.id) else { return Txn::new() };
    let mut a = old.clone();
    begin_votes(world, &mut a, drbd);
    changed(Some(old), a, Txn::new())
}

/// Who compares its copies says that it is through, or there are none left to compare; or the copy that was
/// to go on alone is good.
fn end_check(world: &World<'_>, a: &mut Assignment) {
    if let Some(on) = a.goes_on_with() {
        if Replica::of(world, a, on).is_none_or(|copy| copy.can_be_used()) {
            a.check = None;
        }
        return;
    }
    let has_copy = |by: &BoxName| a.replicas().any(|name| name == by);
    if a.replicas().count() < 2 || a.to_check().is_some_and(|(_, by)| !has_copy(by)) {
        a.check = None;
        return;
    }
    let ended = a.to_check().and_then(|(check, by)| {
        let (number, differs_kib) = world.current(by)?.checked.get(&a.id)?;
        (*number == check.number).then_some(*differs_kib)
    });
    if let Some(check) = a.check.as_mut().filter(|_| ended.is_some()) {
        check.differs_kib = ended;
    }
}

/// The assignment of a cluster's first meta resource: one leg on the box that founds it.
pub fn found_meta(me: &BoxName, pool: &PoolName, secret: String) -> Assignment {
    let leg = Leg::new(0, Some(pool.clone()), 1);
    Assignment {
        seed: Some(me.clone()),
        legs: BTreeMap::from([(me.clone(), leg)]),
        block_bytes: META_BLOCK_BYTES,
        ..Assignment::new(VolumeId::meta(), META_NAME.to_owned(), secret, META_MINOR, META_PORT, META_SIZE)
    }
}

fn assign_meta(world: &World<'_>, drbd: DrbdVersion) -> Txn {
    let Some(old) = world.intent.meta() else { return Txn::new() };
    let Some(pool) = old.legs.values().find_map(|leg| leg.pool.clone()) else { return Txn::new() };
    let replicas = META_REPLICAS.min(replicas_max(drbd, Peers::USUAL));
    let clients = Clients::new();
    let wanted = Wanted::of_meta(replicas, &pool, drbd);
    if is_complete(world.intent, old, replicas, drbd, &clients)
        && !replicas::has_stray(world, old, &wanted)
        && !old.legs.values().any(|leg| leg.had_copy)
        && old.check.is_none()
        && old.block_bytes > 0
    {
        return Txn::new();
    }
    let mut a = old.clone();
    a.born = a.born || has_up_to_date(world, &a);
    sectors::note(world, &mut a);
    end_check(world, &mut a);
    begin_votes(world, &mut a, drbd);
    // It is small, and waits for nobody.
    let mut turns = Some(SyncTurns::default());
    let txn = replicas::change(world, &mut a, &wanted, &mut turns);
    changed(Some(old), a, txn.into_iter().collect())
}

/// A copy of the meta resource that is to go can: another box takes it, or enough others have it already.
pub fn meta_has_place(world: &World<'_>, a: &Assignment) -> bool {
    let stays = |name: &&BoxName| world.duty(name) != Duty::Drain;
    let drbd = a.legs.keys().find_map(|name| world.drbd(name));
    let pool = a.legs.values().find_map(|leg| leg.pool.as_ref());
    drbd.zip(pool).is_some_and(|(drbd, pool)| {
        let replicas = META_REPLICAS.min(replicas_max(drbd, Peers::USUAL));
        let wanted = Wanted::of_meta(replicas, pool, drbd);
        a.replicas().filter(stays).count() >= replicas || !find_places(world, a, &wanted, 1).0.is_empty()
    })
}

fn changed(old: Option<&Assignment>, new: Assignment, mut txn: Txn) -> Txn {
    if old != Some(&new) {
        txn.push(Change::Put(Record::Assignment(new)));
    }
    txn
}

/// The box that makes the first copy. Another only if that one's pool is gone for good: one that does not
/// answer, or whose disks are late, may have made its copy, and it may be in use.
fn choose_seed(world: &World<'_>, a: &mut Assignment) {
    let report_and_pool = |name: &BoxName| world.current(name).zip(a.legs.get(name)?.pool.as_ref());
    let gone =
        |name: &BoxName| report_and_pool(name).is_some_and(|(r, pool)| world.pool_is_gone(name, r, pool));
    let has_pool = |name: &BoxName| {
        report_and_pool(name).is_some_and(|(r, pool)| r.vgs.known().is_some_and(|vgs| vgs.contains_key(pool)))
    };
    let seed = match a.seed.as_ref().filter(|seed| a.legs.contains_key(*seed)) {
        // Its mkfs cannot write without the quorum that another copy has.
        Some(seed) if a.born && a.unformatted && a.legs.len() > 2 && !world.alive.contains(seed) => {
            Replica::copies(world, a).find(Replica::has_quorum).map(|copy| copy.on.clone())
        }
        Some(seed) if a.born || !gone(seed) => return,
        Some(_) => a.replicas().find(|name| has_pool(name)).cloned(),
        None => a.replicas().next().cloned(),
    };
    a.seed = seed.or_else(|| a.seed.take());
}

/// Leaves whose box says that it has nothing left of them. Where the LV may come back with its disk, or the
/// box is given up, the others need no link to it any more, and the order to remove it stays.
fn finished_removals(world: &World<'_>) -> Txn {
    let given_up = world.intent.removals.values().filter(|l| l.is_linked() && world.is_given_up(&l.on));
    let spared = given_up.filter(|l| {
        let a = world.intent.assignments.get(&l.id);
        a.is_some_and(|a| Replica::new(world, a, &l.on, &l.leg).is_done_without())
    });
    let unlinked = spared.map(|l| Change::Put(Record::Removal(l.clone().unlinked())));
    let reports = world.intent.removals.iter().filter_map(|(key, l)| Some((key, l, world.current(&l.on)?)));
    let gone = reports.filter(|(key, _, report)| report.left.contains(*key));
    // An LV may be on its way to this volume.
    let gone = gone.filter(|(_, removal, _)| world.intent.removal_into(&removal.id).is_none());
    let changes = gone.filter_map(|(key, removal, report)| {
        // See `Removal::reserve`.
        let a = world.intent.assignments.get(&removal.id).filter(|_| !removal.keep);
        let has_lv = a.is_some_and(|a| Replica::new(world, a, &removal.on, &removal.leg).lv().is_some());
        if !has_lv && !world.may_return(&removal.on, report, removal) {
            return Some(Change::Delete(key.clone()));
        }
        removal.is_linked().then(|| Change::Put(Record::Removal(removal.clone().unlinked())))
    });
    // A leader took over a newer state, in which the box was removed.
    let strangers = world.intent.removals.iter().filter(|(_, l)| !world.intent.members.contains_key(&l.on));
    changes.chain(unlinked).chain(strangers.map(|(key, _)| Change::Delete(key.clone()))).collect()
}

/// What a box has of an earlier life of its leg, though no order to remove it is left: it was taken out of
/// the cluster while it was away, and joined again with its disks. Or it was to lead by order with a new copy
/// of the cluster's own state, and did not.
fn leftovers(world: &World<'_>, touched: &BTreeSet<VolumeId>) -> Txn {
    let mut txn = Txn::new();
    let touched = touched.iter().filter_map(|id| world.intent.assignments.get(id));
    for a in touched.filter(|a| a.lives > 0 || a.is_meta()) {
        for name in world.intent.members.keys() {
            let vgs = world.current(name).and_then(|report| report.vgs.known());
            let lvs =
                vgs.into_iter().flatten().flat_map(|(pool, vg)| vg.lvs.of(&a.id).map(move |lv| (pool, lv)));
            for (pool, lv) in lvs.filter(|(_, lv)| lv.life <= a.lives || a.is_meta()) {
                let wanted = a.legs.get(name).is_some_and(|leg| leg.life == lv.life);
                if wanted {
                    continue;
                }
                let leg = Leg::new(Removal::NO_NODE_ID, Some(pool.clone()), lv.life);
                let had_node_id = a.left_out().find(|(on, _)| *on == name).map(|(_, id)| id);
                let order = Record::Removal(Removal { had_node_id, ..removal(a, name, leg) });
                if !world.intent.removals.contains_key(&order.key()) {
                    txn.push(Change::Put(order));
                }
            }
        }
    }
    txn
}
