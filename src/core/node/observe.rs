//! Observations of this box: each is compared with what was known, and what differs is planned anew.

pub(super) mod missed_schedules;
pub(super) mod recent;
pub(super) mod resyncs;
mod usage;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use holdfast_model::{
    drbd::{
        Counters, Device, DiskState, DrbdVersion, Peer, PeerDevice, ReplicationState, Resource,
        res_file::ConfFile,
    },
    intent::{DiskWish, Volume},
    report::{Known, Source, Vg, setup::Setup},
    step::{Step, lane},
    storage::{
        backing,
        disk::{Disk, Standing},
    },
    util::shared::Shared,
    values::names::{DiskIdent, DiskName, PoolName},
};

use super::{Facts, Node, Output};
use crate::plan::disk_errors::is_cut_off;

/// A disk has to be blank and unchanged for so long before a pool takes it by itself: time for who plugged it
/// in to do something with it, or to take it out again.
const SETTLE_MS: u64 = 3_000;
/// As long as udev has events to work on, the disks are looked at again this often.
const UDEV_AGAIN_MS: u64 = 1_000;

impl Node {
    pub(super) fn facts(&mut self, facts: Facts) {
        let changed = match facts {
            Facts::Disks(disks) => {
                self.looks.udev_is_done =
                    disks.known().is_none_or(|disks| disks.values().all(|disk| disk.settled));
                self.disks(disks.shared())
            }
            Facts::Vgs(vgs, mut candidates) => {
                candidates.truncate(backing::REPORTED_MAX);
                if self.mine().candidates != candidates {
                    self.change_mine().candidates = candidates;
                    self.work.planned.claims_changed();
                }
                let explained = std::mem::take(&mut self.work.errors.unexplained);
                explained.iter().for_each(|name| self.work.planned.resource_changed(name));
                self.vgs(vgs.shared()) || !explained.is_empty()
            }
            Facts::Conf(conf) => self.conf(conf.shared()),
            Facts::Counters(counters) => {
                self.looks.counted = counters;
                false
            }
            Facts::Links(met) => {
                self.votes.links_seen(met);
                false
            }
            Facts::Addresses(addresses) => self.addresses(addresses),
            Facts::Mounts(mounts) => {
                let changed = self.mine().mounts != mounts;
                if changed {
                    self.change_mine().mounts = mounts;
                }
                changed
            }
            Facts::Services(units) => {
                let units = units.shared();
                let changed = self.work.planned.facts_change(&self.reports[&self.me].services, &units);
                if changed {
                    self.change_mine().services = units;
                }
                changed
            }
            Facts::Setup(setup) => {
                let changed = self.mine().setup.as_ref().is_none_or(|old| old.foreign != setup.foreign);
                let keeps_files =
                    |old: &Setup| (&old.host_name, old.drbd_utils) == (&setup.host_name, setup.drbd_utils);
                if !self.mine().setup.as_deref().is_some_and(keeps_files) {
                    self.work.planned.intent_replaced();
                }
                self.change_mine().setup = Some(setup.into());
                changed
            }
            Facts::OnlySmall(addresses) => {
                if self.mine().only_small != addresses {
                    self.change_mine().only_small = addresses;
                }
                false
            }
            Facts::Drbd(drbd) => self.drbd(drbd.shared()),
            Facts::Resource(name, resource) => self.resource(name, resource),
        };
        self.facts_changed |= changed;
    }

    /// Marks the disks that have been blank and unchanged for long enough, and remembers when the others will
    /// have been. None is marked while udev still has events to work on: right after a boot its records can
    /// be those of the initramfs, which does not know the admin's newest rules.
    fn settle(&mut self, disks: &mut Known<Shared<DiskName, Disk>>) {
        let before = std::mem::take(&mut self.looks.settling);
        let Known::Known(disks) = disks else { return };
        for (name, disk) in disks.iter_mut() {
            disk.settled = false;
            if disk.standing != Standing::Blank {
                continue;
            }
            let old = self.reports[&self.me].disks.known().and_then(|old| old.get(name));
            disk.settled = old.is_some_and(|old| old.settled);
            let same = old == Some(disk);
            let due_ms = before.get(name).filter(|_| same).copied().unwrap_or(self.now_ms + SETTLE_MS);
            disk.settled = same && (disk.settled || self.looks.udev_is_done && self.now_ms >= due_ms);
            if !disk.settled {
                self.looks.settling.insert(name.clone(), due_ms);
            }
        }
    }

