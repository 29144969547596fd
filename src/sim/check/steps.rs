//! What boxes do to disks and copies (invariants 1, 2, 7 and 8).

#![allow(clippy::wildcard_enum_match_arm)] // most records and steps do not concern a check

use std::collections::BTreeSet;

use holdfast_core::leader::{
    assign::META_REPLICAS,
    place::{are_near, fits_zone},
};
use holdfast_model::{
    drbd::{DiskState, Peer, Resource, Role, dual_primary::DualStep, numbers::META_NAME},
    intent::{Assignment, Change, Duty, Intent, Record, Removal, Stamp, Txn, Volume},
    step::{Only, SeedHow, Step, StepError},
    values::names::{BoxName, VolumeId},
    wish::Wish,
};

use super::{assignment, assignments, resource, stamp_of, volume, volumes};
use crate::{
    drbd::{BoxId, Version},
    machine::{Machine, Records},
    net::{TIMEOUT_MS, TIMEOUT_SPREAD_MS},
    storage::{Content, Drive, LogicalVolume},
    world::World,
};

/// What is somebody else's for so long was known to be when the step was planned.
const KNOWN_AFTER_MS: u64 = 30_000;

/// As long as a box may be at what it was told before.
const JOB_MS: u64 = 2_000;

/// What there was before a step.
pub(crate) struct Before {
    resource: Option<VolumeId>,
    copies: Copies,
    foreign: bool,
    /// What this box's kernel said of its copy; Diskless also if it was down.
    disk: Option<DiskState>,
    /// It was Primary, and these boxes' copies had no link to it.
    apart: Vec<BoxId>,
    /// The step declares a clone's copies equal, and they are not. Afterwards the model no longer shows that.
    hides_difference: bool,
}

/// Good copies of a volume.
#[derive(Clone, Copy, Default)]
struct Copies {
    /// All that are on disks.
    there: usize,
    /// Those of them that are in use.
    attached: usize,
    /// Those of them that are to stay.
    kept: usize,
    /// Those of them that the box which takes the step can reach: DRBD may not know yet that a link is cut.
    reached: usize,
}

/// How many copies the operator asked for.
fn replicas_wished(records: &Records, id: &VolumeId) -> usize {
    let a = assignment(records, id);
    let Some(volume) = volume(records, id, a.map_or("", Assignment::name)) else {
        return a.map_or(0, |a| a.replicas().count()).min(META_REPLICAS);
    };
    let group = match records.get(&format!("group/{}", volume.group)) {
        Some(Record::Group(group)) => usize::from(group.replicas),
        _ => 0,
    };
    volume.replicas.map(usize::from).or(volume.place.boxes().map(BTreeSet::len)).unwrap_or(group)
}

/// The resource that a step is about, by name; None: it is about a disk.
fn resource_of(step: &Step) -> Option<&str> {
    match step {
        Step::ClaimDisk { .. }
        | Step::WipeDisk { .. }
        | Step::TakeBack { .. }
        | Step::EmptyDisk { .. }
        | Step::ReleaseDisk { .. }
        | Step::AdoptVg { .. }
        | Step::RepairVg { .. }
        | Step::Share { .. }
        | Step::Wipe { .. }
        | Step::Snap(_) => None,
        Step::CreateLv { volume, .. } => Some(volume),
        Step::Service(step) => Some(step.resource()),
        Step::CreateMd { lv, .. }
        | Step::GrowLv { lv, .. }
        | Step::Tail { lv, .. }
        | Step::ActivateLv { lv }
        | Step::RefreshLv { lv }
        | Step::RelabelLv { lv, .. }
        | Step::RemoveLv { lv } => Some(lv.name.strip_suffix(".0").unwrap_or(&lv.name)),
        Step::WriteConf { resource, .. } | Step::Adjust { resource, .. } | Step::Seed { resource, .. } => {
            Some(resource)
        }
        Step::Promote { resource } | Step::Demote { resource } | Step::Resize { resource, .. } => {
            Some(resource)
        }
        Step::Verify { resource, .. }
        | Step::Format { resource, .. }
        | Step::Link { resource, .. }
        | Step::StrictQuorum { resource, .. }
        | Step::DualPrimary { resource, .. }
        | Step::InvalidateRemote { resource, .. }
        | Step::PauseSync { resource, .. } => Some(resource),
        Step::Disconnect { resource }
        | Step::Connect { resource }
        | Step::LinkAnew { resource, .. }
        | Step::ResyncOverlooked { resource, .. } => Some(resource),
        Step::Detach { resource }
        | Step::DetachByForce { resource }
        | Step::ResumeIo { resource }
        | Step::EndAttach { resource } => Some(resource),
        Step::Down { resource, .. }
        | Step::RemoveConf { resource }
        | Step::DropQuorum { resource }
        | Step::RegainQuorum { resource } => Some(resource),
    }
}

