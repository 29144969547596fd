//! What a daemon puts out, carried out on the model: looks, jobs, messages, its own store.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use holdfast_core::node::{Facts, Input, Output};
use holdfast_model::{
    drbd::{
        Resource, covered,
        dual_primary::{DualStep, can_continue, has_stale_freeze, is_fenced},
        fence, res_file,
    },
    message::Message,
    mutant,
    report::{Known, Source},
    step::{
        Job, LvFrom, Only, SnapStep, Step, StepClass, StepError, check_forgotten, check_source,
        transfer::TransferStep,
    },
    values::{names::BoxName, size::Size},
};

use self::res_file::ResFile;
use super::{
    condition::step_kind,
    drbd::BoxId,
    machine::{DrbdEvent, Eye, MetaStore, StepFault, Unsaved},
    net::{Pair, TIMEOUT_MS, TIMEOUT_SPREAD_MS, pair},
    storage::failed,
    world::{Ev, World},
};

/// How soon it is looked at again whether the kernel is through with a command.
const KERNEL_MS: u64 = 50;
/// Who is not let in has dialled after so long.
const REFUSED_MS: u64 = 5_000;
/// What is on a box's disk is known there after so long.
const KEPT_MS: u64 = 1_000;
/// Messages are handed over as they are. Those of one event in so many are also written and read as on a real link,
/// so that no rule counts on something that is never sent.
const AS_JSON_EVERY: u64 = 256;

impl World {
    pub(super) fn carry(&mut self, at: BoxId, output: Output) {
        let life = self.life(at);
        match output {
            Output::Answer { ticket, result } => {
                self.check.answered(ticket, &result);
                self.answers.insert(ticket, result);
                self.joined(ticket, at);
            }
            Output::Send(to, message) => {
                if mutant::is("send a harmless message")
                    && matches!(message, Message::Hello { .. } | Message::Commit { .. })
                {
                    self.send(at, &to, Message::Answer { seed: String::new(), result: Ok(()) });
                }
                self.send(at, &to, message);
            }
            Output::Commit { seq, txn } => {
                self.check.commit(at, &txn);
                self.store_commit(at, seq, txn);
            }
            Output::OpenStore { found } => {
                if let Some(mind) = self.boxes[at].mind.as_mut() {
                    mind.store = MetaStore::Opening;
                }
                let delay = self.streams.of(at, &["open store"]).within(150, 700);
                self.after(delay, Ev::StoreOpen(at, life, found));
            }
            Output::CloseStore => self.store_close(at),
            Output::Save { whole, txn } => self.save(at, Unsaved::Change { whole, txn }),
            Output::Founded => self.save(at, Unsaved::Founded),
            Output::KeepVote { seq, id, vote } => self.save(at, Unsaved::Vote { seq, id, vote }),
            Output::KeepVouches(records) => {
                self.boxes[at].unsaved_vouches.push_back(records);
                let delay = self.streams.of(at, &["save vouches"]).within(5, 40);
                self.after(delay, Ev::VouchesSaved(at, life));
            }
            Output::KeepAlone { resource, alone } => self.save(at, Unsaved::Alone { resource, alone }),
            Output::KeepMissedWrites { id, missed_writes } => {
                self.save(at, Unsaved::MissedWrites { id, missed_writes })
            }
            Output::Stopped => self.after(1, Ev::End(at, life)),
            Output::Run(job) => self.start_job(at, job),
            Output::Permits(permits) => {
                self.boxes[at].mind.iter_mut().for_each(|mind| mind.permits.clone_from(&permits))
            }
            // The model's kernels count at once.
            Output::Recount(_) | Output::CheckLinks(_) => {}
            Output::Observe(source, request) => self.ask_to_look(at, source, request),
            Output::Members(members) => {
                self.set_members(at, members.into_iter().map(|m| (m.name, m.public_key)).collect());
            }
            Output::FenceAnswer { ticket, code } => self.fence_answered(ticket, code),
            Output::NewKey { than, forget_older } => self.new_key(at, &than, forget_older),
            Output::JoinSecrets(_) => {}
        }
    }

    /// As `edge::peer`: a link that was made under another key is cut.
    fn set_members(&mut self, at: BoxId, members: BTreeMap<BoxName, String>) {
        let Some(mind) = self.boxes[at].mind.as_mut() else { return };
        let before = std::mem::replace(&mut mind.members, members);
        let now = &mind.members;
        let other = |(name, key): &(&BoxName, &String)| now.get(*name).is_some_and(|now| now != *key);
        let changed: Vec<BoxName> = before.iter().filter(other).map(|(name, _)| name.clone()).collect();
        for name in changed.iter().filter(|name| **name != self.boxes[at].name) {
            let link = self.find(name.as_str()).and_then(|to| self.net.links.get_mut(&pair(at, to)));
            if let Some(link) = link {
                link.broken = link.up;
                // What was sent a moment before may not be read any more.
                if self.streams.of(at, &["unread", name.as_str()]).percent(50) {
                    link.queues.iter_mut().for_each(VecDeque::clear);
                }
            }
        }
        self.wires_changed = true;
    }