    /// A disk has been there for long enough. If udev was still busy at the last look, another one is needed
    /// first.
    pub(super) fn check_settling(&mut self) {
        if !self.looks.settling.values().any(|due_ms| self.now_ms >= *due_ms) {
            return;
        }
        if self.looks.udev_is_done {
            return self.disks_again();
        }
        let again_ms = self.now_ms + UDEV_AGAIN_MS;
        self.looks.settling.values_mut().for_each(|due_ms| *due_ms = again_ms.max(*due_ms));
        self.out.push(Output::Observe(Source::Disks, 0));
    }

    /// What was seen of the disks last means something else now.
    fn disks_again(&mut self) {
        let disks = self.mine().disks.clone();
        self.facts_changed |= self.disks(disks);
    }

    /// Wishes about disks have changed, and with them the names of this box's disks may have.
    pub(super) fn name_disks(&mut self) {
        let disks = self.mine().disks.known().into_iter().flatten();
        if disks.into_iter().any(|(_, disk)| self.name_of(disk) != disk.ident) {
            self.disks_again();
        }
    }

    fn name_of(&self, disk: &Disk) -> DiskIdent {
        DiskWish::ident_of(self.intent.disks.values(), &self.me, disk)
    }

    /// The disk that a device of this box's copy lies on; None: there is none, or several, or that is not
    /// known.
    fn disk_below(&self, resource: &str, device_nr: u16) -> Option<DiskIdent> {
        let a = self.intent.assignment_of(resource)?;
        let leg = a.legs.get(&self.me)?;
        let (mine, pool) = (self.mine(), leg.pool.as_ref()?);
        let lv = mine.lvs(pool, &a.id, leg.life).find(|lv| lv.device_nr == device_nr)?;
        // In a thin pool errors may come of a lack of room, and nothing tells on which disk a chunk lies.
        let vg = mine
            .vgs
            .known()?
            .get(pool)
            .filter(|vg| (vg.thin.is_none() || a.is_meta()) && vg.shared.is_none())?;
        let mut below = vg.lying.iter().filter(|(_, lvs)| lvs.contains(&lv.name));
        let (device, _) = below.next().filter(|_| below.next().is_none())?;
        mine.disks.known()?.values().find(|disk| &disk.device == device).map(|disk| disk.ident.clone())
    }

    fn disks(&mut self, mut disks: Known<Shared<DiskName, Disk>>) -> bool {
        if let Known::Known(disks) = &mut disks {
            disks.values_mut().for_each(|disk| disk.ident = self.name_of(disk));
            let old = self.reports[&self.me].disks.known();
            self.work.errors.mark(old.unwrap_or(&Shared::new()), disks);
        }
        self.settle(&mut disks);
        let changed = self.mine().disks != disks;
        if changed {
            // What copies lie on, and may have to leave.
            let used = |disks: &Known<Shared<DiskName, Disk>>| {
                let all = disks.known().into_iter().flatten().map(|(_, disk)| disk);
                let used =
                    all.filter(|disk| matches!(disk.standing, Standing::Claimed(_)) || disk.ails.is_some());
                let used = used.map(|disk| (disk.ident.clone(), disk.device.clone(), disk.ails.is_some()));
                disks.known().map(|_| used.collect::<Vec<_>>())
            };
            if used(&self.mine().disks) != used(&disks) {
                self.work.planned.all_changed();
            }
            self.work.planned.claims_changed();
            self.change_mine().disks = disks;
        }
        changed
    }

    fn vgs(&mut self, mut vgs: Known<Shared<PoolName, Vg>>) -> bool {
        if let Known::Known(vgs) = &mut vgs {
            for (pool, vg) in vgs.iter_mut() {
                vg.miss_as_one();
                vg.rank = if self.intent.is_thin(pool) { self.intent.rank(&self.me) } else { 0 };
            }
        }
        let changed = self.mine().vgs != vgs;
        if changed {
            match self.with_other_lvs(&vgs) {
                Some(resources) => self.work.planned.lvs_changed(resources.iter()),
                None => self.work.planned.all_changed(),
            }
            self.change_mine().vgs = vgs;
        }
        changed
    }