impl World {
    fn count(&self, by: BoxId, id: &VolumeId) -> Copies {
        let mut copies = Copies::default();
        for (at, lv) in self.replicas(id).filter(|(_, lv)| !lv.fresh && self.is_good(id, lv.backing)) {
            // DRBD may not have noticed yet that its disk is lost.
            let is_mapped = self.boxes[at].storage.usable(lv) && !lv.stale;
            let attached =
                is_mapped && self.kernels.replica(lv.backing).is_some_and(|r| r.attached.is_some());
            let member = self.check.durable.get(&format!("member/{}", self.boxes[at].name));
            let ordered = |record: &Record| matches!(record, Record::Removal(l) if &l.id == id && l.on == self.boxes[at].name);
            // A copy of the store may hold its own order in a commit that a power cut left, and that nobody was told of.
            let own = self.kernels.replica(lv.backing).filter(|_| id.as_str() == VolumeId::META);
            let stores =
                own.and_then(|r| self.contents.get(&r.content)).into_iter().chain([&self.check.durable]);
            let removals = matches!(member, Some(Record::Member(m)) if m.leaving)
                || stores.flat_map(|records| records.under("leave/")).any(|(_, record)| ordered(record))
                || self.was_recalled(at, id)
                || self.is_stranger(at);
            copies.there += 1;
            copies.attached += usize::from(attached);
            copies.kept += usize::from(attached && !removals);
            copies.reached += usize::from(attached && !removals && self.net.whole(by, at));
        }
        copies
    }

    /// The order to remove the copy there was taken back a moment ago.
    fn was_recalled(&self, at: BoxId, id: &VolumeId) -> bool {
        let of = |record: &Record| matches!(record, Record::Removal(l) if &l.id == id && l.on == self.boxes[at].name);
        self.check.recalled.values().any(|(ms, record)| self.now_ms < ms + JOB_MS && of(record))
    }

    /// The volume that a step is about, if an operator still wants it.
    fn wanted(&self, step: &Step) -> Option<VolumeId> {
        let name = resource_of(step)?;
        if name == META_NAME {
            return Some(VolumeId::meta()).filter(|_| !self.check.forked);
        }
        let assigned = resource(&self.check.durable, name)?;
        let matches = step.lv().is_none_or(|lv| lv.id == assigned.id);
        matches.then(|| assigned.id.clone())
    }

    /// The copy of the store went on alone for a takeover, just as the old leader came back. DRBD has found the split
    /// brain, and the box lets go of its own side. That no granted wish goes with it is invariant 3.
    fn ends_own_fork(&self, at: BoxId, step: &Step) -> bool {
        let order = || Wish::TakeOver(self.boxes[at].name.clone());
        matches!(step, Step::Down { resource, only: Only::ApartFrom(_), .. } if resource == META_NAME)
            && self.check.asked.values().any(|asked| asked.at == at && asked.wish == order())
    }

