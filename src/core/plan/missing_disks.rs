//! PURE: what a box does about disks that are gone: which of its copies can be given up, and when.
//!
//! A volume group that misses a disk takes no change, so nothing can be made or grown in it. What lay on the
//! disk is removed from it as soon as that is nobody's last copy, the group goes on without the disk, and the
//! copies are made anew where there is room. A disk that was pulled out by mistake has a while to come back.
//! What must not go in: how a copy is made (`plan`), and what LVM and DRBD are told (edge).

use std::collections::{BTreeMap, BTreeSet};

use super::{doubts::Doubts, short_cut::LastLinks};
use crate::core::model::{
    disk::Disk,
    drbd::{ConnectionState, Device, DiskState, Peer, PeerDevice, Resource, Role},
    names::{DiskIdent, DiskName, PoolName},
    numbers::META_NAME,
    report::{Known, Vg},
    shared::Shared,
};

/// How long a disk that is gone is waited for.
pub const WAIT_MS: u64 = 30_000;
/// DRBD has noticed a dead peer by then: in holdfast's files `ping-int` and `ping-timeout` add up to 12 s at most.
const NOTICED_MS: u64 = 30_000;
/// A disk fails when errors cut off a copy on it so many times within [`ERRORS_MS`]. The next time it is made
/// anew elsewhere.
const ERRORS: usize = 3;
/// A day.
const ERRORS_MS: u64 = 24 * 3_600_000;

/// What a box remembers of disks that went away while its daemon runs.
#[derive(Clone, Debug, Default)]
pub struct Lost {
    /// The pools whose volume groups were there, or should be.
    seen: BTreeSet<PoolName>,
    /// Since when pools miss disks.
    since_ms: BTreeMap<PoolName, u64>,
    /// Those that have for so long that the disks are given up.
    given_up: BTreeSet<PoolName>,
    /// Those that have for as long as a box that is away is waited for.
    overdue: BTreeSet<PoolName>,
    /// Resources whose copy here was lost while another had all that was in it.
    covered: BTreeSet<String>,
    /// When that was, as long as a good copy has been linked ever since.
    covered_ms: BTreeMap<String, u64>,
    /// Those of these whose copy is there again, and those that were Primary here on another box's copy, until
    /// the copies have met: what was written meanwhile may be missing in this one.
    behind: BTreeSet<String>,
    /// Those whose copy here may have been written while no other was in step, or was before this daemon saw
    /// it.
    ahead: BTreeSet<String>,
    /// Those of these whose copy was lost then.
    alone: BTreeSet<String>,
    /// Those whose copy here leaves, and was taken down once another had all of it.
    spared: BTreeSet<String>,
    /// Resources whose copy here was cut off, and the disk may be there; with the number of the device that
    /// was worst then.
    cut_off: BTreeMap<String, u16>,
    /// When copies were attached again after that, by resource: their disk was there all the time, so it was
    /// an error; with the same number.
    errors: BTreeMap<String, Vec<(u64, u16)>>,
    /// Disks that are there, and below copies with errors again and again; with the resources of those.
    failing: BTreeMap<DiskIdent, BTreeSet<String>>,
    /// Peers that vote without their disks, and whose votes the copies here do not take.
    pub doubts: Doubts,
    /// Boxes that may have gone on without the copies here, unnoticed.
    pub last_links: LastLinks,
}