    /// The resources whose LVs are not as they were. None: any copy may be concerned, since a disk is missing or is
    /// to be left.
    fn with_other_lvs(&self, vgs: &Known<Shared<PoolName, Vg>>) -> Option<Vec<String>> {
        let mut resources = Vec::new();
        for (pool, old, new) in self.mine().vgs.known()?.changes(vgs.known()?) {
            let (old, new) = old.zip(new)?;
            let fails_io = |vg: &Vg| !vg.unmapped.is_empty() || vg.thin.is_some_and(|thin| thin.failed);
            let is_whole = |vg: &Vg| vg.missing_pvs == 0 && vg.partial.is_empty() && !fails_io(vg);
            let is_full = |vg: &Vg| vg.thin.is_some_and(|thin| thin.full);
            if !is_whole(old)
                || is_full(old) != is_full(new)
                || old.kind() != new.kind()
                || !is_whole(new)
                || !self.world().avoided(&self.me, self.mine(), pool).is_empty()
            {
                return None;
            }
            let changed = old.lvs.changes(&new.lvs).filter_map(|lv| self.intent.assignments.get(&lv.id));
            resources.extend(changed.map(|a| a.resource.clone()));
        }
        Some(resources)
    }

    fn conf(&mut self, conf: Known<Shared<String, ConfFile>>) -> bool {
        let changed = self.work.planned.facts_change(&self.reports[&self.me].conf, &conf);
        if changed {
            self.change_mine().conf = conf;
        }
        changed
    }

    /// One counts as gone when two looks miss it: it may only be set anew.
    fn addresses(&mut self, seen: BTreeSet<IpAddr>) -> bool {
        let before = std::mem::replace(&mut self.looks.addresses, seen);
        let addresses = &before | &self.looks.addresses;
        if addresses.is_empty() || self.mine().addresses == addresses {
            return false;
        }
        let lacks = |node: &Self| node.intent.members.get(&node.me).map(|me| node.mine().lacks(me));
        let lacked = lacks(self);
        self.change_mine().addresses = addresses;
        if lacks(self) != lacked {
            self.work.planned.intent_replaced(); // the .res files are other ones
        }
        true
    }

    fn drbd(&mut self, mut drbd: Known<Shared<String, Resource>>) -> bool {
        self.work.lanes.observed_drbd();
        if let Known::Known(now) = &mut drbd {
            now.values_mut().for_each(|resource| *resource = std::mem::take(resource).as_one());
            now.iter_mut().for_each(|(name, resource)| self.work.temporary.mark(name, resource));
            // A copy may have become smaller while no events came.
            self.looks.counters.clear();
            self.looks.count_after = self.newest_look;
        }
        self.void_vouches(&drbd);
        let changed = self.work.planned.facts_change(&self.reports[&self.me].drbd, &drbd);
        if changed {
            self.work.stale.lost.forget();
            drbd.known().into_iter().flatten().for_each(|(_, resource)| self.resource_found(resource));
            self.change_mine().drbd = drbd;
            self.keep_missed_writes(self.records().on_boot());
        }
        changed
    }

