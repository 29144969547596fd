//! Jobs: what is planned is started where its lane is free, and looked at when it ended.

pub(super) mod temporary_primary;

use holdfast_model::{
    drbd::Role,
    intent::{Assignment, DiskWish},
    report::{Source, TroubleKind},
    step::{Only, Step, StepClass, StepError},
    storage::disk::Standing,
};

use super::{Node, Output};
use crate::{
    plan::{here::Here, waits::WaitsFor},
    status::state::WEDGED,
    world::replica::Replica,
};

/// Counters are looked at so often while they change.
const COUNT_EVERY_MS: u64 = 1_000;
/// A resize follows the `.res` files with its pin within this time, and causes no event.
const RESIZE_WITHIN_MS: u64 = 2_000;
/// Meanwhile they are looked at so often.
const COUNT_SOON_MS: u64 = 100;

impl Node {
    pub(super) fn start_jobs(&mut self) {
        let mut planned = std::mem::take(&mut self.work.planned);
        let permits = planned.permits().clone();
        let renewed = planned.renew(self.here());
        self.out.extend((*planned.permits() != permits).then(|| Output::Permits(planned.permits().clone())));
        self.work.planned = planned;
        if renewed {
            self.forget_resyncs();
            self.forget_transfers();
        }
        if renewed || self.standstills.is_due(&self.mine().waits, self.now_ms) {
            // That a box is away is said where its copy is.
            let is_there = |why: &WaitsFor| why.on().is_none_or(|on| self.alive.contains(on));
            let waits = self.work.planned.waits().filter(|(_, why)| is_there(why));
            let waits = self.standstills.look(waits, self.now_ms);
            if waits != self.mine().waits {
                self.change_mine().waits = waits;
            }
        }
        if !renewed && !self.work.lanes.is_due(self.now_ms) {
            return;
        }
        self.work.lanes.retain(self.work.planned.jobs(), self.now_ms);
        let is_quiet = |lane: &&String| self.work.lanes.is_quiet(lane, self.now_ms);
        let quiet: Vec<_> = self.mine().trouble.keys().filter(is_quiet).cloned().collect();
        for lane in quiet {
            self.change_mine().end_trouble(|it| it == lane);
        }
        let mine = &self.reports[&self.me];
        let is_primary = |resource: &str| mine.resource(resource).is_some_and(|r| r.role == Role::Primary);
        for job in self.work.planned.jobs() {
            if self.work.lanes.start(job, self.now_ms) {
                self.work.temporary.begin(job, is_primary);
                for step in &job.steps {
                    if let Step::Verify { resource, range } = step {
                        self.looks.verifying.insert(resource.clone(), *range);
                    }
                    if let Step::CreateMd { lv, .. } = step {
                        self.looks.not_syncing.insert(lv.id.clone());
                    }
                }
                self.out.push(Output::Run(job.clone()));
            }
        }
        let fences = self
            .work
            .planned
            .fences(&self.intent, &self.mine().fences, |lane| self.work.lanes.is_idle(lane, self.now_ms));
        if fences != self.mine().fences {
            self.change_mine().fences = fences;
            self.facts_changed = true;
        }
        let left = self.work.planned.left(|lane| self.work.lanes.is_idle(lane, self.now_ms));
        if left != self.mine().left {
            self.change_mine().left = left;
            self.facts_changed = true;
        }
        let idle = |lane: &str| self.work.lanes.is_idle(lane, self.now_ms);
        let homeless = self.work.planned.homeless(&self.intent, &self.mine().homeless, idle);
        let planned = self.mine().planned || self.work.planned.is_current();
        if (&homeless, planned) != (&self.mine().homeless, self.mine().planned) {
            let mine = self.change_mine();
            (mine.homeless, mine.planned) = (homeless, planned);
            self.facts_changed = true;
        }
        self.work.lanes.looked_at(self.now_ms);
    }

