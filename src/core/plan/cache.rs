//! The plan of this box as it stands: made anew only where something changed.
//!
//! Whoever changes what plans are made from says so here, rather too much than too little. What must not go
//! in: what the steps are (`plan`), and when they are taken (`queue`).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{numbers::META_NAME, res_file},
    intent::{Assignment, Change, Intent, Leg, Record, Removal},
    report::Known,
    step::{Job, Step, lane, transfer::Permit},
    util::shared::Shared,
    values::names::VolumeId,
};

use super::{
    Part, claims,
    here::{Here, RoundPart},
    plan, resyncs, snapshots,
    transfers::{self, TransferPlan},
    waits::WaitsFor,
};

/// What has to be planned anew.
#[derive(Debug, Default)]
struct Stale {
    all: bool,
    /// What depends on other boxes' reports.
    others: bool,
    claims: bool,
    snapshots: bool,
    resources: BTreeSet<String>,
}

/// See the module.
#[derive(Debug)]
pub struct PlanCache {
    stale: Stale,
    /// As it was when the plan was made: [`Here::current`], [`Here::adrift`], [`Here::begins_anew`].
    was: (bool, bool, bool),
    /// By resource; those that are at rest are left out.
    parts: BTreeMap<String, Part>,
    claims: Vec<Job>,
    rounds: Vec<RoundPart>,
    transfers: TransferPlan,
    /// [`resyncs::of_fallbacks`]
    fallbacks: Vec<Job>,
    /// See [`PlanCache::have_disks_changed`].
    disks_planned: bool,
    /// Checksums of the .res files that there should be, by assignment: rendering is most of the work of
    /// planning.
    crcs: BTreeMap<VolumeId, u32>,
    /// The resources whose kernel was brought to a file with fencing: see [`PlanCache::fences`].
    fences: Shared<VolumeId, u32>,
    /// The resources whose resync is to wait, or to go on: [`resyncs::of_resyncs`].
    turns: BTreeMap<String, bool>,
    /// This box's resources that [`resyncs::takes_part`].
    resyncing: BTreeSet<String>,
}

impl Default for PlanCache {
    fn default() -> Self {
        Self {
            stale: Stale { all: true, ..Stale::default() },
            was: (false, false, false),
            parts: BTreeMap::new(),
            claims: Vec::new(),
            rounds: Vec::new(),
            transfers: TransferPlan::default(),
            fallbacks: Vec::new(),
            disks_planned: false,
            crcs: BTreeMap::new(),
            fences: Shared::new(),
            turns: BTreeMap::new(),
            resyncing: BTreeSet::new(),
        }
    }
}

impl PlanCache {
    /// The facts of one resource changed.
    pub fn resource_changed(&mut self, resource: &str) {
        self.stale.resources.insert(resource.to_owned());
    }

    /// The facts of resources go from `old` to `new`; whether these differ.
    pub fn facts_change<V: PartialEq>(
        &mut self,
        old: &Known<Shared<String, V>>,
        new: &Known<Shared<String, V>>,
    ) -> bool {
        if old == new {
            return false;
        }
        match (old, new) {
            (Known::Known(old), Known::Known(new)) => {
                self.stale.resources.extend(old.changes(new).map(|(name, ..)| name.clone()));
            }
            (Known::Unknown(_), _) | (_, Known::Unknown(_)) => self.stale.all = true,
        }
        true
    }

    /// Facts of all resources changed, or none knows which.
    pub fn all_changed(&mut self) {
        self.stale.all = true;
    }