    fn resource(&mut self, name: String, resource: Option<Resource>) -> bool {
        self.work.lanes.observed_drbd();
        let mut resource = resource.map(Resource::as_one);
        let Known::Known(all) = self.mine().drbd.clone() else { return false };
        let old = all.get(&name);
        let minors = |r: Option<&Resource>| -> BTreeSet<u32> {
            r.into_iter().flat_map(|r| r.devices.values()).flat_map(Device::minors).collect()
        };
        let (before, now) = (minors(old), minors(resource.as_ref()));
        // Copies without data take the size of the smallest when they meet.
        let is_empty = |r: &Resource| {
            r.disk() == Some(DiskState::Inconsistent) && !r.peers.values().any(Peer::has_good_copy)
        };
        // So do all when a copy comes back that has missed a growth.
        let is_back = |(old, new): (&Resource, &Resource)| {
            let peer_is_back = |(id, peer): (&u8, &Peer)| {
                peer.has_lost_disk() && new.peers.get(id).is_some_and(|peer| !peer.has_lost_disk())
            };
            old.disk() == Some(DiskState::Diskless) && new.disk() != old.disk()
                || old.peers.iter().any(peer_is_back)
        };
        if old.is_some_and(is_empty) || old.zip(resource.as_ref()).is_some_and(is_back) {
            self.looks.counters.retain(|minor, _| !before.contains(minor));
            self.looks.count_after = self.newest_look;
        }
        if before != now {
            // What was counted, or is being looked at, is of another device that had the minor.
            self.looks.counters.retain(|minor, _| before.contains(minor) == now.contains(minor));
            self.looks.count_after = self.newest_look;
        }
        if let Some(now) = &mut resource {
            put_counters(now, &self.looks.counters);
            self.overlook_hold(now);
            self.work.temporary.mark(&name, now);
        }
        if old == resource.as_ref() {
            return false;
        }
        self.work.errors.resource_changes(&name, old, resource.as_ref(), self.now_ms);
        self.work.stale.resource_changes(&name, old, resource.as_ref(), self.now_ms);
        if let Some(new) = &resource {
            self.prompt_kernel(old, new);
            self.note_resyncs(old, new);
            self.keep_missed_writes(self.records().on_change(old, new));
            self.with_votes(|votes, cx| votes.note_met(cx, new));
        }
        self.tell_alone();
        if let Some(device_nr) = self.work.errors.device_with_errors(&name)
            && let Some(disk) = self.disk_below(&name, device_nr)
        {
            self.work.errors.blame(&name, disk);
            let disks = self.mine().disks.clone();
            self.disks(disks);
        }
        if let Some((old, new)) = old.zip(resource.as_ref()) {
            self.check_check(&name, old, new);
            // DRBD's handler may have taken a fallback snapshot.
            let pool = || self.intent.assignment_of(&name)?.legs.get(&self.me)?.pool.as_ref();
            let begins = old.disk() != new.disk() && new.disk() == Some(DiskState::Inconsistent);
            let has_failed = is_cut_off(Some(old), Some(new));
            if (begins || has_failed) && pool().is_some_and(|pool| self.intent.is_thin(pool)) {
                self.work.errors.unexplained.extend(has_failed.then(|| name.clone()));
                self.out.push(Output::Observe(Source::Vgs, 0));
            }
        }
        drop(all); // or the change would copy it
        self.put_resource(name, resource);
        true
    }

    /// Notes with which peers this box has compared its copy, and whether that was the last one. A link that
    /// went meanwhile, or a sync, begins it anew, and so does a volume's next device. Where the others are to
    /// get what is here, it ends when nothing differs.
    pub(super) fn check_check(&mut self, name: &str, old: &Resource, new: &Resource) {
        let Some(a) = self.intent.assignment_of(name) else { return };
        let Some((wanted, range, _)) = a.to_verify().filter(|(.., by)| *by == &self.me) else { return };
        // DRBD's events do not tell a stopped run from a complete one. Only slices are ever stopped.
        if self.looks.verifying.get(name).map_or(a.pass.is_some(), |begun| *begun != Some(range)) {
            self.looks.compared.remove(&a.id);
            return;
        }
        let device = |resource: &Resource, id: &u8| resource.peers.get(id)?.device().cloned();
        let mut compared =
            self.looks.compared.remove(&a.id).filter(|(number, _)| *number == wanted).unwrap_or_default();
        compared.0 = wanted;
        for id in new.peers.keys() {
            let (was, is) = (device(old, id).map(|d| d.replication), device(new, id).map(|d| d.replication));
            match (was, is) {
                (Some(ReplicationState::VerifyS), Some(ReplicationState::Established)) => {
                    compared.1.insert(*id);
                }
                (_, Some(ReplicationState::Established)) => {}
                (_, _) => drop(compared.1.remove(id)),
            }
        }
        let replicas = a.legs.iter().filter(|(other, leg)| *other != &self.me && leg.pool.is_some());
        let ids: Vec<u8> = match self.mine().drbd_version.is_some_and(DrbdVersion::is_9) {
            true => replicas.map(|(_, leg)| leg.node_id).collect(),
            false => new.peers.keys().copied().collect(),
        };
        let good = |device: &PeerDevice| device.disk == DiskState::UpToDate;
        let differ: Option<Vec<u64>> = ids
            .iter()
            .filter(|id| compared.1.contains(*id))
            .map(|id| device(new, id).filter(good).map(|device| device.out_of_sync_kib))
            .collect();
        let differ = differ.filter(|differ| !ids.is_empty() && differ.len() == ids.len());
        // Until the command is through, the next device may still begin.
        let begins = self.work.lanes.takes(&lane(name), |step| matches!(step, Step::Verify { .. }));
        let most_kib = differ.filter(|_| !begins).and_then(|differ| differ.into_iter().max());
        let id = a.id.clone();
        // A running guest can cause new differences for ever.
        let is_automatic = a.check.as_ref().is_some_and(|check| check.automatic);
        let repairs_once = is_automatic && self.intent.volume_of(a).is_some_and(Volume::is_guest_disk);
        match most_kib.filter(|kib| *kib == 0 || !a.is_repairing() || repairs_once) {
            Some(kib) => {
                self.looks.verifying.remove(name);
                self.change_mine().checked.insert(id, (wanted, kib));
            }
            None => drop(self.looks.compared.insert(id, compared)),
        }
    }