    pub(super) fn job_done(&mut self, lane: &str, steps: &[Step], result: Result<(), (Step, StepError)>) {
        let mine = self.change_mine();
        match &result {
            Ok(()) => mine.end_trouble(|it| it == lane),
            Err((step, error)) => {
                let (kind, text) = trouble(step, error);
                mine.set_trouble(lane, kind, text);
            }
        }
        if let Err((Step::Verify { resource, .. }, _)) = &result {
            self.looks.verifying.insert(resource.clone(), None);
        }
        // The next step depends on which of the two failed last: see `frozen::demote_without_data`.
        if let Err((Step::Adjust { resource, .. } | Step::Demote { resource }, _)) = &result {
            self.work.planned.resource_changed(resource);
        }
        for step in steps {
            if let Step::CreateLv { lv, .. } | Step::RemoveLv { lv } = step
                && let Some(a) = self.intent.assignments.get(&lv.id)
            {
                self.work.errors.forget_errors(&a.resource);
                if !a.born {
                    self.work.stale.lost.copy_is_new(&a.resource);
                }
                self.keep_missed_writes(self.records().on_new_lv(&lv.id));
            }
        }
        if result.is_ok() {
            self.note_spared(steps);
            self.note_formatted(steps);
            self.note_pins(steps);
        }
        self.note_hold(steps, &result);
        self.note_transfer(steps, &result);
        self.work.temporary.end(steps, result.is_err(), self.now_ms);
        let class = result.as_ref().err().map(|(_, e)| e.class);
        let request = self.next_look();
        let mut sources = self.work.lanes.done(lane, steps, class, self.now_ms, request);
        if result.is_ok() && steps.iter().any(|step| self.may_find_disk(step)) && sources.insert(Source::Vgs)
        {
            self.work.lanes.await_look(lane, Source::Vgs, request);
        }
        self.out.extend(sources.into_iter().map(|source| Output::Observe(source, request)));
        for step in steps {
            // The comparison may have ended before the command did.
            if let Step::Verify { resource, .. } = step
                && let Some(found) = self.mine().resource(resource).cloned()
            {
                self.check_check(resource, &found, &found);
            }
        }
        self.facts_changed = true;
    }

    /// LVM last showed this copy's disk as missing, and the step may have attached it all the same. Without a new look
    /// it would be detached again.
    fn may_find_disk(&self, step: &Step) -> bool {
        let Step::Adjust { resource, .. } = step else { return false };
        let own = self.intent.assignment_of(resource).and_then(|a| Replica::of(&self.world(), a, &self.me));
        self.work.missing.misses_any() && own.is_some_and(|own| own.has_copy() && !own.has_disk())
    }

    /// If a restart loses this before the leader has heard it, the step runs again and finds the file system.
    fn note_formatted(&mut self, steps: &[Step]) {
        for step in steps {
            let Step::Format { resource, id, .. } = step else { continue };
            let is_news =
                |id: &_| self.intent.assignments.get(id).is_some_and(|a: &Assignment| a.unformatted);
            let formatted =
                self.mine().formatted.iter().chain([id]).filter(|id| is_news(*id)).cloned().collect();
            self.change_mine().formatted = formatted;
            self.work.planned.resource_changed(resource);
        }
    }

    fn note_pins(&mut self, steps: &[Step]) {
        let is_smaller = |resource: &str| {
            let both = self.intent.assignment_of(resource).zip(self.mine().resource(resource));
            both.is_some_and(|(a, found)| found.devices.values().any(|device| a.is_larger_than(device)))
        };
        if steps.iter().any(|step| matches!(step, Step::WriteConf { resource, .. } if is_smaller(resource))) {
            self.looks.resize_until_ms = self.now_ms + RESIZE_WITHIN_MS;
        }
    }