    /// LVs of these resources came, went or grew, and with them the room in their groups has changed.
    pub fn lvs_changed<'a>(&mut self, resources: impl Iterator<Item = &'a String>) {
        self.stale.resources.extend(resources.cloned().chain(self.parts.keys().cloned()));
        self.stale.claims = true;
    }

    /// How far this box is with a snapshot has changed.
    pub fn snapshots_changed(&mut self) {
        self.stale.snapshots = true;
    }

    /// Disks changed.
    pub fn claims_changed(&mut self) {
        self.stale.claims = true;
    }

    /// Disks, groups or what was said of them may have changed since this was asked last.
    pub fn have_disks_changed(&mut self) -> bool {
        std::mem::take(&mut self.disks_planned) || self.stale.all || self.stale.claims
    }

    /// What is expected to come back with a disk is otherwise now.
    fn disks_wished(&mut self) {
        self.stale.claims = true;
        self.stale.all = true;
    }

    /// Another box's report changed, or whether it is current.
    pub fn others_changed(&mut self) {
        self.stale.others = true;
    }

    /// The intent is another one.
    pub fn intent_replaced(&mut self) {
        self.crcs.clear();
        self.stale.all = true;
    }

    /// `txn` will be applied to `intent`.
    pub fn intent_changes(&mut self, intent: &Intent, txn: &[Change]) {
        // A copy that waits for the trash's sake goes when other copies are chosen, or its room is wanted.
        self.stale.others |= !intent.trash.is_empty() && !intent.removals.is_empty();
        for change in txn {
            match change {
                Change::Put(Record::Assignment(a)) => self.assignment_changes(a),
                Change::Put(Record::Volume(volume)) => self.volume_changes(intent, &volume.id),
                Change::Put(Record::Removal(removal)) => self.removal_changes(removal),
                Change::Put(Record::Disk(_)) => self.disks_wished(),
                Change::Put(Record::Member(new)) => match intent.members.get(&new.name) {
                    // The .res files stay as they are.
                    Some(old) if old.addresses().eq(new.addresses()) && old.alias == new.alias => {
                        self.all_changed()
                    }
                    Some(_) | None => self.intent_replaced(),
                },
                Change::Put(Record::Pool(new)) => match intent.pools.get(&new.name) {
                    Some(old)
                        if (old.kind, old.overcommit(), old.wipe)
                            != (new.kind, new.overcommit(), new.wipe) =>
                    {
                        self.intent_replaced()
                    }
                    Some(_) | None => {}
                },
                Change::Put(Record::Snapshot(_)) => (self.stale.snapshots, self.stale.others) = (true, true),
                Change::Put(Record::Cluster(new)) => match &intent.cluster {
                    Some(old) if old.pause_s() == new.pause_s() => self.snapshots_changed(),
                    // It is in the .res files of thin copies.
                    Some(_) | None => self.intent_replaced(),
                },
                Change::Put(Record::Group(_)) => {}
                Change::Put(Record::Trash(_) | Record::Stamp(_) | Record::Done(_) | Record::Staged(_)) => {}
                Change::Delete(key) => self.record_goes(intent, key),
            }
        }
    }

    fn record_goes(&mut self, intent: &Intent, key: &str) {
        match key.split_once('/') {
            Some(("assignment", id)) => {
                intent.assignments.get(id).iter().for_each(|a| self.assignment_changes(a));
            }
            Some(("volume", name)) => {
                intent.volumes.get(name).iter().for_each(|v| self.volume_changes(intent, &v.id));
            }
            Some(("leave", _)) => {
                intent.removals.get(key).iter().for_each(|l| self.removal_changes(l));
            }
            Some(("trash", label)) => {
                let removal =
                    intent.trash.get(label).and_then(|removed| intent.removal_into(&removed.volume.id));
                removal.iter().for_each(|l| self.removal_changes(l));
            }
            Some(("snapshot", _)) => self.snapshots_changed(),
            Some(("disk", _)) => self.disks_wished(),
            Some(("member", _)) => self.intent_replaced(),
            Some(_) | None => {}
        }
    }

    fn assignment_changes(&mut self, a: &Assignment) {
        self.crcs.remove(&a.id);
        self.resource_changed(&a.resource);
    }

    fn removal_changes(&mut self, removal: &Removal) {
        self.crcs.remove(&removal.id);
        self.resource_changed(&removal.resource);
    }

    fn volume_changes(&mut self, intent: &Intent, id: &VolumeId) {
        intent.assignments.get(id).iter().for_each(|a| self.resource_changed(&a.resource));
    }

    /// Plans what is stale; whether anything was.
    pub fn renew(&mut self, here: Here<'_>) -> bool {
        let now = (here.current, here.adrift, here.begins_anew);
        let current_changed = std::mem::replace(&mut self.was, now) != now;
        let Stale { all, others, claims: disks, snapshots, mut resources } = std::mem::take(&mut self.stale);
        let all = all || current_changed;
        // During a wipe, each request changes what the others wait for.
        let is_wiping = || {
            here.report
                .vgs
                .known()
                .into_iter()
                .flatten()
                .any(|(pool, vg)| vg.unwiped.is_pending() && !here.world.intent.is_thin(pool))
        };
        let competes = (disks || snapshots || !resources.is_empty()) && is_wiping();
        if competes {
            resources.extend(self.parts.keys().cloned());
        }
        if all || disks || competes {
            (self.claims, self.disks_planned) = (claims(&here), true);
        }
        if all || disks || snapshots || !resources.is_empty() && !self.fallbacks.is_empty() {
            self.fallbacks = resyncs::of_fallbacks(&here);
        }
        let intent = here.world.intent;
        let is_transferring = self.transfers != TransferPlan::default();
        let is_preloaded = |name: &String| intent.assignment_of(name).is_some_and(|a| a.preload.is_some());
        let transfers = all
            || disks
            || snapshots
            || is_transferring && (others || !resources.is_empty())
            || resources.iter().any(is_preloaded);
        if transfers {
            self.transfers = transfers::plan(&here);
        }
        // Snapshots that are at rest do not depend on other boxes or on any resource.
        let misses_disks = || here.report.vgs.known().into_iter().flatten().any(|(_, vg)| vg.missing_pvs > 0);
        let minds = || {
            !here.report.holds.is_empty()
                || !self.rounds.is_empty()
                || intent.taking().next().is_some()
                || misses_disks()
        };
        let snapshots = all || disks || snapshots || (others || !resources.is_empty()) && minds();
        let snapshots = snapshots
            && !(intent.snapshots.is_empty() && here.report.holds.is_empty() && self.rounds.is_empty());
        if snapshots {
            self.rounds = snapshots::plan(&here);
        }
        if all {
            self.parts.clear();
            self.fences.clear();
            self.resyncing.clear();
            let legs = intent.assignments.values().filter(|a| a.legs.contains_key(here.me));
            let served = intent.volumes.values().filter(|volume| volume.service.is_some());
            let served = served.filter_map(|volume| intent.assignments.get(&volume.id));
            resources = legs.chain(served).map(|a| a.resource.clone()).collect();
            resources
                .extend(intent.removals.values().filter(|l| &l.on == here.me).map(|l| l.resource.clone()));
            resources
                .extend(here.report.services.known().into_iter().flatten().map(|(name, _)| name.clone()));
        } else if others {
            resources.extend(self.parts.iter().filter(|(_, p)| p.minds_others).map(|(name, _)| name.clone()));
        }
        if resources.is_empty() {
            return all || disks || snapshots || transfers;
        }
        let is_ours = |name: &str| {
            let removals = || intent.removals.values().any(|l| &l.on == here.me && l.resource == name);
            intent.assignment_of(name).is_some_and(|a| a.legs.contains_key(here.me)) || removals()
        };
        for name in &resources {
            if here.report.resource(name).is_some_and(resyncs::takes_part) && is_ours(name) {
                self.resyncing.insert(name.clone());
            } else {
                self.resyncing.remove(name);
            }
        }
        let turns = resyncs::of_resyncs(here.report, &self.resyncing)
            .map(|(name, waits)| (name.clone(), waits))
            .collect();
        let before = std::mem::replace(&mut self.turns, turns);
        resources.extend(self.turns.keys().chain(before.keys()).cloned());
        let mut removals: BTreeMap<&str, Vec<(&String, &Removal)>> = BTreeMap::new();
        for (key, removal) in intent.removals.iter().filter(|(_, l)| &l.on == here.me) {
            if resources.contains(&removal.resource) {
                removals.entry(&removal.resource).or_default().push((key, removal));
            }
        }
        for name in resources {
            let removals = removals.get(name.as_str()).map_or(&[][..], Vec::as_slice);
            self.renew_part(&here, name, removals);
        }
        true
    }

    fn renew_part(&mut self, here: &Here<'_>, resource: String, removals: &[(&String, &Removal)]) {
        let new_meta = here.of_new_meta().filter(|_| resource == META_NAME);
        let here = new_meta.as_ref().unwrap_or(here);
        let a = here.world.intent.assignment_of(&resource);
        let a: Option<(&Assignment, &Leg)> = a.and_then(|a| Some((a, a.legs.get(here.me)?)));
        let crc = a.map_or(0, |(a, _)| self.crc(here, a));
        if let Some((a, _)) = a {
            let file = here.report.conf.known().and_then(|files| files.get(&resource));
            let adjusted = file.is_some_and(|file| file.adjusted && file.crc == crc);
            let whole = here.world.intent.seen_by(here.me, a);
            let fences = |drbd| res_file::fences(&whole, &here.world.intent.members, drbd);
            if adjusted && here.report.drbd_version.is_some_and(fences) {
                self.fences.insert(a.id.clone(), a.asks_count);
            } else {
                self.fences.remove(&a.id);
            }
        }
        let mut part = plan(here, &resource, removals, a, crc);
        let steps = &mut part.job.steps;
        match self.turns.get(&resource) {
            // Whatever else is to be done may have to wait for it; without the file DRBD is not asked.
            Some(false) if !steps.iter().any(|step| matches!(step, Step::WriteConf { .. })) => {
                steps.insert(0, Step::PauseSync { resource: resource.clone(), on: false })
            }
            Some(true) if steps.is_empty() => {
                steps.push(Step::PauseSync { resource: resource.clone(), on: true });
            }
            Some(_) | None => {}
        }
        part.waits = part.waits.filter(|_| part.job.steps.is_empty());
        if part.is_at_rest() {
            self.parts.remove(&resource);
        } else {
            self.parts.insert(resource, part);
        }
    }

    fn crc(&mut self, here: &Here<'_>, a: &Assignment) -> u32 {
        let Some(drbd) = here.report.drbd_version else { return 0 }; // nothing is built without it
        if let Some(crc) = self.crcs.get(&a.id) {
            return *crc;
        }
        let crc = res_file::crc(&here.conf(a, drbd));
        self.crcs.insert(a.id.clone(), crc);
        crc
    }

    /// The resources of this box whose kernel asks before it goes on alone, as far as was `told` before, or
    /// is seen in a lane that is `idle`: what was made of the kernel a moment ago is not seen yet. With
    /// [`Assignment::asks_count`].
    pub fn fences(
        &self,
        intent: &Intent,
        told: &Shared<VolumeId, u32>,
        idle: impl Fn(&str) -> bool,
    ) -> Shared<VolumeId, u32> {
        let mut fences = self.fences.clone();
        for (id, ..) in told.changes(&self.fences) {
            if !intent.assignments.get(id).is_some_and(|a| idle(&lane(&a.resource))) {
                fences.remove(id);
            }
        }
        fences
    }

    fn round_parts(&self) -> impl Iterator<Item = &RoundPart> {
        self.rounds.iter().chain(&self.transfers.parts)
    }

    /// What this box may send and receive now.
    pub fn permits(&self) -> &BTreeSet<Permit> {
        &self.transfers.permits
    }

    /// This box is one end of a transfer for the volume with this first id.
    pub fn is_transferring(&self, of: &VolumeId) -> bool {
        self.transfers.involved.contains(of)
    }

    /// What there is to do, in order of lanes.
    pub fn jobs(&self) -> impl Iterator<Item = &Job> {
        let jobs = self.round_parts().map(|round| &round.job).chain(self.parts.values().map(|p| &p.job));
        self.claims.iter().chain(jobs.chain(&self.fallbacks).filter(|j| !j.steps.is_empty()))
    }

    /// The removals that this box has nothing left of. `idle` says of a lane that nothing runs in it and
    /// that all it did has been looked at: what is being made now is not seen yet.
    pub fn left(&self, idle: impl Fn(&str) -> bool) -> BTreeSet<String> {
        let parts = self.parts.values().map(|p| (&p.job, &p.cleared));
        let all = parts.chain(self.round_parts().map(|round| (&round.job, &round.cleared)));
        all.filter(|(job, keys)| !keys.is_empty() && idle(&job.lane))
            .flat_map(|(_, keys)| keys.clone())
            .collect()
    }

    /// What is waited for, by resource.
    pub fn waits(&self) -> impl Iterator<Item = (&String, &WaitsFor)> {
        self.parts.iter().filter_map(|(name, part)| Some((name, part.waits.as_ref()?)))
    }

    /// The plan is made from the leader's word of now.
    pub fn is_current(&self) -> bool {
        self.was.0
    }

    /// The resources of which this box is to have a copy, and has no place for one. `idle`: see
    /// [`PlanCache::left`]; what was so `before` stays so until then.
    pub fn homeless(
        &self,
        intent: &Intent,
        before: &BTreeSet<VolumeId>,
        idle: impl Fn(&str) -> bool,
    ) -> BTreeSet<VolumeId> {
        let homeless = self.parts.iter().filter(|(_, p)| p.homeless);
        let all = homeless.filter_map(|(name, p)| Some((&intent.assignment_of(name)?.id, &p.job.lane)));
        all.filter(|(id, lane)| idle(lane) || before.contains(*id)).map(|(id, _)| id.clone()).collect()
    }

    /// It is what would be planned if nothing had been before.
    pub fn is_right(&self, here: Here<'_>) -> bool {
        let mut anew = Self::default();
        anew.renew(here);
        (self.was, &self.parts, &self.claims, &self.rounds, &self.fallbacks, &self.transfers)
            == (anew.was, &anew.parts, &anew.claims, &anew.rounds, &anew.fallbacks, &anew.transfers)
    }

    /// Something changes that DRBD sends no events for.
    pub fn counts(&self) -> bool {
        self.parts.values().any(|p| p.counts)
    }
}