    /// What is Primary still, though this daemon is through with it, is used.
    pub(super) fn check_temporary_primaries(&mut self) {
        for name in self.work.temporary.take_over(self.now_ms) {
            let found = self.mine().resource(&name).filter(|resource| resource.only_by_daemon).cloned();
            if let Some(found) = found {
                self.put_resource(name, Some(Resource { only_by_daemon: false, ..found }));
            }
            self.facts_changed = true;
        }
    }

    /// All requests to count up to this one are answered.
    pub(super) fn counters_looked(&mut self, upto: u64) {
        let counters = std::mem::take(&mut self.looks.counted);
        let mine = &self.reports[&self.me];
        for resource in self.work.stale.dual.counted(|name| mine.resource(name), &counters) {
            self.work.planned.resource_changed(&resource);
        }
        if upto > self.looks.count_after {
            self.facts_changed |= self.count(counters);
        }
    }

    fn count(&mut self, counters: BTreeMap<u32, Counters>) -> bool {
        self.looks.counters = counters;
        let Known::Known(all) = &self.reports[&self.me].drbd else { return false };
        let counted = all.iter().filter_map(|(name, resource)| {
            let mut resource = resource.clone();
            put_counters(&mut resource, &self.looks.counters).then(|| (name.clone(), resource))
        });
        let counted: Vec<_> = counted.collect();
        let changed = !counted.is_empty();
        counted.into_iter().for_each(|(name, resource)| self.put_resource(name, Some(resource)));
        changed
    }

    fn put_resource(&mut self, name: String, resource: Option<Resource>) {
        self.work.planned.resource_changed(&name);
        let Known::Known(all) = &mut self.change_mine().drbd else { return };
        all.set(name, resource);
    }
}

/// Puts the counters into the facts that DRBD's events gave; whether they say anything new.
fn put_counters(resource: &mut Resource, counters: &BTreeMap<u32, Counters>) -> bool {
    let mut new = false;
    for (number, device) in &mut resource.devices {
        let mut out_of_sync_kib = None;
        for (minor, size_kib) in device.sizes_mut() {
            let Some(counters) = counters.get(&minor) else { continue };
            new |= counters.size_kib > *size_kib;
            *size_kib = counters.size_kib.max(*size_kib);
            if let Some(kib) = counters.out_of_sync_kib {
                let sum = out_of_sync_kib.get_or_insert(0_u64);
                *sum = sum.saturating_add(kib);
            }
        }
        let Some(out_of_sync_kib) = out_of_sync_kib else { continue };
        let peers = resource.peers.values_mut().filter_map(|p| p.devices.get_mut(number));
        for peer in peers.filter(|p| p.replication.has_progress()) {
            new |= std::mem::replace(&mut peer.out_of_sync_kib, out_of_sync_kib) != out_of_sync_kib;
        }
    }
    new
}

#[cfg(test)]
mod tests {
    use holdfast_model::{
        drbd::Device,
        intent::{Change, Intent, Member, Pool, Record},
        report::{Report, Source},
        storage::{claim_policy::Policy, disk::NvmeIdents},
        values::names::BoxName,
    };

    use super::*;
    use crate::{leader::disks::pool_for, node::Input};