    /// A copy that leaves is compared before it is taken down, unless its LV is gone already.
    fn note_spared(&mut self, steps: &[Step]) {
        for step in steps {
            if let Step::RemoveLv { lv } = step
                && let Some(a) = self.intent.assignments.get(&lv.id)
            {
                self.work.stale.lost.forget_spared(&a.resource);
            }
            let Step::Down { resource, only: Only::Spare, .. } = step else { continue };
            let Some(a) = self.intent.assignment_of(resource) else { continue };
            let mut own = self.intent.removals_of(&a.id).filter(|(_, removal)| removal.on == self.me);
            if own.any(|(_, removal)| !self.here().lvs_of(&a.id, removal.leg.life).is_empty()) {
                drop(own);
                self.work.stale.lost.spare(resource);
            }
        }
    }

    /// Counters are looked at only while something grows, or syncs on 8.4.
    pub(super) fn look_at_counters(&mut self) {
        let due_ms = self.counters_due_ms().unwrap_or(self.looks.counted_ms + COUNT_EVERY_MS);
        if self.now_ms >= due_ms && self.work.planned.counts() {
            self.looks.counted_ms = self.now_ms;
            let request = self.next_look();
            self.out.push(Output::Observe(Source::Counters, request));
        }
    }

    /// The time of the next look, while a resize is expected.
    pub(super) fn counters_due_ms(&self) -> Option<u64> {
        let is_expected = self.now_ms < self.looks.resize_until_ms && self.work.planned.counts();
        is_expected.then_some(self.looks.counted_ms + COUNT_SOON_MS)
    }

    /// Disks that are gone are given up after a while.
    pub(super) fn check_missing_disks(&mut self) {
        if !self.work.missing.misses_any() && !self.work.planned.have_disks_changed() {
            return;
        }
        let heal_after_s = self.intent.cluster.as_ref().and_then(|cluster| cluster.heal_after_s);
        let heal_after_ms = heal_after_s.map(|s| s.saturating_mul(1_000));
        let own = || self.intent.disks.values().filter(|wish| wish.on == self.me);
        let mine = &self.reports[&self.me];
        let disks = || mine.disks.known().into_iter().flatten().map(|(_, disk)| disk);
        let is_hidden = |wish: &&DiskWish| {
            disks().any(|disk| disk.ident == wish.ident && disk.standing == Standing::hidden())
        };
        // A device of a shared group may only be locked, and repairing that group is its owner's decision.
        let shared = mine.vgs.known().into_iter().flatten().filter(|(_, vg)| vg.shared.is_some());
        let hidden = own().filter(is_hidden).filter_map(|wish| wish.pool.as_ref());
        let hidden = hidden.chain(shared.map(|(pool, _)| pool)).collect();
        let used = self.intent.members.get(&self.me).into_iter().flat_map(|me| me.uses.keys());
        let pools = own().filter_map(|wish| wish.pool.as_ref());
        if self.work.missing.look(&mine.vgs, pools, &hidden, &used.collect(), heal_after_ms, self.now_ms) {
            self.work.planned.all_changed();
        }
    }

    pub(super) fn next_look(&mut self) -> u64 {
        self.newest_look += 1;
        self.newest_look
    }

    pub(super) fn here(&self) -> Here<'_> {
        Here {
            world: self.world(),
            me: &self.me,
            report: self.mine(),
            current: self.leadership.founds_cluster() || self.leader.is_some(),
            begins_anew: self.leadership.begins_anew(),
            adrift: self.adrift,
            missing: &self.work.missing,
            errors: &self.work.errors,
            stale: &self.work.stale,
            verdicts: self.votes.verdicts(),
        }
    }
}

/// What a report says of a step that failed.
fn trouble(step: &Step, error: &StepError) -> (TroubleKind, String) {
    let kind = if matches!(step, Step::Adjust { .. }) {
        TroubleKind::Adjust
    } else if matches!(step, Step::Demote { .. }) && error.class == StepClass::Busy {
        TroubleKind::HeldOpen
    } else {
        TroubleKind::Failed
    };
    match error.class {
        StepClass::Wedged => (TroubleKind::Wedged, format!("{WEDGED}reboot needed: {step}: {error}")),
        StepClass::Busy | StepClass::Refused | StepClass::Gone | StepClass::NoSpace => {
            (kind, format!("{step}: {error}"))
        }
    }
}