    /// As `daemon` does it.
    fn new_key(&mut self, at: BoxId, than: &str, forget_older: bool) {
        let machine = &mut self.boxes[at];
        let Some(mind) = machine.mind.as_mut().filter(|mind| mind.keys.last().is_some_and(|k| k == than))
        else {
            return;
        };
        let mut keys = if forget_older { vec![than.to_owned()] } else { mind.keys.clone() };
        keys.push(machine.make_key());
        if let Some(mind) = machine.mind.as_mut() {
            mind.keys.clone_from(&keys);
        }
        self.save(at, Unsaved::Keys(keys));
        self.wires_changed = true;
    }

    /// Some time after what is on its disk changed, the daemon is told so.
    pub(super) fn tell_kept(&mut self, at: BoxId) {
        let (life, kept) = (self.life(at), self.boxes[at].kept());
        let Some(mind) = self.boxes[at].mind.as_mut() else { return };
        if mind.kept != kept {
            mind.kept = kept;
            self.after(KEPT_MS, Ev::Kept(at, life));
        }
    }

    fn save(&mut self, at: BoxId, change: Unsaved) {
        self.boxes[at].unsaved.push_back(change);
        let (life, delay) = (self.life(at), self.streams.of(at, &["save"]).within(5, 40));
        self.after(delay, Ev::Saved(at, life));
    }

    // ---- looking

    pub(super) fn ask_to_look(&mut self, at: BoxId, source: Source, request: u64) {
        let Some(mind) = self.boxes[at].mind.as_mut() else { return };
        let newest = mind.asked.entry(source).or_default();
        *newest = request.max(*newest);
        if let Some(again) = mind.looking.get_mut(&source) {
            *again = true;
            return;
        }
        mind.looking.insert(source, false);
        self.look_soon(at, source);
    }

    fn look_soon(&mut self, at: BoxId, source: Source) {
        let rng = self.streams.of(at, &["look", &format!("{source:?}")]);
        let delay = match source {
            Source::Vgs | Source::Disks => rng.within(20, 200),
            Source::Conf | Source::Counters | Source::Links => rng.within(1, 20),
            Source::Addresses | Source::Mounts | Source::Services => rng.within(1, 20),
        };
        self.after(delay, Ev::Look(at, self.life(at), source));
    }

    pub(super) fn look(&mut self, at: BoxId, life: u64, source: Source) {
        let machine = &self.boxes[at];
        if machine.life != life {
            return;
        }
        let why = || "the model's look at it failed".to_owned();
        let facts = match source {
            Source::Vgs if machine.blind.contains(&Eye::Vgs) => Facts::Vgs(Known::Unknown(why()), Vec::new()),
            Source::Disks if machine.blind.contains(&Eye::Disks) => Facts::Disks(Known::Unknown(why())),
            Source::Conf if machine.blind.contains(&Eye::Conf) => Facts::Conf(Known::Unknown(why())),
            Source::Vgs | Source::Disks | Source::Conf | Source::Counters => self.see(at, source),
            Source::Links if machine.blind.contains(&Eye::Drbd) => Facts::Links(BTreeSet::new()),
            Source::Links | Source::Addresses | Source::Mounts | Source::Services => self.see(at, source),
        };
        let delay =
            self.streams.of(at, &["seen", &format!("{source:?}")]).within(5, 60) + self.boxes[at].stale_ms;
        let asked = self.boxes[at].mind.as_ref().and_then(|mind| mind.asked.get(&source));
        let upto = asked.copied().unwrap_or_default();
        self.after(delay, Ev::Seen(at, life, source, upto, Box::new(facts)));
    }

    /// The truth about one source, as the host would report it now.
    pub fn see(&self, at: BoxId, source: Source) -> Facts {
        let machine = &self.boxes[at];
        match source {
            Source::Vgs => Facts::Vgs(Known::Known(machine.storage.look_vgs()), machine.storage.candidates()),
            Source::Disks => Facts::Disks(Known::Known(machine.storage.look_disks())),
            Source::Conf => Facts::Conf(Known::Known(machine.look_conf())),
            Source::Counters => Facts::Counters(self.kernels.counters(at)),
            // The model's boxes have the addresses that they are given.
            Source::Addresses => Facts::Addresses(BTreeSet::new()),
            Source::Mounts => Facts::Mounts(machine.mounts.clone()),
            Source::Services => Facts::Services(Known::Known(self.units(at))),
            Source::Links => {
                let all = self.kernels.look_all(at).into_iter();
                Facts::Links(all.filter(|(_, r)| fence::has_met(r)).map(|(name, _)| name).collect())
            }
        }
    }