    pub(crate) fn before_step(&self, at: BoxId, step: &Step) -> Before {
        let resource = self.wanted(step).filter(|_| !self.ends_own_fork(at, step));
        let copies = resource.as_ref().map_or(Copies::default(), |id| self.count(at, id));
        let found = resource_of(step).and_then(|name| self.kernels.look(at, name));
        let primary = found.as_ref().filter(|found| found.role == Role::Primary || step.promotes().is_some());
        let apart = primary.map(|primary| self.apart_from(at, primary)).unwrap_or_default();
        let disk = found.map_or(Some(DiskState::Diskless), |found| found.disk());
        let declares_equal = matches!(step, Step::Seed { how: SeedHow::ClearBitmap, .. });
        let hides_difference =
            declares_equal && resource.as_ref().is_some_and(|id| self.is_differing_clone(id));
        Before { resource, copies, disk, apart, hides_difference, foreign: self.is_foreign(at, step) }
    }

    fn is_differing_clone(&self, id: &VolumeId) -> bool {
        let contents =
            self.replicas(id).filter_map(|(_, lv)| Some(self.kernels.replica(lv.backing)?.content));
        assignments(&self.check.durable).any(|a| a.id == *id && a.from.is_some())
            && contents.collect::<BTreeSet<_>>().len() > 1
    }

    /// The step would write where somebody else's data is, and has been for long.
    fn is_foreign(&self, at: BoxId, step: &Step) -> bool {
        let storage = &self.boxes[at].storage;
        let long = |since_ms: u64| self.now_ms >= since_ms + KNOWN_AFTER_MS;
        if let Step::ClaimDisk { device, pool, .. } = step {
            let drive = storage.drives.iter().find(|d| d.slot.is_some() && &d.device() == device);
            return drive.is_some_and(|d| {
                let free = d.content == Content::Blank || d.content == Content::Pv(pool.clone());
                !free && long(d.since_ms)
            });
        }
        if let Step::WipeDisk { device, foreign, .. } = step {
            let drives = storage.drives.iter().filter(|d| d.slot.is_some() && &d.device() == device);
            let mut wiped = drives.filter(|d| d.disk().foreign().as_ref() == Some(foreign));
            let ordered = |d: &Drive| self.check.wipes.get(&d.ident).is_some_and(|ms| *ms >= d.since_ms);
            return wiped.any(|d| !ordered(d));
        }
        let Some(lv) = step.lv() else { return false };
        let there = storage.groups.get(&lv.pool).into_iter().flatten().find(|there| there.name == lv.name);
        there.is_some_and(|there| {
            let other = there.tags.as_ref().is_none_or(|tags| tags.id != lv.id || tags.life != lv.life);
            other && long(there.since_ms)
        })
    }

