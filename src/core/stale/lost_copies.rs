//! Whether a copy that lost its disk was the newest one, or another copy had all its data.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{DiskState, Resource, Role, covered::is_covered, numbers::META_NAME},
    rule::{self, Named},
};

/// DRBD has noticed a dead peer by then: in holdfast's files `ping-int` and `ping-timeout` add up to 12 s at most.
const NOTICED_MS: u64 = 30_000;

/// Sets of resource names, all about the copies on this box. [The parent module](super) says when each expires.
#[derive(Clone, Debug, Default)]
pub struct LostCopies {
    /// The copy was lost while another had all its data.
    covered: BTreeSet<String>,
    /// When that happened, as long as a good copy has been connected ever since.
    covered_ms: BTreeMap<String, u64>,
    /// Another copy may have been written while this one was lost.
    behind: BTreeSet<String>,
    /// The copy may have been written while no other was in sync, also before this daemon started.
    unreplicated: BTreeSet<String>,
    /// The copy was lost in that state, so it may be the newest.
    alone: BTreeSet<String>,
    /// The copy is being removed, and was taken down once another had all its data.
    spared: BTreeSet<String>,
}

/// One event of a resource.
struct Event<'a> {
    name: &'a str,
    /// None: it was down.
    old: Option<&'a Resource>,
    /// None: it is down. What is known of its copy then stays.
    new: Option<&'a Resource>,
    now_ms: u64,
}