    pub(super) fn seen(&mut self, at: BoxId, life: u64, source: Source, upto: u64, facts: Facts) {
        if self.life(at) != life {
            return;
        }
        if let Some(mind) = self.boxes[at].mind.as_mut()
            && mind.looking.remove(&source) == Some(true)
        {
            mind.looking.insert(source, false);
            self.look_soon(at, source);
        }
        self.take(at, Input::Facts(facts));
        self.take(at, Input::Looked(source, upto));
    }

    /// DRBD's events of what changed are on their way to the daemons, each with what was so then.
    pub(super) fn spread_drbd(&mut self) {
        for (at, state) in self.kernels.take_passing() {
            self.tell_soon(at, state.name.clone(), Some(state), 1);
        }
        for (at, resource) in self.kernels.take_changed() {
            let soon = self.streams.of(at, &["drbd event", &resource]).within(2, 40);
            let state = self.kernels.look(at, &resource);
            self.tell_soon(at, resource, state, soon);
        }
    }

    fn tell_soon(&mut self, at: BoxId, resource: String, state: Option<Resource>, soon: u64) {
        let life = self.life(at);
        let due_ms = self.now_ms + soon + self.boxes[at].stale_ms;
        let Some(mind) = self.boxes[at].mind.as_mut() else { return };
        let due_ms = mind.drbd_events.back().map_or(due_ms, |last| due_ms.max(last.due_ms));
        mind.drbd_events.push_back(DrbdEvent { due_ms, resource, state });
        self.after(due_ms - self.now_ms, Ev::Drbd(at, life));
    }

    pub(super) fn tell_drbd(&mut self, at: BoxId, life: u64) {
        while self.life(at) == life {
            let now_ms = self.now_ms;
            let Some(mind) = self.boxes[at].mind.as_mut() else { return };
            if mind.drbd_events.front().is_none_or(|event| event.due_ms > now_ms) {
                return;
            }
            let Some(event) = mind.drbd_events.pop_front() else { return };
            if !self.boxes[at].blind.contains(&Eye::Drbd) {
                self.take(at, Input::Facts(Facts::Resource(event.resource, event.state)));
            }
        }
    }

    // ---- jobs

    fn start_job(&mut self, at: BoxId, job: Job) {
        let (life, boot, job) = (self.life(at), self.boot(at), Arc::new(job));
        if let Some(mind) = self.boxes[at].mind.as_mut()
            && !mind.jobs.insert(job.lane.clone())
        {
            self.check.fail(5, format!("two jobs at once in lane {}", job.lane));
        }
        let delay = self.duration(at, &job, 0);
        self.begin_step(at, delay, Ev::Step { at, life, boot, job, index: 0 });
    }

    /// `drbdadm primary` ends when the kernel has asked about the peer.
    fn waits_for_kernel(&mut self, at: BoxId, step: &Step) -> bool {
        let Some(resource) = step.promotes() else { return false };
        let fails = matches!(self.boxes[at].fault, Some(StepFault::Before | StepFault::Wedged));
        !fails && self.boxes[at].conf.contains_key(resource) && self.kernels.promotion_waits(at, resource)
    }

    fn begin_step(&mut self, at: BoxId, delay_ms: u64, step: Ev) {
        let ends_ms = self.now_ms + delay_ms;
        self.boxes[at].busy_until_ms = self.boxes[at].busy_until_ms.max(ends_ms);
        self.after(delay_ms, step);
    }

    /// As long as on a real machine, roughly.
    fn duration(&mut self, at: BoxId, job: &Job, index: usize) -> u64 {
        let kind = job.steps.get(index).map(step_kind).unwrap_or_default();
        let rng = self.streams.of(at, &["step", &job.lane, &kind]);
        match job.steps.get(index) {
            Some(Step::Wipe { act, .. }) => {
                rng.within(50, 400) + super::wipe::work(act, self.boxes[at].zeroes).1
            }
            Some(Step::Tail { lv, act }) => rng.within(20, 200) + self.zeroing_ms(at, lv, *act),
            Some(Step::WriteConf { .. } | Step::RemoveConf { .. }) | None => rng.within(1, 10),
            Some(Step::Adjust { .. } | Step::Seed { .. } | Step::Down { .. }) => rng.within(50, 400),
            Some(Step::Promote { .. } | Step::Demote { .. } | Step::Resize { .. }) => rng.within(20, 200),
            Some(
                Step::Disconnect { .. }
                | Step::Connect { .. }
                | Step::LinkAnew { .. }
                | Step::ResyncOverlooked { .. }
                | Step::Link { .. },
            ) => rng.within(20, 200),
            Some(
                Step::Verify { .. }
                | Step::Format { .. }
                | Step::Service(_)
                | Step::InvalidateRemote { .. }
                | Step::PauseSync { .. }
                | Step::StrictQuorum { .. }
                | Step::DualPrimary { .. }
                | Step::DropQuorum { .. }
                | Step::RegainQuorum { .. },
            ) => rng.within(20, 200),
            Some(
                Step::Detach { .. }
                | Step::DetachByForce { .. }
                | Step::ResumeIo { .. }
                | Step::EndAttach { .. },
            ) => rng.within(20, 200),
            Some(Step::ActivateLv { .. } | Step::WipeDisk { .. }) => rng.within(50, 500),
            Some(Step::ClaimDisk { .. } | Step::CreateLv { .. } | Step::CreateMd { .. }) => {
                rng.within(50, 500)
            }
            Some(Step::TakeBack { .. } | Step::RepairVg { .. } | Step::Share { .. }) => rng.within(50, 500),
            Some(Step::EmptyDisk { .. } | Step::ReleaseDisk { .. }) => rng.within(50, 500),
            Some(Step::Snap(SnapStep::Transfer(TransferStep::Fetch(_)))) => rng.within(500, 4_000),
            Some(Step::AdoptVg { .. } | Step::Snap(_)) => rng.within(50, 500),
            Some(
                Step::GrowLv { .. } | Step::RefreshLv { .. } | Step::RemoveLv { .. } | Step::RelabelLv { .. },
            ) => rng.within(50, 400),
        }
    }