    /// A copy is to go only where as many are left as are wanted. With 8.4, which has no third, one may go
    /// before another comes.
    pub(crate) fn check_leaves(&mut self, before: &Records, after: &Records) {
        let new = before.changes(after).filter_map(|(_, old, new)| new.filter(|_| old.is_none()));
        let new = new.filter_map(|r| if let Record::Removal(l) = r { Some(l) } else { None });
        // A leg without a copy takes none along, also where an earlier one still lies on its box.
        for l in new.filter(|l| l.leg.pool.is_some()) {
            // A leader took over another box's newer copy of the store: the order was checked when it was given.
            let key = Record::Removal(l.clone()).key();
            let had_it = |(stamp, records): &(Stamp, Records)| {
                stamp.epoch != stamp_of(after).epoch && records.get(&key).is_some()
            };
            if stamp_of(after).epoch != stamp_of(before).epoch && self.check.history.iter().any(had_it) {
                continue;
            }
            // It was no copy until now: the volume was in the trash, or the box was no member.
            if !assignments(before)
                .any(|a| a.id == l.id && a.legs.get(&l.on).is_some_and(|leg| leg.life == l.leg.life))
            {
                continue;
            }
            let Some(a) = assignments(after).find(|a| a.id == l.id && !a.is_meta()) else { continue };
            let stays =
                matches!(after.get(&format!("member/{}", l.on)), Some(Record::Member(m)) if !m.leaving);
            let good = self.replicas(&l.id).any(|(at, lv)| {
                let machine = &self.boxes[at];
                let there = machine.name == l.on && machine.storage.usable(lv);
                // Of a disk that has just come back no leader can know, nor that its box is cut off since.
                let known = self.now_ms >= machine.disks_seen_ms + JOB_MS + TIMEOUT_MS + TIMEOUT_SPREAD_MS;
                there && known && !lv.fresh && self.is_good(&l.id, lv.backing)
            });
            let intent = Intent::from_records(after.values().cloned());
            let near = |v: &Volume| {
                let near = |other: &BoxName| are_near(&intent, intent.spread_of(v), &l.on, other);
                a.replicas().any(near)
            };
            let elsewhere = |v: &Volume| {
                v.named().is_some_and(|boxes| !boxes.contains(&l.on))
                    || !fits_zone(&intent, v.zones.as_deref(), &l.on, a.replicas())
                    || intent.pool_of(v) != l.leg.pool
                    || v.aim.as_ref().is_some_and(|boxes| !boxes.contains(&l.on))
                    || near(v)
            };
            let elsewhere = volumes(after).any(|v| v.id == l.id && elsewhere(v));
            let back = |r: &Record| matches!(r, Record::Disk(wish) if wish.on == l.on && wish.pool.is_none());
            let drains =
                |r: &Record| matches!(r, Record::Member(m) if m.name == l.on && m.duty == Duty::Drain);
            let goes = |r: &Record| back(r) || drains(r);
            let weak = |machine: &Machine| machine.storage.drives.iter().any(|drive| drive.weak);
            let weak = self.boxes.iter().any(|machine| machine.name == l.on && weak(machine));
            let ordered = elsewhere || after.values().any(goes);
            // One that is away is not waited for where the operator wants its copy elsewhere.
            let unheard = self.check.unheard.contains(&key);
            let nine = self.version.is_9();
            let in_place = volumes(after).any(|v| v.id == l.id && v.in_place);
            let moves = ordered && (unheard || !nine || in_place) || weak && !nine;
            // Without the copy of one that is away for long there are fewer until another is made.
            let given_up = |r: &Record| matches!(r, Record::Member(m) if m.name == l.on && m.evicted);
            let moves = moves || after.values().any(given_up) || a.goes_on_with().is_some();
            let wanted = if moves { 1 } else { replicas_wished(after, &l.id) };
            let left = a.replicas().count();
            if stays && good && left < wanted {
                let text =
                    format!("the copy of {} on {} is to go, and {wanted} are wanted", a.resource, l.on);
                self.check.fail(if left == 0 { 1 } else { 7 }, text);
            }
        }
    }