type Rule = fn(&mut LostCopies, &Event<'_>);

/// Each applies to every event.
#[rustfmt::skip]
const RULES: &[Named<Rule>] = &[
    (note_remote_writes, "a diskless Primary leaves its own copy behind"),
    (end_confirmation,   "a covered loss is confirmed only while the link lasts"),
    (end_spared,         "a spared copy that comes up must be compared again"),
    (note_unreplicated,  "a copy that is up without a peer in sync may be written alone"),
    (note_torn_writes,   "a Primary that keeps some of its disks is no longer covered"),
    (note_loss,          "a lost copy is covered or alone"),
    (note_return,        "a returned copy is behind until it meets its peer"),
];

/// This box is Primary without its disk, beside an UpToDate peer: its copy is behind.
///
/// Prevents: the peer takes the writes, and fails. The disk returns, and its stale copy gets the votes of DRBD 8.4.
fn note_remote_writes(lost: &mut LostCopies, event: &Event<'_>) {
    if event.new.is_some_and(|new| is_diskless_primary(new) && new.has_up_to_date_peer()) {
        lost.behind.insert(event.name.to_owned());
    }
}

/// Without an UpToDate peer, the time stops that would [confirm](LostCopies::is_surely_covered) a covered loss.
///
/// Prevents: the peer was already dead when the disk failed, and DRBD noticed only later. The loss counts as covered, although
/// the lost copy has the last writes.
fn end_confirmation(lost: &mut LostCopies, event: &Event<'_>) {
    if !event.new.is_some_and(Resource::has_up_to_date_peer) {
        lost.covered_ms.remove(event.name);
    }
}

/// A removed copy that comes up again no longer counts as compared.
///
/// Prevents: it is written after that, loses its disk, and is given up as redundant.
fn end_spared(lost: &mut LostCopies, event: &Event<'_>) {
    if event.old.is_none() {
        lost.spared.remove(event.name);
    }
}

/// An attached copy without a peer in sync is unreplicated, if there is a Primary, or if it has just come up complete. A peer in
/// sync ends that, and also ends being behind.
///
/// Prevents: the copy is written alone, perhaps before a reboot, and loses its disk. Nobody knows that it was the newest.
fn note_unreplicated(lost: &mut LostCopies, event: &Event<'_>) {
    let Some(new) = event.new.filter(|new| is_attached(new)) else { return };
    if is_covered(new) {
        lost.unreplicated.remove(event.name);
        lost.behind.remove(event.name);
    } else if event.old.is_none() && is_complete(new) || new.has_primary() {
        lost.unreplicated.insert(event.name.to_owned());
    }
}

/// A Primary that has lost only some of its disks stops being covered when no UpToDate peer is connected.
///
/// Prevents: its remaining devices are written alone. The copy is then given up, because the first loss was covered.
fn note_torn_writes(lost: &mut LostCopies, event: &Event<'_>) {
    let Some(new) = event.new.filter(|new| is_lost(new)) else { return };
    if new.device().is_some_and(|device| device.torn)
        && new.role == Role::Primary
        && !new.has_up_to_date_peer()
    {
        lost.covered.remove(event.name);
    }
}

/// An attached copy loses its disk. It is covered if a peer was in sync, and is still connected and UpToDate. Otherwise it is
/// alone, if it was unreplicated or belongs to the cluster store.
///
/// Prevents: the newest copy is lost, and a stale one takes over with this box's vote. Or a volume waits for a disk whose data
/// another copy has.
fn note_loss(lost: &mut LostCopies, event: &Event<'_>) {
    let (Some(old), Some(new)) = (event.old, event.new) else { return };
    if !is_attached(old) || !is_lost(new) {
        return;
    }

    let name = event.name.to_owned();
    if is_covered(old) && new.has_up_to_date_peer() {
        lost.covered.insert(name.clone());
        lost.covered_ms.insert(name, event.now_ms);
    } else if lost.unreplicated.contains(&name) || name == META_NAME {
        lost.alone.insert(name);
    }
}

/// Once an attach has finished, the copy is neither alone nor covered. One that was covered is behind, unless a peer is in sync.
/// Attaching and Negotiating change nothing, since the attach may fail.
///
/// Prevents: the peer is written while the disk is missing, and fails. The returned copy is UpToDate by its metadata, and gets
/// the votes of DRBD 8.4.
fn note_return(lost: &mut LostCopies, event: &Event<'_>) {
    let is_settled = |disk| !is_gone(disk) && !matches!(disk, DiskState::Attaching | DiskState::Negotiating);
    let Some(new) = event.new.filter(|new| new.disk().is_some_and(is_settled)) else { return };

    if lost.covered.remove(event.name) && !is_covered(new) {
        lost.behind.insert(event.name.to_owned());
    }
    lost.alone.remove(event.name);
}

impl LostCopies {
    /// The kernel has this resource, and its history is unknown, so the worst is assumed. `unaccounted`: if its copy is lost, no
    /// record says which other has its data.
    pub fn resource_found(&mut self, found: &Resource, unaccounted: bool) {
        let name = &found.name;
        // An absent peer may have failed after the disk here. Had it failed first, DRBD 8.4 would have frozen.
        let has_absent_peer =
            found.peers.values().any(|peer| peer.disk().is_none_or(|it| it == DiskState::DUnknown));
        let may_have_outlived = has_absent_peer && name != META_NAME && !found.is_frozen_by("fencing");
        if is_diskless_primary(found) && (found.has_up_to_date_peer() || may_have_outlived) {
            self.behind.insert(name.clone());
        }

        if is_attached(found) {
            self.alone.remove(name);
            if !is_covered(found) && (is_complete(found) || found.has_primary()) {
                self.unreplicated.insert(name.clone());
            }
        } else if unaccounted && found.disk() == Some(DiskState::Diskless) && !found.has_up_to_date_peer() {
            self.alone.insert(name.clone());
        }
    }

    /// The kernel has `new` in place of `old`. None: the resource is down.
    pub fn resource_changes(
        &mut self,
        name: &str,
        old: Option<&Resource>,
        new: Option<&Resource>,
        now_ms: u64,
    ) {
        let event = Event { name, old, new, now_ms };
        rule::all(RULES).for_each(|rule| rule(self, &event));
    }

    /// DRBD events were lost, so it is no longer known that other copies have the lost ones' data.
    pub fn forget(&mut self) {
        self.covered.clear();
        self.spared.clear();
    }

    /// The removed copy was compared with another, and taken down.
    pub fn spare(&mut self, resource: &str) {
        self.spared.insert(resource.to_owned());
    }

    /// Its LV was deleted.
    pub fn forget_spared(&mut self, resource: &str) {
        self.spared.remove(resource);
    }

    /// It was [spared](Self::spare), and has not been up since.
    pub fn was_spared(&self, resource: &str) -> bool {
        self.spared.contains(resource)
    }

    /// The LV of a new volume was created or deleted, so earlier writes under that name do not concern it.
    pub fn copy_is_new(&mut self, resource: &str) {
        self.unreplicated.remove(resource);
    }

    /// The lost copy may be the newest. Returns whether that is new.
    pub fn note_alone(&mut self, resource: &str) -> bool {
        self.covered.remove(resource);
        self.alone.insert(resource.to_owned())
    }

    /// Keeps only these resources in [`alone`](Self::alone).
    pub fn keep_alone(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.alone.retain(|resource| is_kept(resource));
    }

    /// The resources whose lost copy may be the newest.
    pub fn alone(&self) -> &BTreeSet<String> {
        &self.alone
    }

    /// The resources that may have been written without the copy here.
    pub fn passed(&self) -> impl Iterator<Item = &String> {
        self.covered.union(&self.behind)
    }

    /// Another copy may have been written while this one was lost, and they have not been in sync since.
    pub fn is_behind(&self, resource: &str) -> bool {
        self.behind.contains(resource)
    }

    /// Another copy had all the data of the lost one.
    pub fn was_covered(&self, resource: &str) -> bool {
        self.covered.contains(resource)
    }

    /// That copy has stayed connected for so long since that it cannot have been dead at the loss.
    pub fn is_surely_covered(&self, resource: &str, now_ms: u64) -> bool {
        self.was_covered(resource)
            && self.covered_ms.get(resource).is_some_and(|ms| now_ms >= ms + NOTICED_MS)
    }
}

/// The kernel has a disk below this resource, in any settled state.
pub fn is_attached(resource: &Resource) -> bool {
    use DiskState::{Consistent, Inconsistent, Outdated, UpToDate};
    matches!(resource.disk(), Some(UpToDate | Inconsistent | Outdated | Consistent))
}

pub(super) fn is_gone(disk: DiskState) -> bool {
    matches!(disk, DiskState::Failed | DiskState::Detaching | DiskState::Diskless)
}

fn is_lost(resource: &Resource) -> bool {
    resource.disk().is_some_and(is_gone)
}

fn is_diskless_primary(resource: &Resource) -> bool {
    resource.role == Role::Primary
        && resource.device().is_some_and(|device| device.is_diskless() && !device.client)
}

/// An Inconsistent copy is incomplete, and so cannot be the newest.
fn is_complete(resource: &Resource) -> bool {
    resource.disk().is_some_and(DiskState::has_data)
}

#[cfg(test)]
pub(crate) mod tests {
    use holdfast_model::drbd::{ConnectionState, Device, Peer, PeerDevice, ReplicationState};

    use super::*;

    pub fn resource(mine: DiskState, connection: ConnectionState, theirs: DiskState) -> Resource {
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
            let mut lost = LostCopies::default();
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
        let mut lost = LostCopies::default();
        lost.resource_changes("db", Some(&good), Some(&gone), 0);
        lost.resource_changes("db", Some(&gone), Some(&back), 0);
        assert!(lost.is_behind("db"), "it has not met the newer copy");
        lost.resource_changes("db", Some(&back), Some(&good), 0);
        assert!(!lost.is_behind("db"));
    }

    /// The evidence after the kernel has had these states, a second apart.
    fn after(states: &[&Resource]) -> LostCopies {
        let (mut lost, mut old) = (LostCopies::default(), None);
        for (new, second) in states.iter().zip(0..) {
            lost.resource_changes("db", old.replace(*new), Some(new), second * 1000);
        }
        lost
    }

    fn connected(mine: DiskState) -> Resource {
        resource(mine, ConnectionState::Connected, DiskState::UpToDate)
    }

    #[test]
    fn a_diskless_primary_is_behind_its_peer() {
        let primary = Resource { role: Role::Primary, ..connected(DiskState::Diskless) };
        assert!(after(&[&primary]).is_behind("db"));
        assert!(!after(&[&connected(DiskState::Diskless)]).is_behind("db"));
    }

    #[test]
    fn a_peer_that_disconnects_soon_after_the_loss_may_have_been_dead() {
        let [good, lost] = [DiskState::UpToDate, DiskState::Diskless].map(connected);
        let alone = resource(DiskState::Diskless, ConnectionState::Connecting, DiskState::DUnknown);
        assert!(after(&[&good, &lost]).is_surely_covered("db", 2 * NOTICED_MS));
        assert!(!after(&[&good, &lost, &alone, &lost]).is_surely_covered("db", 2 * NOTICED_MS));
    }

    #[test]
    fn a_spared_copy_is_not_spared_once_it_is_up_again() {
        let mut lost = LostCopies::default();
        lost.spare("db");
        lost.resource_changes("db", None, Some(&connected(DiskState::UpToDate)), 0);
        assert!(!lost.was_spared("db"));
    }

    #[test]
    fn a_primary_with_some_of_its_disks_is_covered_only_beside_its_peer() {
        let mut torn = Resource { role: Role::Primary, ..connected(DiskState::Diskless) };
        torn.devices.get_mut(&0).unwrap().torn = true;
        let alone = Resource { peers: BTreeMap::new(), ..torn.clone() };
        assert!(after(&[&connected(DiskState::UpToDate), &torn]).was_covered("db"));
        assert!(!after(&[&connected(DiskState::UpToDate), &torn, &alone]).was_covered("db"));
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
        let mut lost = LostCopies::default();
        lost.resource_changes("db", None, Some(&whole), 0);
        lost.resource_changes("db", Some(&whole), Some(&torn), 1);
        assert!(lost.alone().contains("db") && !lost.was_covered("db"));
    }

    #[test]
    fn a_copy_that_may_be_the_newest_stays_so_when_its_attach_is_given_up() {
        use DiskState::{Attaching, DUnknown, Detaching, Diskless, Negotiating, UpToDate};
        let all = [UpToDate, Diskless, Attaching, Negotiating, Detaching, Diskless, UpToDate]
            .map(|mine| resource(mine, ConnectionState::Connecting, DUnknown));
        let mut lost = LostCopies::default();
        let alone = all.windows(2).map(|two| {
            lost.resource_changes(META_NAME, Some(&two[0]), Some(&two[1]), 0);
            lost.alone().contains(META_NAME)
        });
        assert_eq!(alone.collect::<Vec<_>>(), [true, true, true, true, true, false]);
    }
}