    pub(super) fn step_ends(&mut self, at: BoxId, life: u64, boot: u64, job: &Arc<Job>, index: usize) {
        if self.boot(at) != boot || !self.boxes[at].on {
            return; // no command outlives its kernel
        }
        let Some(step) = job.steps.get(index) else { return };
        if self.life(at) != life {
            // The daemon died; the command it had begun may have ended with it, or come to its own end.
            if self.streams.of(at, &["orphaned step", &job.lane]).percent(50) {
                drop(self.act(at, &job.lane, step));
            }
            return;
        }
        if self.waits_for_kernel(at, step) {
            let again = Ev::Step { at, life, boot, job: Arc::clone(job), index };
            return self.begin_step(at, KERNEL_MS, again);
        }
        let why = || failed(StepClass::Refused, "the model fails it");
        let result = match self.boxes[at].fault.take() {
            Some(StepFault::Before) => Err(why()),
            Some(StepFault::After) => self.act(at, &job.lane, step).and_then(|()| Err(why())),
            Some(StepFault::Wedged) => Err(failed(StepClass::Wedged, "the model's command never ends")),
            None => self.act(at, &job.lane, step),
        };
        let more = result.is_ok() && index + 1 < job.steps.len();
        if more {
            let delay = self.duration(at, job, index + 1);
            let next = Ev::Step { at, life, boot, job: Arc::clone(job), index: index + 1 };
            return self.begin_step(at, delay, next);
        }
        if let Some(mind) = self.boxes[at].mind.as_mut() {
            mind.jobs.remove(&job.lane);
        }
        if let Step::Snap(SnapStep::LetGo { round, .. }) = step
            && let Some(resources) = self.boxes[at].holds.written.remove(round).filter(|_| result.is_ok())
        {
            self.take(at, Input::WrittenDuring(round.clone(), resources));
        }
        if let (Step::Snap(SnapStep::Transfer(TransferStep::Fetch(fetch))), Ok(())) = (step, &result) {
            self.take(at, Input::Fetching(self.fetched(at, fetch)));
        }
        let result = result.map_err(|error| (step.clone(), error));
        self.take(at, Input::JobDone { lane: job.lane.clone(), steps: job.steps.clone(), result });
    }

    /// Takes a step on a box and has it checked.
    pub fn act(&mut self, at: BoxId, lane: &str, step: &Step) -> Result<(), StepError> {
        let before = self.before_step(at, step);
        let result = self.apply(at, step);
        self.check_step(before, at, step, &result);
        self.note_step(at, lane, step);
        self.steps_taken += 1;
        self.digest = crc32fast::hash(format!("{} {} {at} {step:?}", self.digest, self.now_ms).as_bytes());
        if self.verbose {
            let name = &self.boxes[at].name;
            let line = match &result {
                Ok(()) => format!("{name} {lane}: {step}"),
                Err(error) => format!("{name} {lane}: {step}: {error}"),
            };
            self.steps.push(line);
        }
        result
    }