    pub(crate) fn check_step(
        &mut self,
        before: Before,
        at: BoxId,
        step: &Step,
        result: &Result<(), StepError>,
    ) {
        let name = self.boxes[at].name.clone();
        if before.foreign {
            self.check.fail(2, format!("{name}: {step}: it is somebody else's"));
        }
        if let Some((invariant, text)) = self.kernels.take_damage() {
            self.check.fail(invariant, format!("{name}: {step}: {text}"));
        }
        if let Step::GrowLv { lv, size, .. } = step {
            let there = self.boxes[at].storage.groups.get(&lv.pool).into_iter().flatten();
            if result.is_ok() && there.into_iter().any(|there| there.name == lv.name && there.size < *size) {
                self.check.fail(9, format!("{name}: {step}: it is smaller"));
            }
        }
        // On a copy that is UpToDate by now it does nothing.
        if let (Step::Seed { how, .. }, Ok(())) = (step, result)
            && before.disk != Some(DiskState::UpToDate)
        {
            if before.hides_difference {
                self.check
                    .fail(13, format!("{name}: {step}: differing copies of a snapshot were declared equal"));
            }
            self.check_seed(&name, step, *how);
        }
        let Some(id) = before.resource.as_ref().filter(|id| !self.check.is_disputed(id)) else { return };
        let Before { disk, apart, copies: before, .. } = before;
        let now = self.count(at, id);
        if before.there > 0 && now.there == 0 {
            self.check.fail(1, format!("{name}: {step}: that was the last good copy"));
        }
        let wanted = replicas_wished(&self.check.durable, id);
        // What is frozen is not in use; whether another copy has all of it was asked above.
        let frozen = matches!(step, Step::DetachByForce { .. })
            || matches!(step, Step::DualPrimary { act, .. } if !matches!(act, DualStep::Fence(_)));
        // One that is to leave may be taken down when the others went a moment ago. It stays on its disk.
        let stays = before.kept == before.attached;
        let relinks = self.check.moved && matches!(step, Step::Adjust { .. });
        let found = resource_of(step).and_then(|name| self.kernels.look(at, name));
        let has_primary = found.as_ref().is_some_and(Resource::has_primary);
        let attaches = disk == Some(DiskState::Diskless) && matches!(step, Step::Adjust { .. });
        // DRBD may find a later generation on that disk, in which nothing was written, and sync an idle copy from it.
        let is_source = found.is_some_and(|found| found.peers.values().any(Peer::is_sync_target));
        let compares = attaches && is_source && !has_primary;
        if stays && !frozen && !relinks && !compares && before.attached > 0 && now.attached == 0 {
            self.check.fail(1, format!("{name}: {step}: that was the last good copy in use"));
        }
        // DRBD calls all of a copy Inconsistent while it is repaired.
        // And a disk that is attached shows others that they
        // are cut off from the Primary. So does a quorum that the Primary gets back.
        // Devices of older versions are not pinned, and grow with a resync: see docs/guarantees.md.
        let syncs = matches!(step, Step::InvalidateRemote { .. })
            || matches!(step, Step::Resize { .. })
                && self.kernels.resyncs_old_metadata(at, resource_of(step))
            || relinks
            || matches!(step, Step::StrictQuorum { on: false, .. }) && has_primary
            || attaches;
        // Its next write would detach it.
        let is_full = matches!(step, Step::Detach { .. })
            && self.boxes[at].storage.look_vgs().values().any(|vg| vg.thin.is_some_and(|thin| thin.full));
        let lost = before.reached.saturating_sub(now.reached);
        if !syncs
            && !frozen
            && !is_full
            && lost > 0
            && now.kept < wanted
            && lost > self.behind_a_cut(id, step, &apart)
        {
            let text =
                format!("{name}: {step}: {} good copies in use became {}", before.reached, now.reached);
            self.check.fail(7, text);
        }
    }

    /// How many copies are being synced, and are cut off from a Primary. They missed a generation
    /// before their link timed out, whatever step began that. And how many of those that were `apart` from it have
    /// heard of it since, from a third box.
    fn behind_a_cut(&self, id: &VolumeId, step: &Step, apart: &[BoxId]) -> usize {
        let look = |at: BoxId| self.kernels.look(at, resource_of(step)?);
        let is_primary = |at: &BoxId| look(*at).is_some_and(|found| found.role == Role::Primary);
        let is_cut = |at: &BoxId| {
            (0..self.boxes.len()).filter(is_primary).any(|p| p != *at && !self.net.whole(p, *at))
        };
        let is_behind = |at: &BoxId| match look(*at).and_then(|found| found.disk()) {
            Some(DiskState::Inconsistent) => is_cut(at),
            Some(DiskState::Outdated) => apart.contains(at),
            _ => false,
        };
        self.replicas(id).map(|(at, _)| at).filter(is_behind).count()
    }