impl Lost {
    /// Time went on, or groups were looked at. Whether more or fewer disks are given up now. `expected`: the
    /// pools that this box has disks for; a disk may have gone while it was off. `hidden`: those of which LVM
    /// is kept from a disk that is there, which is not gone. `heal_after_ms`: how long a box that is away is
    /// waited for.
    pub fn look<'a>(
        &mut self,
        vgs: &'a Known<Shared<PoolName, Vg>>,
        expected: impl Iterator<Item = &'a PoolName>,
        hidden: &BTreeSet<&PoolName>,
        heal_after_ms: Option<u64>,
        now_ms: u64,
    ) -> bool {
        let Some(vgs) = vgs.known() else { return false };
        // One that has lost all its disks is not there any more.
        let misses =
            |pool: &PoolName| !hidden.contains(pool) && vgs.get(pool).is_none_or(|vg| vg.missing_pvs > 0);
        let all = vgs.keys().chain(expected);
        self.seen.extend(all.filter(|pool| !self.seen.contains(*pool)).cloned().collect::<Vec<_>>());
        self.since_ms.retain(|pool, _| misses(pool));
        for pool in self.seen.iter().filter(|pool| misses(pool)) {
            self.since_ms.entry(pool.clone()).or_insert(now_ms);
        }
        let missed_for = |ms: u64| -> BTreeSet<PoolName> {
            let for_long = self.since_ms.iter().filter(|(_, since_ms)| now_ms >= since_ms.saturating_add(ms));
            for_long.map(|(pool, _)| pool.clone()).collect()
        };
        let now =
            (missed_for(WAIT_MS), heal_after_ms.map(|ms| missed_for(ms.max(WAIT_MS))).unwrap_or_default());
        let changed = (&now.0, &now.1) != (&self.given_up, &self.overdue);
        (self.given_up, self.overdue) = now;
        changed
    }

    /// The kernel has this resource, and how it came to that is not known. `unaccounted`: if its copy here is
    /// lost, nothing tells who has what was in it.
    pub fn resource_found(&mut self, found: &Resource, unaccounted: bool) {
        let name = &found.name;
        self.doubts.resource_found(found);
        self.note_written_elsewhere(found, Peer::has_good_copy);
        // The other copy may have gone after the one here. Had it gone first, 8.4 would have frozen.
        if name != META_NAME && !found.is_frozen_by("fencing") {
            self.note_written_elsewhere(found, |peer| {
                peer.disk().is_none_or(|disk| disk == DiskState::DUnknown)
            });
        }
        if is_attached(found) {
            self.alone.remove(name);
        }
        if is_attached(found) && !is_covered(found) && (is_whole(found) || found.has_primary()) {
            self.ahead.insert(name.clone());
        }
        let is_lost = found.device().is_some_and(|device| device.disk == DiskState::Diskless);
        if is_lost && unaccounted && !found.peers.values().any(Peer::has_good_copy) {
            self.alone.insert(name.clone());
        }
    }

    /// It is Primary without its disk, and writes may have gone to a peer that `served`.
    fn note_written_elsewhere(&mut self, resource: &Resource, served: fn(&Peer) -> bool) {
        let is_lost = resource.device().is_some_and(|device| device.is_diskless() && !device.client);
        if is_lost && resource.role == Role::Primary && resource.peers.values().any(served) {
            self.behind.insert(resource.name.clone());
        }
    }

    /// The kernel tells of a resource.
    pub fn resource_changes(
        &mut self,
        name: &str,
        old: Option<&Resource>,
        new: Option<&Resource>,
        now_ms: u64,
    ) {
        self.doubts.resource_changes(name, old, new);
        self.last_links.resource_changes(name, old, new);
        new.into_iter().for_each(|new| self.note_written_elsewhere(new, Peer::has_good_copy));
        if !new.is_some_and(|new| new.peers.values().any(Peer::has_good_copy)) {
            self.covered_ms.remove(name);
        }
        if old.is_none() {
            self.spared.remove(name);
        }
        if is_cut_off(old, new) {
            let worst = new.and_then(|new| new.devices.get(&0)).map_or(0, |device| device.worst);
            self.cut_off.insert(name.to_owned(), worst);
        } else if new.is_some_and(is_attached)
            && let Some(worst) = self.cut_off.remove(name)
        {
            let errors = self.errors.entry(name.to_owned()).or_default();
            errors.retain(|(at_ms, _)| now_ms < at_ms + ERRORS_MS);
            errors.push((now_ms, worst));
        } else if new.is_none() {
            self.cut_off.remove(name);
            self.errors.remove(name);
        }
        if let Some(new) = new.filter(|new| is_attached(new)) {
            if is_covered(new) {
                self.ahead.remove(name);
                self.behind.remove(name);
            } else if old.is_none() && is_whole(new) || new.has_primary() {
                self.ahead.insert(name.to_owned());
            }
        }
        match new.and_then(|new| Some((new, new.devices.get(&0)?.disk))) {
            Some((new, DiskState::Failed | DiskState::Detaching | DiskState::Diskless)) => {
                let good = |device: &PeerDevice| device.disk == DiskState::UpToDate;
                let torn = new.devices.get(&0).is_some_and(|device| device.torn);
                if torn && new.role == Role::Primary && !linked(new, good) {
                    // What is left of it is written without the others.
                    self.covered.remove(name);
                }
                if old.is_some_and(|old| is_attached(old) && is_covered(old)) && linked(new, good) {
                    self.covered.insert(name.to_owned());
                    self.covered_ms.insert(name.to_owned(), now_ms);
                } else if old.is_some_and(is_attached) && (self.ahead.contains(name) || name == META_NAME) {
                    self.alone.insert(name.to_owned());
                }
            }
            // It may be detached again before it is compared.
            Some((_, DiskState::Attaching | DiskState::Negotiating)) => {}
            Some((new, _)) => {
                if self.covered.remove(name) && !is_covered(new) {
                    self.behind.insert(name.to_owned());
                }
                self.alone.remove(name);
            }
            // Taken down: what became of the copy stays so.
            None => {}
        }
    }

    /// Whether others have what was in lost copies is not known any more.
    pub fn forget(&mut self) {
        self.covered.clear();
        self.spared.clear();
    }

    /// The copy that leaves was compared with another, and taken down.
    pub fn spare(&mut self, resource: &str) {
        self.spared.insert(resource.to_owned());
    }

    /// Its LV is removed.
    pub fn forget_spared(&mut self, resource: &str) {
        self.spared.remove(resource);
    }

    /// It was taken down so, and has not been up since.
    pub fn was_spared(&self, resource: &str) -> bool {
        self.spared.contains(resource)
    }

    /// Errors cut this box's copy of the resource off again and again.
    pub fn has_errors(&self, resource: &str) -> bool {
        self.device_with_errors(resource).is_some()
    }

    /// The number of the device that had the last of them.
    pub fn device_with_errors(&self, resource: &str) -> Option<u16> {
        let errors = self.errors.get(resource).filter(|errors| errors.len() >= ERRORS)?;
        errors.last().map(|(_, nr)| *nr)
    }

    /// That is because of this disk.
    pub fn blame(&mut self, resource: &str, disk: DiskIdent) {
        self.failing.entry(disk).or_default().insert(resource.to_owned());
    }

    /// Says of each disk whether it gives errors. One that was pulled out has another chance when it is back,
    /// and copies that were cut off before that may have been on it.
    pub fn mark(&mut self, old: &Shared<DiskName, Disk>, disks: &mut Shared<DiskName, Disk>) {
        let is_gone =
            |(name, old): (&DiskName, &Disk)| disks.get(name).is_none_or(|disk| disk.ident != old.ident);
        if old.iter().any(is_gone) || disks.len() > old.len() {
            self.cut_off.clear();
        }
        let (there, gone): (BTreeMap<_, _>, _) = std::mem::take(&mut self.failing)
            .into_iter()
            .partition(|(ident, _)| disks.values().any(|disk| &disk.ident == ident));
        self.failing = there;
        gone.values().flatten().for_each(|resource| self.forget_errors(resource));
        for disk in disks.values_mut().filter(|disk| self.failing.contains_key(&disk.ident)) {
            disk.ails = Some("it gave errors again and again".to_owned());
        }
    }

    /// The copy is another now: the one before was removed, or somebody wiped the disk.
    pub fn forget_errors(&mut self, resource: &str) {
        self.cut_off.remove(resource);
        self.errors.remove(resource);
    }

    /// The LV of a new volume was made or removed: what was written here under that name before is not in it.
    pub fn copy_is_new(&mut self, resource: &str) {
        self.ahead.remove(resource);
    }

    /// Some pool misses a disk.
    pub fn misses_any(&self) -> bool {
        !self.since_ms.is_empty()
    }

    /// The pool's missing disks are not waited for any more.
    pub fn is_given_up(&self, pool: &PoolName) -> bool {
        self.given_up.contains(pool)
    }

    /// They have been missing for as long as a box that is away is waited for.
    pub fn is_overdue(&self, pool: &PoolName) -> bool {
        self.overdue.contains(pool)
    }

    /// The lost copy here may be the newest; whether that is news.
    pub fn note_alone(&mut self, resource: &str) -> bool {
        self.covered.remove(resource);
        self.alone.insert(resource.to_owned())
    }

    /// That is forgotten but of these.
    pub fn keep_alone(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.alone.retain(|resource| is_kept(resource));
    }

    /// The resources whose lost copy here may be the newest.
    pub fn alone(&self) -> &BTreeSet<String> {
        &self.alone
    }

    /// The resources in which others may have gone on without the copy here.
    pub fn passed(&self) -> impl Iterator<Item = &String> {
        self.covered.union(&self.behind)
    }

    /// Others were written while the copy here was lost, or may have been, and it has not met them since.
    pub fn is_behind(&self, resource: &str) -> bool {
        self.behind.contains(resource)
    }

    /// What the lost copy of this resource had, another has.
    pub fn was_covered(&self, resource: &str) -> bool {
        self.covered.contains(resource)
    }

    /// The link to that other copy has stood for so long since that it was not dead at the loss.
    pub fn is_surely_covered(&self, resource: &str, now_ms: u64) -> bool {
        self.was_covered(resource)
            && self.covered_ms.get(resource).is_some_and(|ms| now_ms >= ms + NOTICED_MS)
    }
}