    /// The model's side of the seam.
    fn apply(&mut self, at: BoxId, step: &Step) -> Result<(), StepError> {
        let (zeroes, nine) = (self.boxes[at].zeroes, self.version.is_9());
        let (machine, kernels) = (&mut self.boxes[at], &mut self.kernels);
        match step {
            Step::ClaimDisk { pool, device, ident, zpool: true, .. } => {
                machine.storage.claim_for_zpool(pool, device, ident, kernels)
            }
            Step::ReleaseDisk { pool, device, ident } if machine.storage.zpools.contains(pool) => {
                machine.storage.release_from_zpool(pool, device, ident)
            }
            Step::ClaimDisk { pool, device, ident, .. } => {
                machine.storage.claim(pool, device, ident, kernels)
            }
            Step::TakeBack { pool, device, ident } => machine.storage.take_back(pool, device, ident),
            Step::EmptyDisk { pool, device, ident } => machine.storage.empty(pool, device, ident),
            Step::ReleaseDisk { pool, device, ident } => machine.storage.release(pool, device, ident),
            Step::AdoptVg { pool, group, .. } => machine.storage.adopt(pool, group),
            Step::Share { pool, backing: Some(backing) } => machine.storage.share(pool, backing, kernels),
            Step::Share { pool, backing: None } => machine.storage.unshare(pool, kernels),
            Step::RepairVg { pool } => machine.storage.repair(pool),
            Step::ActivateLv { lv } => machine.storage.activate(lv),
            Step::RefreshLv { lv } => machine.storage.refresh(lv, kernels),
            Step::WipeDisk { device, ident, foreign } => {
                machine.storage.wipe_by_order(device, ident, foreign)
            }
            Step::CreateLv { lv, size, from, .. } => match from {
                LvFrom::Disks(pv) => machine.storage.create(lv, *size, pv.as_deref(), kernels),
                LvFrom::Thin { headroom } => machine.storage.create_thin(lv, *size, *headroom, None, kernels),
                LvFrom::Snapshot(of) => machine.storage.create_thin(lv, *size, Size(0), Some(of), kernels),
                LvFrom::Incoming(name) => machine.storage.adopt_incoming(name, lv, *size, kernels),
            },
            Step::Service(step) => self.service_step(at, step),
            Step::Snap(step) => self.snap_step(at, step),
            Step::CreateMd { lv, peers, .. } => machine.storage.create_md(lv, *peers, zeroes, kernels),
            Step::GrowLv { lv, size, headroom } => machine.storage.grow(lv, *size, *headroom, kernels),
            Step::Tail { lv, act } => self.tail_step(at, lv, *act),
            Step::WriteConf { resource, .. } if machine.has_foreign_conf(resource) => {
                Err(failed(StepClass::Refused, format!("{resource}.res is not ours: left alone")))
            }
            Step::WriteConf { resource, text } => {
                let old = machine.conf.remove(resource).unwrap_or_default();
                machine.conf.insert(resource.clone(), res_file::keep_pins(&old, text));
                if res_file::crc(&old) != res_file::crc(text) {
                    machine.adjusted.remove(resource);
                }
                Ok(())
            }
            Step::RemoveConf { resource } => {
                if !machine.has_foreign_conf(resource) {
                    machine.conf.remove(resource);
                    machine.strict.remove(resource);
                    machine.fenced.remove(resource);
                    machine.adjusted.remove(resource);
                }
                Ok(())
            }
            Step::RelabelLv { lv, name, id } => machine.storage.relabel(lv, name, id, kernels),
            Step::RemoveLv { lv } => machine.storage.remove(lv, zeroes, kernels),
            Step::Wipe { pool, act } => machine.storage.wipe_step(pool, act, zeroes, kernels),
            Step::Down { resource, .. } if machine.readers.contains(resource) => {
                Err(failed(StepClass::Busy, format!("{resource} is open")))
            }
            Step::Demote { resource } if !nine && machine.readers.contains(resource) => {
                Err(failed(StepClass::Busy, format!("{resource} is open")))
            }
            Step::Down { resource, minor, only } => {
                kernels.look(at, resource).map_or(Ok(()), |found| only.check(&found.as_one()))?;
                kernels.down(at, resource, *minor)
            }
            Step::Adjust { resource, forget, needs_source } => {
                kernels
                    .look(at, resource)
                    .filter(|_| *needs_source)
                    .map_or(Ok(()), |found| check_source(&found.as_one()))?;
                self.adjust(at, resource, forget)
            }
            Step::Seed { resource, how } => self.with_file(at, resource)?.seed(at, resource, *how),
            Step::Format { resource, .. } => self.with_file(at, resource)?.format(at, resource),
            Step::Promote { resource } => self.with_file(at, resource)?.promote(at, resource),
            Step::Demote { resource } => self.with_file(at, resource)?.demote(at, resource),
            Step::Resize { resource, sizes } => {
                let kernels = self.with_file(at, resource)?;
                sizes.iter().try_for_each(|size| kernels.resize(at, resource, *size))
            }
            Step::Disconnect { .. } | Step::Connect { .. } => self.link_step(at, step),
            // The model's DRBD misses no answer.
            Step::EndAttach { .. } | Step::LinkAnew { .. } | Step::ResyncOverlooked { .. } => Ok(()),
            Step::Link { resource, node_id, on } => {
                let found = self.found(at, resource)?;
                let due = found.peers.get(node_id).is_some_and(|peer| peer.is_to_be_switched(*on));
                if due { self.kernels.link(at, resource, *node_id, *on) } else { Ok(()) }
            }
            Step::DropQuorum { resource } => {
                if !self.found(at, resource)?.has_quorum_alone() {
                    return Ok(());
                }
                self.boxes[at].adjusted.remove(resource);
                self.kernels.drop_quorum(at, resource)
            }
            Step::RegainQuorum { resource } => match self.found(at, resource)?.is_stranded() {
                true => self.kernels.regain_quorum(at, resource),
                false => Ok(()),
            },
            Step::StrictQuorum { resource, on } => self.strict_quorum(at, resource, *on),
            Step::DualPrimary { resource, act } => self.dual_primary(at, resource, *act),
            Step::PauseSync { resource, on } => self.with_file(at, resource)?.pause_sync(at, resource, *on),
            Step::Verify { resource, range } => self.with_file(at, resource)?.verify(at, resource, *range),
            Step::InvalidateRemote { resource, .. } => {
                self.with_file(at, resource)?.invalidate_remote(at, resource)
            }
            Step::Detach { resource } => {
                let found = self.found(at, resource)?;
                let due =
                    covered::is_to_be_detached(&found).map_err(|why| failed(StepClass::Refused, why))?;
                if due { self.kernels.detach_by_force(at, resource) } else { Ok(()) }
            }
            Step::DetachByForce { .. } | Step::ResumeIo { .. } => self.release_step(at, step),
        }
    }