    /// The boxes whose copies are UpToDate, and have no link to this one, which is or becomes Primary.
    fn apart_from(&self, at: BoxId, primary: &Resource) -> Vec<BoxId> {
        let is_apart = |found: Resource| {
            let is_link = |peer: &Peer| {
                peer.is_connected() && peer.name.as_deref() == Some(self.boxes[at].name.as_str())
            };
            found.disk() == Some(DiskState::UpToDate)
                && !found.has_primary()
                && !found.peers.values().any(is_link)
        };
        let others = (0..self.boxes.len()).filter(|on| *on != at);
        others.filter(|on| self.kernels.look(*on, &primary.name).is_some_and(is_apart)).collect()
    }

    fn check_seed(&mut self, name: &BoxName, step: &Step, how: SeedHow) {
        let Some(id) = self.wanted(step) else { return };
        let legs: Vec<&LogicalVolume> = self.replicas(&id).map(|(_, lv)| lv).collect();
        let contents: BTreeSet<_> =
            legs.iter().filter_map(|lv| Some(self.kernels.replica(lv.backing)?.content)).collect();
        let differ = how == SeedHow::ClearBitmap && (legs.iter().any(|lv| !lv.zeroed) || contents.len() > 1);
        let written = self.check.written.get(&id).copied();
        let mine = self
            .replicas(&id)
            .filter(|(at, _)| &self.boxes[*at].name == name)
            .find_map(|(_, lv)| Some(self.kernels.replica(lv.backing)?.content));
        let stale = matches!((written, mine), (Some(w), Some(m)) if !self.kernels.descends(m, w));
        if differ {
            self.check.fail(8, format!("{name}: {step}: what was not zeroed was declared equal"));
        }
        if stale {
            self.check.fail(
                8,
                format!("{name}: {step}: a copy without the newest writes was declared the one that counts"),
            );
        }
    }

    /// See [`Checker::recalled`].
    pub(crate) fn note_recalled(&mut self, before: &Records, after: &Records) {
        let gone =
            before.changes(after).filter_map(|(key, old, new)| Some((key, old.filter(|_| new.is_none())?)));
        let removals = gone.filter(|(_, record)| matches!(record, Record::Removal(_)));
        let now_ms = self.now_ms;
        self.check.recalled.extend(removals.map(|(key, record)| (key.clone(), (now_ms, record.clone()))));
    }

    /// See [`Checker::unheard`].
    pub(crate) fn note_unheard(&mut self, at: BoxId, txn: &Txn) {
        let removals = txn.iter().filter_map(|change| match change {
            Change::Put(Record::Removal(removal)) => Some(removal),
            Change::Put(_) | Change::Delete(_) => None,
        });
        let heard = |removal: &&Removal| {
            let node = self.boxes[at].node();
            node.is_some_and(|node| node.view().alive.contains(&removal.on))
        };
        let unheard: Vec<_> =
            removals.filter(|l| !heard(l)).map(|l| Record::Removal(l.clone()).key()).collect();
        self.check.unheard.extend(unheard);
    }

    /// A write was acknowledged. One on a box whose copy an operator has given up is given up, too.
    pub(crate) fn note_written(&mut self, at: BoxId, id: VolumeId, content: Version) {
        let has_leg = |a: &Assignment| a.id == id && a.legs.contains_key(&self.boxes[at].name);
        let a = assignments(&self.check.durable).find(|a| has_leg(a));
        if let Some(dropped) = self.check.dropped.get(&(id.clone(), at)).filter(|_| a.is_none()) {
            self.check.written.insert(dropped.clone(), content);
            return;
        }
        if a.is_none() && self.check.given_up.contains(&(id.clone(), at)) {
            return;
        }
        // It waited for a silent peer, and its writer is told only now that later ones are on top of it.
        if self.check.written.get(&id).is_some_and(|last| self.kernels.descends(*last, content)) {
            return;
        }
        // Or that the disk with it is wiped.
        let holds = |lv: &LogicalVolume| {
            self.kernels.replica(lv.backing).is_some_and(|r| self.kernels.descends(r.content, content))
        };
        if self.check.wiped.iter().any(|(wiped, _)| *wiped == id)
            && !self.replicas(&id).any(|(_, lv)| holds(lv))
        {
            self.check.written.remove(&id);
            self.check.excused.insert(id);
            return;
        }
        // Without a quorum both sides can be written: that ends in a split brain, which is seen.
        let has_quorum = self.version.is_9() && a.is_some_and(|a| a.legs.len() > 2);
        self.note_order(&id, content);
        let before = self.check.written.insert(id, content);
        if has_quorum && before.is_some_and(|before| !self.kernels.descends(content, before)) {
            self.check
                .fail(8, format!("{} writes on a copy that lacks what was written", self.boxes[at].name));
        }
    }