/// The copy was there and is not any more, and nobody let go of it by force: that is done to one whose I/O is
/// frozen.
fn is_cut_off(old: Option<&Resource>, new: Option<&Resource>) -> bool {
    let had = |old: &Resource| is_attached(old) && !old.is_frozen_by("fencing");
    let gone = |new: &Resource| {
        let disk = new.devices.get(&0).map(|device| device.disk);
        matches!(disk, Some(DiskState::Failed | DiskState::Diskless))
    };
    old.is_some_and(had) && new.is_some_and(gone)
}

fn is_attached(resource: &Resource) -> bool {
    let attached = [DiskState::UpToDate, DiskState::Inconsistent, DiskState::Outdated, DiskState::Consistent];
    resource.devices.get(&0).is_some_and(|device| attached.contains(&device.disk))
}

/// An Inconsistent copy is not whole, and so cannot be the newest.
fn is_whole(resource: &Resource) -> bool {
    resource.disk().is_some_and(DiskState::has_data)
}

fn linked(resource: &Resource, is: impl Fn(&PeerDevice) -> bool) -> bool {
    let linked = resource.peers.values().filter(|peer| peer.connection == ConnectionState::Connected);
    linked.filter_map(|peer| peer.devices.get(&0)).any(is)
}

/// Another copy is linked, and has all that this box's has.
pub fn is_covered(resource: &Resource) -> bool {
    let good = |device: &PeerDevice| device.disk == DiskState::UpToDate;
    match resource.devices.get(&0).map(|device| device.disk) {
        _ if resource.devices.get(&0).is_some_and(|device| device.torn) => linked(resource, good),
        Some(DiskState::UpToDate) => {
            linked(resource, |device| good(device) && device.replication.is_in_step())
        }
        Some(DiskState::Inconsistent) => linked(resource, good),
        Some(DiskState::Diskless | DiskState::Attaching | DiskState::Detaching | DiskState::Failed) => false,
        Some(DiskState::Negotiating | DiskState::Outdated | DiskState::Consistent) => false,
        Some(DiskState::DUnknown | DiskState::Other) | None => false,
    }
}