    /// As edge/drbd/dual_primary.rs does.
    fn dual_primary(&mut self, at: BoxId, resource: &str, act: DualStep) -> Result<(), StepError> {
        let found = self.kernels.look(at, resource).unwrap_or_default().as_one();
        match act {
            DualStep::Fence(node_ids) => {
                if has_stale_freeze(&found) {
                    self.kernels.resume_io(at, resource)?;
                }
                self.kernels.fence(at, resource, node_ids);
                self.boxes[at].fenced.insert(resource.to_owned(), node_ids);
                Ok(())
            }
            DualStep::Resume if can_continue(&found) => self.kernels.resume_io(at, resource),
            DualStep::Yield if is_fenced(&found) => self.kernels.force_secondary(at, resource),
            DualStep::Resume | DualStep::Yield => Ok(()),
            DualStep::Reconnect(node_id) => self.kernels.reconnect(at, resource, node_id),
        }
    }

    /// drbdadm knows a resource by its file.
    fn with_file(&mut self, at: BoxId, resource: &str) -> Result<&mut super::drbd::Kernels, StepError> {
        let machine = &self.boxes[at];
        if machine.conf.contains_key(resource) && !machine.has_foreign_conf(resource) {
            return Ok(&mut self.kernels);
        }
        Err(failed(StepClass::Gone, format!("{resource}.res is not there or not ours")))
    }

    /// The kernel's resource, of which there is a file.
    fn found(&mut self, at: BoxId, resource: &str) -> Result<Resource, StepError> {
        let found = self.with_file(at, resource)?.look(at, resource);
        found
            .map(Resource::as_one)
            .ok_or_else(|| failed(StepClass::Gone, format!("the kernel has no resource {resource}")))
    }

    /// As edge/drbd.rs does.
    fn link_step(&mut self, at: BoxId, step: &Step) -> Result<(), StepError> {
        let (Step::Disconnect { resource } | Step::Connect { resource }) = step else { return Ok(()) };
        let found = self.found(at, resource)?;
        let connects = matches!(step, Step::Connect { .. });
        if connects && fence::stands_alone(&found) {
            self.kernels.connect(at, resource)
        } else if !connects && fence::is_to_be_disconnected(&found) {
            self.kernels.disconnect(at, resource)
        } else {
            Ok(())
        }
    }

    /// As edge/drbd.rs does.
    fn release_step(&mut self, at: BoxId, step: &Step) -> Result<(), StepError> {
        let (Step::DetachByForce { resource } | Step::ResumeIo { resource }) = step else { return Ok(()) };
        let found = self.found(at, resource)?;
        let detaches = matches!(step, Step::DetachByForce { .. });
        let asks = self.boxes[at].conf.get(resource).is_some_and(|text| ResFile(text).asks());
        let due =
            if detaches { fence::is_to_be_detached(&found) } else { fence::is_to_be_resumed(&found, asks) };
        if !due.map_err(|why| failed(StepClass::Refused, why))? {
            return Ok(());
        }
        if detaches {
            self.kernels.detach_by_force(at, resource)
        } else {
            self.kernels.resume_io(at, resource)
        }
    }

    /// As edge/drbd/quorum.rs does, but the model's DRBD counts anew by itself.
    fn strict_quorum(&mut self, at: BoxId, resource: &str, on: bool) -> Result<(), StepError> {
        if let Some(found) = self.with_file(at, resource)?.look(at, resource) {
            if on && !found.as_one().lacks_quorum() {
                return Ok(());
            }
            self.kernels.strict_quorum(at, resource, on)?;
        }
        let strict = &mut self.boxes[at].strict;
        if on {
            strict.insert(resource.to_owned())
        } else {
            strict.remove(resource)
        };
        Ok(())
    }

