//! Which volumes the leader has to look at. It skips all others, so its work does not grow with the cluster.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{DrbdVersion, res_file},
    intent::{Assignment, Change, Intent, Member, Record, Volume},
    values::names::{VolumeId, VolumeName},
};

use crate::{
    leader::{
        guard,
        place::{Wanted, are_near, misplaced},
        replicas::tie_breakers,
        sectors, snapshots,
        touched::LastLook,
        vote_places::has_safer_place,
    },
    world::World,
};

/// The leader's newest intent, and which of its volumes may need a decision.
#[derive(Clone, Debug)]
pub struct Tip {
    /// Including the commits that are not durable yet.
    pub intent: Intent,
    /// All volumes that are not known to be [decided](is_decided).
    pub(super) open: BTreeSet<VolumeName>,
    pub(super) last: LastLook,
}

impl Tip {
    /// Nothing is known to be decided yet.
    pub fn new(intent: Intent) -> Self {
        Self { open: intent.volumes.keys().cloned().collect(), intent, last: LastLook::default() }
    }

    /// Applies these changes to the intent.
    pub fn apply(&mut self, txn: &[Change]) {
        txn.iter().for_each(|change| self.reopen(change));
        self.intent.apply(txn);
    }

    /// The volumes that are not decided. They include all with a service, or a time limit for two Primaries.
    pub fn open_volumes(&self) -> impl Iterator<Item = &Volume> {
        self.open.iter().filter_map(|name| self.intent.volumes.get(name))
    }

    /// Marks the volumes that this change may affect.
    fn reopen(&mut self, change: &Change) {
        match change {
            Change::Put(Record::Volume(volume)) => drop(self.open.insert(volume.name.clone())),
            Change::Put(Record::Assignment(a)) => self.reopen_volume(&a.id),
            Change::Put(Record::Member(_) | Record::Pool(_) | Record::Group(_)) => self.reopen_all(),
            Change::Put(Record::Cluster(new))
                if self.intent.cluster.as_ref().is_some_and(|old| old.fencing != new.fencing) =>
            {
                self.reopen_all()
            }
            Change::Put(Record::Removal(_) | Record::Disk(_) | Record::Cluster(_) | Record::Staged(_)) => {}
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

/// Drops the decided volumes from `open`, and adds those with a copy for which its box has no room, or that it cannot demote.
pub(super) fn update_open(open: &mut BTreeSet<VolumeName>, world: &World<'_>, drbd: DrbdVersion) {
    let intent = world.intent;
    open.retain(|name| intent.volumes.get(name).is_some_and(|volume| !is_decided(intent, volume, drbd)));

    let reports = world.alive.iter().filter_map(|on| world.reports.get(on));
    let homeless =
        reports.clone().flat_map(|report| &report.homeless).filter_map(|id| intent.assignments.get(id));
    let held_open =
        reports.flat_map(|report| report.held_open()).filter_map(|name| intent.assignment_of(name));
    open.extend(homeless.chain(held_open).filter_map(|a| Some(intent.volume_of(a)?.name.clone())));
}

/// `assign_volume` changes nothing, whatever the boxes report, except for what [`update_open`] adds.
fn is_decided(intent: &Intent, volume: &Volume, drbd: DrbdVersion) -> bool {
    let has_timer = volume.two_primaries_s > 0 || volume.wanted_service().is_some();
    if has_timer || snapshots::is_rolling_back(volume) || volume.live_clone.is_some() {
        return false;
    }
    if !intent.is_deployed(volume) {
        return true;
    }

    let Some(pool) = intent.pool_of(volume) else { return false };
    let wanted = Wanted::of(intent, volume, &pool, drbd);
    intent.assignments.get(&volume.id).is_some_and(|a| {
        has_settings(intent, a, volume, drbd)
            && is_at_rest(intent, a)
            && is_placed(intent, a, volume)
            && is_complete(intent, a, &wanted)
    })
}

/// The assignment has the volume's sizes and options.
fn has_settings(intent: &Intent, a: &Assignment, volume: &Volume, drbd: DrbdVersion) -> bool {
    let mut grown = a.clone();
    grown.grow_to(volume);
    a == &grown
        && sectors::is_final(a)
        && a.options == intent.options_of(volume)
        && a.two_primaries == (volume.two_primaries_always && drbd.is_9())
        && !a.served
        && !guard::is_to_change(intent, a)
}

/// No operation on it is in progress, and all its boxes are in service.
fn is_at_rest(intent: &Intent, a: &Assignment) -> bool {
    let is_busy =
        a.is_growing() || a.unformatted || a.checksum_resync || a.to_check().is_some() || a.pass.is_some();
    let are_legs_changing = a.legs.values().any(|leg| leg.had_copy || leg.joins || leg.detached)
        || intent.removals_of(&a.id).next().is_some();
    !is_busy
        && a.unverified.is_empty()
        && a.preload.is_none()
        && !are_legs_changing
        && a.seed.as_ref().is_some_and(|seed| a.legs.contains_key(seed))
        && a.legs.keys().all(|name| intent.members.get(name).is_none_or(Member::is_in_service))
}

/// No copy has to move.
fn is_placed(intent: &Intent, a: &Assignment, volume: &Volume) -> bool {
    let (pool, spread) = (intent.pool_of(volume), intent.spread_of(volume));
    let is_near = |(at, name)| a.replicas().take(at).any(|other| are_near(intent, spread, name, other));
    !volume.in_place
        && volume.aim.is_none()
        && misplaced(intent, volume, a).next().is_none()
        && a.legs.values().all(|leg| leg.pool.is_none() || leg.pool == pool)
        && !a.replicas().enumerate().any(is_near)
}

/// It has data, exactly its copies and clients, and the safest tie-breaker or the votes that it can have.
pub(super) fn is_complete(intent: &Intent, a: &Assignment, wanted: &Wanted<'_>) -> bool {
    let Wanted { replicas, drbd, clients, .. } = *wanted;
    let (present, needed) = tie_breakers(a, clients, false);
    let has_tie_breaker = present.len() == needed
        || present.len() < needed && intent.staying().all(|member| a.legs.contains_key(&member.name));
    let has_votes = a.is_fenced() || !res_file::may_fence(a, &intent.members, drbd);
    // Whether clients vote depends on what the boxes report.
    let has_clients = !clients.is_empty() || a.legs.values().any(|leg| leg.silent);

    a.born
        && has_votes
        && !has_clients
        && a.replicas().count() == replicas
        && !present.iter().any(|on| has_safer_place(intent, a, &wanted.labels(), on))
        && (has_tie_breaker || !drbd.is_9())
}