    /// A copy becomes a volume in the trash: what it has is looked for there, and what it alone has, only there.
    fn note_dropped(&mut self, order: &Removal) {
        let Some((to, at)) = order.becomes.clone().zip(self.find(order.on.as_str())) else { return };
        if self.check.dropped.insert((order.id.clone(), at), to.clone()).as_ref() == Some(&to) {
            return;
        }
        let (own, others): (Vec<_>, Vec<_>) = self.replicas(&order.id).partition(|(on, _)| *on == at);
        let whole = |(_, lv): &(BoxId, &LogicalVolume)| {
            self.kernels.replica(lv.backing).filter(|r| r.consistent && !lv.fresh).map(|r| r.content)
        };
        let written = self.check.written.get(&order.id).copied().unwrap_or_default();
        let has_all = |content: Version| self.kernels.descends(content, written);
        let Some(content) = own.iter().find_map(whole) else {
            self.check.excused.insert(to);
            return;
        };
        if has_all(content) && !others.iter().filter_map(whole).any(has_all) {
            self.check.written.remove(&order.id);
        }
        self.check.written.insert(to, content);
    }

    /// DRBD 9 on two boxes: the one that is removed runs on, cut off, and only the operator could have known. The
    /// box that stays.
    fn left_of_two<'a>(&self, a: &'a Assignment, txn: &Txn) -> Option<&'a BoxName> {
        let removed = txn.iter().find_map(|change| match change {
            Change::Delete(key) => self.find(key.strip_prefix("member/")?),
            Change::Put(_) => None,
        })?;
        let found =
            self.kernels.look(removed, &a.resource).filter(|_| self.version.is_9() && !a.is_meta())?;
        let is_apart = found.peers.len() == 1 && !found.peers.values().any(Peer::is_connected);
        a.replicas().next().filter(|_| is_apart && a.replicas().count() == 1)
    }

    /// A volume is removed, or is to go on with what one box has: what only others had is not missed.
    pub(crate) fn check_given_up(&mut self, txn: &Txn) {
        for change in txn {
            if let Change::Delete(key) = change {
                self.check.removed.extend(key.strip_prefix("assignment/").map(str::to_owned));
            }
            if let Change::Put(Record::Removal(order)) = change {
                self.note_dropped(order);
            }
            let Change::Put(Record::Assignment(a)) = change else { continue };
            let Some(on) = a.goes_on_with().or_else(|| self.left_of_two(a, txn)) else { continue };
            let others = self.replicas(&a.id).filter(|(at, _)| &self.boxes[*at].name != on);
            let others: Vec<_> = others.map(|(at, _)| (a.id.clone(), at)).collect();
            self.check.given_up.extend(others);
            let lv =
                self.replicas(&a.id).find(|(at, _)| &self.boxes[*at].name == on).map(|(_, lv)| lv.backing);
            if let Some(replica) =
                lv.and_then(|lv| self.kernels.replica(lv)).filter(|r| r.consistent || a.is_forced())
            {
                self.check.written.insert(a.id.clone(), replica.content);
            }
        }
    }
}