    fn adjust(&mut self, at: BoxId, resource: &str, forget: &[u8]) -> Result<(), StepError> {
        self.with_file(at, resource)?;
        let (boxes, kernels) = (&self.boxes, &mut self.kernels);
        let machine = &boxes[at];
        let Some(text) = machine.conf.get(resource) else { return Ok(()) };
        if self.version.is_9() && !ResFile(text).has_disk_on(machine.name.as_str()) {
            kernels.look(at, resource).map_or(Ok(()), |found| Only::Spare.check(&found.as_one()))?;
        }
        kernels.look(at, resource).map_or(Ok(()), |found| check_forgotten(&found, forget))?;
        let named = |name: &str| boxes.iter().position(|m| m.name.as_str() == name);
        let backing = |path: &str| machine.storage.by_path(path);
        let strict = machine.strict.contains(resource).then(|| res_file::with_strict_quorum(text));
        let adjusted =
            kernels.adjust(at, strict.as_ref().unwrap_or(text), &named, machine.name.as_str(), &backing);
        kernels.forget(at, resource, forget);
        adjusted?;
        let crc = res_file::crc(text);
        self.boxes[at].adjusted.insert(resource.to_owned(), crc);
        Ok(())
    }

    // ---- links

    fn send(&mut self, from: BoxId, to: &BoxName, message: Message) {
        // box2 sends what has changed. The others send whole reports, like the version before.
        let message = match self.boxes[from].mind.as_mut().filter(|_| from == 1) {
            Some(mind) => mind.outbox.shorten(to, message),
            None => message,
        };
        if self.events.is_multiple_of(AS_JSON_EVERY) {
            let read = serde_json::to_vec(&message).and_then(|bytes| serde_json::from_slice(&bytes));
            if read.ok().as_ref() != Some(&message) {
                self.check.fail(11, format!("a message arrives as another over a real link: {message:?}"));
            }
        }
        let Some(to) = self.find(to.as_str()) else { return };
        let (now, delay) = (self.now_ms, self.latency_ms(from, to));
        let Some((queue, last, number)) = self.net.queue(from, to) else { return };
        queue.push_back(message);
        let at_ms = (*last).max(now + delay);
        *last = at_ms;
        self.after(at_ms - now, Ev::Deliver(from, to, number));
    }

    fn latency_ms(&mut self, from: BoxId, to: BoxId) -> u64 {
        match self.net.links.get(&pair(from, to)) {
            Some(link) if !self.streams.has_jitter => link.latency_ms[usize::from(to > from)],
            Some(_) | None => self.draw_latency_ms(from, to),
        }
    }

    fn draw_latency_ms(&mut self, from: BoxId, to: BoxId) -> u64 {
        self.streams.of(from, &["latency", self.boxes[to].name.as_str()]).within(1, 15)
    }

    pub(super) fn deliver(&mut self, from: BoxId, to: BoxId, number: u64) {
        if !self.net.passes(from, to) || !self.boxes[from].on {
            return; // it waits: mended in time, it is delivered then
        }
        // What a daemon sent before it died still arrives; nothing arrives at one that died.
        let Some(link) = self.net.links.get_mut(&pair(from, to)) else { return };
        let side = usize::from(to > from);
        if !link.up || link.number != number || link.lives[side] != self.boxes[to].life {
            return;
        }
        let Some(message) = link.queues[side].pop_front() else { return };
        let name = self.boxes[from].name.clone();
        self.take(to, Input::Message(name, message));
    }

    /// After power, daemons, wires or memberships changed: links and DRBD's wires follow.
    pub(super) fn settle_wires(&mut self) {
        if !std::mem::take(&mut self.wires_changed) {
            return;
        }
        for a in 0..self.boxes.len() {
            for b in a + 1..self.boxes.len() {
                let wire = self.boxes[a].on && self.boxes[b].on && self.net.whole(a, b);
                self.kernels.wire(a, b, wire, self.now_ms);
                self.settle_link((a, b), wire);
                if wire {
                    self.mind_strangers((a, b));
                }
            }
        }
    }