/// Whether a copy on a disk that is gone is to be let go of; false: it was. The error says why it stays.
pub fn is_to_be_detached(resource: &Resource) -> Result<bool, String> {
    if resource.devices.values().all(Device::is_diskless) {
        return Ok(false);
    }
    if is_covered(resource) {
        return Ok(true);
    }
    Err(format!("no other copy of {} is known to have all that is in this one: it stays", resource.name))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::core::model::drbd::{Device, ReplicationState};

    fn resource(mine: DiskState, connection: ConnectionState, theirs: DiskState) -> Resource {
        let device = Device { disk: mine, ..Device::default() };
        let replication = ReplicationState::Established;
        let theirs = PeerDevice { disk: theirs, replication, ..PeerDevice::default() };
        let peer = Peer { connection, devices: [(0, theirs)].into(), ..Peer::default() };
        Resource {
            name: "db".to_owned(),
            devices: [(0, device)].into(),
            peers: [(1, peer)].into(),
            ..Resource::default()
        }
    }

    #[test]
    fn a_copy_is_given_up_only_if_another_had_all_of_it_when_it_was_lost() {
        use ConnectionState::{Connected, Connecting};
        use DiskState::{Diskless, Failed, Inconsistent, Outdated, UpToDate};
        let cases = [
            (UpToDate, Connected, UpToDate, Connected, true),
            (Inconsistent, Connected, UpToDate, Connected, true),
            (UpToDate, Connecting, UpToDate, Connected, false),
            (UpToDate, Connected, UpToDate, Connecting, false),
            (UpToDate, Connected, Inconsistent, Connected, false),
            (Outdated, Connected, UpToDate, Connected, false),
        ];
        for (mine, then, theirs, now, covered) in cases {
            let (old, new) = (resource(mine, then, theirs), resource(Failed, now, theirs));
            let mut lost = Lost::default();
            lost.resource_changes("db", Some(&old), Some(&new), 0);
            assert_eq!(lost.was_covered("db"), covered, "{old:?}");
            let gone = resource(Diskless, Connecting, theirs);
            lost.resource_changes("db", Some(&new), Some(&gone), 0);
            assert_eq!(lost.was_covered("db"), covered, "it stays so, whatever becomes of the link");
            lost.resource_changes("db", Some(&gone), Some(&old), 0);
            assert!(!lost.was_covered("db"), "it has a copy again");
        }
        let (good, gone) = (resource(UpToDate, Connected, UpToDate), resource(Diskless, Connected, UpToDate));
        let back = resource(UpToDate, Connecting, UpToDate);
        let mut lost = Lost::default();
        lost.resource_changes("db", Some(&good), Some(&gone), 0);
        lost.resource_changes("db", Some(&gone), Some(&back), 0);
        assert!(lost.is_behind("db"), "it has not met the one that went on");
        lost.resource_changes("db", Some(&back), Some(&good), 0);
        assert!(!lost.is_behind("db"));
    }

    #[test]
    fn a_copy_that_lost_one_of_its_disks_while_it_was_alone_may_be_the_newest() {
        let whole = Resource {
            role: Role::Primary,
            ..resource(DiskState::UpToDate, ConnectionState::Connecting, DiskState::DUnknown)
        };
        let mut torn = whole.clone();
        let device = torn.devices.get_mut(&0).unwrap();
        (device.disk, device.torn) = (DiskState::Diskless, true);
        let mut lost = Lost::default();
        lost.resource_changes("db", None, Some(&whole), 0);
        lost.resource_changes("db", Some(&whole), Some(&torn), 1);
        assert!(lost.alone().contains("db") && !lost.was_covered("db"));
    }

    #[test]
    fn a_copy_that_is_attached_again_the_third_time_within_a_day_had_errors() {
        use ConnectionState::Connected;
        use DiskState::{Detaching, Diskless, Failed, UpToDate};
        let with = |mine| resource(mine, Connected, UpToDate);
        let mut lost = Lost::default();
        let mut fails = |between: &[Option<Resource>], at_ms| {
            let good = Some(with(UpToDate));
            let all: Vec<_> = [&good].into_iter().chain(between).chain([&good]).collect();
            for two in all.windows(2) {
                lost.resource_changes("db", two[0].as_ref(), two[1].as_ref(), at_ms);
            }
            lost.has_errors("db")
        };
        let error = [Some(with(Failed)), Some(with(Diskless))];
        assert!(!fails(&error, 0) && !fails(&error, 1));
        assert!(!fails(&[Some(with(Detaching)), Some(with(Diskless))], 2), "somebody detached it");
        assert!(!fails(&error, ERRORS_MS), "the first was a day ago");
        assert!(fails(&error, ERRORS_MS));
        assert!(
            !fails(&[Some(with(Diskless)), None], ERRORS_MS),
            "it was taken down: another may have the name"
        );
    }

    #[test]
    fn a_copy_that_may_be_the_newest_stays_so_when_its_attach_is_given_up() {
        use DiskState::{Attaching, DUnknown, Detaching, Diskless, Negotiating, UpToDate};
        let all = [UpToDate, Diskless, Attaching, Negotiating, Detaching, Diskless, UpToDate]
            .map(|mine| resource(mine, ConnectionState::Connecting, DUnknown));
        let mut lost = Lost::default();
        let alone = all.windows(2).map(|two| {
            lost.resource_changes(META_NAME, Some(&two[0]), Some(&two[1]), 0);
            lost.alone().contains(META_NAME)
        });
        assert_eq!(alone.collect::<Vec<_>>(), [true, true, true, true, true, false]);
    }

    #[test]
    fn a_disk_that_was_pulled_out_gave_no_error() {
        use ConnectionState::Connected;
        use DiskState::{Diskless, UpToDate};
        let (good, gone) = (resource(UpToDate, Connected, UpToDate), resource(Diskless, Connected, UpToDate));
        let disk = Disk::blank(DiskIdent::new("a"));
        let there = Shared::from([(DiskName::new("sdb").unwrap(), disk)]);
        let mut lost = Lost::default();
        for at_ms in 0..5 {
            lost.resource_changes("db", Some(&good), Some(&gone), at_ms);
            lost.mark(&there, &mut Shared::new());
            lost.resource_changes("db", Some(&gone), Some(&good), at_ms);
            assert!(!lost.has_errors("db"));
        }
        for at_ms in 5..10 {
            lost.mark(&there, &mut Shared::new());
            lost.resource_changes("db", Some(&good), Some(&gone), at_ms);
            lost.mark(&Shared::new(), &mut there.clone());
            lost.resource_changes("db", Some(&gone), Some(&good), at_ms);
            assert!(!lost.has_errors("db"), "DRBD noticed it after udev");
        }
        lost.blame("db", DiskIdent::new("a"));
        let mut now = there.clone();
        lost.mark(&there, &mut now);
        assert!(now.values().all(|disk| disk.ails.is_some()));
        lost.mark(&there, &mut Shared::new());
        let mut back = there.clone();
        lost.mark(&Shared::new(), &mut back);
        assert_eq!(back, there, "it has another chance");
    }

    #[test]
    fn a_missing_disk_is_waited_for_and_one_that_is_back_is_not_given_up() {
        let pool = PoolName::new("main").unwrap();
        let vgs =
            |missing_pvs| Known::Known(Shared::from([(pool.clone(), Vg { missing_pvs, ..Vg::default() })]));
        let mut lost = Lost::default();
        let look = |lost: &mut Lost, vgs, now_ms| {
            let changed = lost.look(&vgs, [&pool].into_iter(), &BTreeSet::new(), Some(2 * WAIT_MS), now_ms);
            (changed, lost.is_given_up(&pool), lost.is_overdue(&pool))
        };
        assert_eq!(look(&mut lost, vgs(1), 5), (false, false, false));
        assert_eq!(look(&mut lost, vgs(1), WAIT_MS + 4), (false, false, false));
        assert!(!look(&mut lost, Known::default(), WAIT_MS + 5).0, "what cannot be seen says nothing");
        assert_eq!(look(&mut lost, vgs(1), WAIT_MS + 5), (true, true, false));
        assert_eq!(look(&mut lost, vgs(1), 2 * WAIT_MS + 5), (true, true, true));
        assert_eq!(look(&mut lost, vgs(0), 2 * WAIT_MS + 6), (true, false, false));
        let gone = || Known::Known(Shared::new());
        assert_eq!(look(&mut lost, gone(), 2 * WAIT_MS + 7), (false, false, false), "it begins anew");
        assert!(!look(&mut Lost::default(), gone(), 0).0);
        assert_eq!(look(&mut lost, gone(), 4 * WAIT_MS + 7), (true, true, true));
    }

    #[test]
    fn a_disk_that_lvm_is_kept_from_is_not_given_up() {
        let pool = PoolName::new("main").unwrap();
        let mut lost = Lost::default();
        let mut look = |hidden: &[&PoolName], now_ms| {
            let (vgs, hidden) = (Known::Known(Shared::new()), hidden.iter().copied().collect());
            lost.look(&vgs, [&pool].into_iter(), &hidden, Some(WAIT_MS), now_ms);
            lost.is_given_up(&pool) || lost.is_overdue(&pool)
        };
        assert!(!look(&[&pool], 0) && !look(&[&pool], 2 * WAIT_MS));
        assert!(!look(&[], 2 * WAIT_MS), "it is waited for from when it is gone");
        assert!(look(&[], 3 * WAIT_MS));
        assert!(!look(&[&pool], 3 * WAIT_MS));
    }
}