    /// Found in boxes: a volume that came after a larger one was taken for as large, and never grew.
    #[test]
    fn what_was_counted_of_a_device_that_is_gone_says_nothing_of_the_next_one_with_its_minor() {
        let me = BoxName::new("box1").unwrap();
        let mut node = Node::new(me.clone(), Intent::default(), false, Report::default(), 0);
        let mut take = |input| {
            node.take(1, 1, input);
            let report = &node.view().reports[&me];
            report.resource("db").and_then(|r| Some(r.device()?.size_kib))
        };
        let with = |size_kib: Option<u64>| {
            let device = size_kib.map(|size_kib| (0, Device { minor: 1000, size_kib, ..Device::default() }));
            let resource = Resource { devices: device.into_iter().collect(), ..Resource::default() };
            Input::Facts(Facts::Resource("db".to_owned(), Some(resource)))
        };
        let counters = Counters { size_kib: 96, ..Counters::default() };
        let counted = || Input::Facts(Facts::Counters([(1000, counters)].into()));
        take(Input::Facts(Facts::Drbd(Known::Known(BTreeMap::new()))));
        take(with(Some(64)));
        take(counted());
        assert_eq!(take(Input::Looked(Source::Counters, 1)), Some(96), "it grew, which makes no event");
        // As DRBD tells it: first the device goes, then the resource.
        take(with(None));
        take(Input::Facts(Facts::Resource("db".to_owned(), None)));
        assert_eq!(take(with(Some(64))), Some(64));
        take(counted());
        assert_eq!(take(Input::Looked(Source::Counters, 0)), Some(64), "that look began before");
    }

    fn node(intent: Intent) -> (BoxName, Node) {
        let me = BoxName::new("box1").unwrap();
        (me.clone(), Node::new(me, intent, false, Report::default(), 0))
    }

    fn seen(disks: &[(&str, &Disk)]) -> Input {
        let named = disks.iter().map(|(name, disk)| (DiskName::new(*name).unwrap(), (*disk).clone()));
        Input::Facts(Facts::Disks(Known::Known(named.collect())))
    }

    #[test]
    fn a_disk_is_free_to_be_taken_only_once_udev_is_done_with_all_its_events() {
        let (me, mut node) = node(Intent::default());
        let mut take = |now_ms, input| {
            let asked = node.take(now_ms, 1, input).contains(&Output::Observe(Source::Disks, 0));
            let settled =
                node.view().reports[&me].disks.known().is_some_and(|disks| disks.values().all(|d| d.settled));
            (asked, settled)
        };
        let with = |udev_is_done| Disk { settled: udev_is_done, ..Disk::blank(DiskIdent::new("a")) };
        let (busy, done) = (seen(&[("sdb", &with(false))]), seen(&[("sdb", &with(true))]));
        assert_eq!(take(0, busy.clone()), (false, false));
        assert_eq!(take(SETTLE_MS - 1, Input::Tick), (false, false));
        assert_eq!(take(SETTLE_MS, Input::Tick), (true, false), "it is looked at once more");
        assert_eq!(take(SETTLE_MS + 9, Input::Tick), (false, false), "once");
        assert_eq!(take(SETTLE_MS + 10, busy.clone()), (false, false), "udev is at it still");
        assert_eq!(take(SETTLE_MS + UDEV_AGAIN_MS, Input::Tick), (true, false));
        assert_eq!(take(SETTLE_MS + UDEV_AGAIN_MS + 9, done), (false, false));
        assert_eq!(take(9_000, Input::Tick), (false, true));
        assert_eq!(take(9_001, busy), (false, true), "what comes later is not of this boot's beginning");
        let pool = PoolName::new("main").unwrap();
        let claimed = Disk { standing: Standing::Claimed(pool), ..with(true) };
        assert_eq!(
            take(9_002, seen(&[("sdb", &claimed)])),
            (false, false),
            "it is no news that udev is done"
        );
    }

    /// A record as the first release stored it.
    fn said(ident: &str, name: &str, serial: &str, slot: &str, pool: &str) -> Record {
        let text = format!(
            r#"{{"on":"box1","ident":"{ident}","name":"{name}","serial":"{serial}","path":"{slot}","pool":{pool}}}"#
        );
        Record::Disk(serde_json::from_str(&text).unwrap())
    }

    fn nvme(serial: &str, slot: &str, wwn: &str) -> Disk {
        let ident = DiskIdent::new(&format!("Cheap_SSD_{serial}_1"));
        Disk {
            serial: serial.to_owned(),
            path: slot.to_owned(),
            nvme: Some(NvmeIdents { serial: ident.clone(), wwn: Some(DiskIdent::new(wwn)) }),
            ..Disk::blank(ident)
        }
    }