    fn settle_link(&mut self, pair: Pair, wire: bool) {
        let can = wire && self.both_talk(pair);
        let now = self.now_ms;
        let link = self.net.links.entry(pair).or_default();
        let number = link.number;
        if can && !link.up && !link.rising {
            link.rising = true;
            let wait = link.not_before_ms.saturating_sub(now);
            let delay = wait
                + self.streams.of(pair.0, &["connect", self.boxes[pair.1].name.as_str()]).within(50, 400);
            self.after(delay, Ev::Rise(pair, number));
        } else if link.up && (!can || link.broken) && !link.falling {
            link.falling = true;
            // A daemon that dies closes its sockets; a cut wire says nothing.
            let delay = if wire {
                self.streams.of(pair.0, &["close", self.boxes[pair.1].name.as_str()]).within(1, 20)
            } else {
                TIMEOUT_MS
            };
            self.after(delay, Ev::Fall(pair, number));
        }
        // What waited on a wire that is whole again goes on.
        let Some(link) = self.net.links.get(&pair).filter(|link| link.up && wire) else { return };
        let waiting = [link.queues[0].len(), link.queues[1].len()];
        (0..waiting[0]).for_each(|_| self.after(1, Ev::Deliver(pair.1, pair.0, number)));
        (0..waiting[1]).for_each(|_| self.after(1, Ev::Deliver(pair.0, pair.1, number)));
    }

    /// As a member of that name with a key that it has.
    fn knows(&self, x: BoxId, y: BoxId) -> bool {
        let mind = self.boxes[x].mind.as_ref();
        let key = mind.and_then(|mind| mind.members.get(&self.boxes[y].name));
        let keys = self.boxes[y].mind.as_ref().map_or(&self.boxes[y].keys, |mind| &mind.keys);
        key.is_some_and(|key| keys.contains(key))
    }

    fn both_talk(&self, (a, b): Pair) -> bool {
        self.knows(a, b) && self.knows(b, a)
    }

    /// Who knows the other, and is not known there, is told so when it dials.
    fn mind_strangers(&mut self, (a, b): Pair) {
        for (x, y) in [(a, b), (b, a)] {
            if self.is_refused(x, y) {
                self.after(REFUSED_MS, Ev::Refuse(x, y, self.life(x)));
            }
        }
    }

    fn is_refused(&self, x: BoxId, y: BoxId) -> bool {
        self.boxes[y].mind.is_some() && self.knows(x, y) && !self.knows(y, x)
    }

    /// It has dialled; unless it is known by now.
    pub(super) fn refuse(&mut self, x: BoxId, y: BoxId) {
        if self.is_refused(x, y) && self.net.whole(x, y) && self.boxes[x].on && self.boxes[y].on {
            let why = "no member of this name and key is known here".to_owned();
            self.take(x, Input::Unwelcome(self.boxes[y].name.clone(), why));
        }
    }

    fn can_talk(&self, (a, b): Pair) -> bool {
        self.both_talk((a, b)) && self.net.whole(a, b) && self.boxes[a].on && self.boxes[b].on
    }

    pub(super) fn link_rises(&mut self, pair: Pair, number: u64) {
        let (a, b) = pair;
        let can = self.can_talk(pair);
        let latency_ms = [self.draw_latency_ms(b, a), self.draw_latency_ms(a, b)];
        let (lives, now) = ([self.life(a), self.life(b)], self.now_ms);
        let Some(link) = self.net.links.get_mut(&pair) else { return };
        if link.number != number || link.up {
            return;
        }
        link.rising = false;
        if !can {
            return;
        }
        (link.up, link.broken, link.lives, link.last_ms) = (true, false, lives, [now; 2]);
        link.latency_ms = latency_ms;
        link.number += 1;
        let names = (self.boxes[a].name.clone(), self.boxes[b].name.clone());
        self.take(a, Input::LinkUp(names.1));
        self.take(b, Input::LinkUp(names.0));
    }

    pub(super) fn link_falls(&mut self, pair: Pair, number: u64) {
        let (a, b) = pair;
        let can = self.can_talk(pair);
        let wire = self.net.whole(a, b) && self.boxes[a].on && self.boxes[b].on;
        let Some(link) = self.net.links.get_mut(&pair) else { return };
        if link.number != number || !link.up {
            return;
        }
        link.falling = false;
        if can && !link.broken {
            return; // mended in time
        }
        (link.up, link.broken) = (false, false);
        link.queues.iter_mut().for_each(VecDeque::clear);
        let spread_ms = if wire { 20 } else { TIMEOUT_SPREAD_MS };
        link.not_before_ms = self.now_ms + spread_ms;
        let lives = link.lives;
        for (me, other, life) in [(a, b, lives[0]), (b, a, lives[1])] {
            let name = self.boxes[other].name.clone();
            let delay = self.streams.of(me, &["link down", name.as_str()]).below(spread_ms);
            self.after(delay, Ev::Tell(me, life, Box::new(Input::LinkDown(name))));
        }
        self.wires_changed = true;
    }

    /// The daemon of a box ended: its sockets are closed, and what it had not read is gone.
    pub(super) fn break_links(&mut self, at: BoxId) {
        for other in (0..self.boxes.len()).filter(|other| *other != at) {
            if let Some(link) = self.net.links.get_mut(&pair(at, other)) {
                link.broken = link.up;
                link.queues[usize::from(at > other)].clear();
            }
        }
    }
}