    #[test]
    fn nvme_disks_of_which_something_was_said_under_their_wwns_are_known_by_them() {
        let intent = Intent::from_records([
            said("eui.1", "nvme0n1", "A", "pci-1-nvme-1", "\"main\""),
            said("Cheap_SSD_B_1", "nvme1n1", "B", "pci-2-nvme-1", "null"),
            said("eui.3", "nvme2n1", "C", "pci-3-nvme-1", "null"),
        ]);
        let called = |disks: &[(&str, &Disk)]| {
            let (me, mut node) = node(intent.clone());
            node.take(0, 1, seen(disks));
            let report = &node.view().reports[&me];
            let disks = report.disks.known().unwrap().values();
            disks.map(|disk| (disk.ident.to_string(), disk.own_ident().to_string())).collect::<Vec<_>>()
        };
        let is = |ident: &str, own: &str| (ident.to_owned(), format!("Cheap_SSD_{own}_1"));
        let all = [is("eui.1", "A"), is("Cheap_SSD_B_1", "B"), is("eui.3", "C")];
        let as_before = [
            nvme("A", "pci-1-nvme-1", "eui.1"),
            nvme("B", "pci-2-nvme-1", "nvme.b"),
            nvme("C", "pci-3-nvme-1", "eui.3"),
        ];
        let [a, b, c] = &as_before;
        assert_eq!(called(&[("nvme0n1", a), ("nvme1n1", b), ("nvme2n1", c)]), all);
        // The first two have the same WWN, and now the kernel shows it for the other one. It no longer shows
        // the third's.
        let (a, b, c) = (
            nvme("A", "pci-1-nvme-1", "nvme.a"),
            nvme("B", "pci-2-nvme-1", "eui.1"),
            nvme("C", "pci-3-nvme-1", "nvme.c"),
        );
        assert_eq!(called(&[("nvme0n1", &a), ("nvme1n1", &b), ("nvme2n1", &c)]), all);
        // The first was moved to another slot, and a new disk with the same WWN is in its old one.
        let (a, new) = (nvme("A", "pci-9-nvme-1", "eui.1"), nvme("D", "pci-1-nvme-1", "eui.1"));
        assert_eq!(
            called(&[("nvme0n1", &a), ("nvme1n1", &new)]),
            [is("eui.1", "A"), is("Cheap_SSD_D_1", "D")]
        );
    }

    #[test]
    fn after_the_upgrade_a_pool_misses_no_nvme_disk_and_takes_none_that_was_kept_out() {
        let pool = PoolName::new("main").unwrap();
        let me = BoxName::new("box1").unwrap();
        let (me, mut node) = node(Intent::from_records([
            Record::Member(Member::new(me, String::new(), [192, 0, 2, 1].into())),
            Record::Pool(Pool { claim: Policy::BLANK, ..Pool::new(pool.clone()) }),
            said("eui.1", "nvme0n1", "A", "pci-1-nvme-1", "\"main\""),
            said("eui.2", "nvme1n1", "B", "pci-2-nvme-1", "null"),
        ]));
        // The new kernel shows other WWNs.
        let (a, b) = (nvme("A", "pci-1-nvme-1", "nvme.a"), nvme("B", "pci-2-nvme-1", "nvme.b"));
        let a = Disk { standing: Standing::Claimed(pool.clone()), ..a };
        node.take(0, 1, seen(&[("nvme0n1", &a), ("nvme1n1", &b)]));
        let world = node.world();
        assert!(world.awaited_disk(&me, node.mine(), &pool).is_none(), "it is missing");
        let (name, disk) = node.mine().disks.known().unwrap().iter().last().unwrap();
        assert!(pool_for(&world, &me, name, disk).unwrap_err().contains("released from its pool;"));
    }

    #[test]
    fn a_disk_is_called_anew_when_something_is_said_of_it() {
        let (me, mut node) = node(Intent::default());
        node.take(0, 1, seen(&[("nvme0n1", &nvme("A", "pci-1-nvme-1", "eui.1"))]));
        let ident = |node: &Node| {
            node.view().reports[&me].disks.known().unwrap().values().next().unwrap().ident.to_string()
        };
        assert_eq!(ident(&node), "Cheap_SSD_A_1");
        node.apply(&vec![Change::Put(said("eui.1", "nvme0n1", "A", "pci-1-nvme-1", "null"))]);
        assert_eq!(ident(&node), "eui.1");
        node.replace_intent(Intent::default());
        assert_eq!(ident(&node), "Cheap_SSD_A_1");
    }
}
