//! What is known of one leg of a resource, from its own box's report or, failing that, from its peers'.

use holdfast_model::{
    drbd::{ConnectionState, Device, DiskState, Peer, PeerDevice, ReplicationState, Resource},
    intent::{Assignment, Checking, Leg, Volume},
    report::Known,
    step::lane,
    values::{date::utc, names::BoxName},
};

use crate::world::{replica::Replica, view::View};

/// How much this box knows of a leg.
#[derive(Clone, Copy, Debug)]
pub enum Sight<'a> {
    /// Its box is away.
    Away,
    /// Its box is alive but could not look: why.
    Unknown(&'a str),
    /// Its box is known to have nothing of it in the kernel.
    Absent,
    /// What its kernel says.
    There(&'a Resource),
}

/// What is known of the leg on the box `name`.
pub fn sight<'a>(view: &'a View, assignment: &Assignment, name: &BoxName) -> Sight<'a> {
    match view.current(name).map(|report| &report.drbd) {
        None => Sight::Away,
        Some(Known::Unknown(why)) => Sight::Unknown(why),
        Some(Known::Known(resources)) => {
            resources.get(&assignment.resource).map_or(Sight::Absent, Sight::There)
        }
    }
}

fn resource<'a>(view: &'a View, assignment: &Assignment, name: &BoxName) -> Option<&'a Resource> {
    view.current(name)?.resource(&assignment.resource)
}

/// How the box `name` sees the leg `other`.
fn peer<'a>(view: &'a View, assignment: &Assignment, name: &BoxName, other: &Leg) -> Option<&'a Peer> {
    view.current(name)?.peer(&assignment.resource, other.node_id)
}

/// The verdict on a replica of a resource that was once UpToDate.
#[derive(Debug)]
pub(super) enum LegState {
    /// UpToDate, large enough and linked to the others.
    Good,
    /// UpToDate, but smaller than asked.
    Small,
    /// Whose copy is being brought up to date, and how much is done in hundredths of a percent.
    Syncing(BoxName, u16),
    /// Not as it should be: how, naming the box.
    Bad(String),
    /// Its box could not look: why, naming the box.
    Unknown(String),
}

pub(super) fn leg_state(view: &View, assignment: &Assignment, name: &BoxName) -> LegState {
    let world = view.world();
    let leg = Replica::of(&world, assignment, name);
    let joins = joins(view, assignment, name);
    let is_awaited = || joins || leg.is_some_and(|leg| leg.is_awaited());
    let resource = match sight(view, assignment, name) {
        Sight::Away => return LegState::Bad(format!("{name} is away")),
        Sight::Unknown(why) => {
            return LegState::Unknown(format!("{name} cannot read the state of its replicas: {why}"));
        }
        // It joins, and is about to be made.
        Sight::Absent if is_awaited() => {
            return LegState::Syncing(name.clone(), 0);
        }
        Sight::Absent if leg.is_some_and(|leg| leg.misses_disk()) => {
            return LegState::Bad(format!("{name} is missing the disk with its copy"));
        }
        Sight::Absent => return LegState::Bad(format!("{name} has no copy running")),
        Sight::There(resource) => resource,
    };
    if let Some(done) = sync_done_hundredths(view, assignment, name) {
        return LegState::Syncing(name.clone(), done);
    }
    if joins && resource.disk() != Some(DiskState::UpToDate) {
        return LegState::Syncing(name.clone(), 0);
    }
    let Some(device) = resource.device() else {
        return LegState::Bad(format!("{name} has no copy running"));
    };
    // A box that only voted gets a copy.
    if device.disk == DiskState::Diskless && is_awaited() {
        return LegState::Syncing(name.clone(), 0);
    }
    // Two boxes tell of one change one after the other.
    let is_seen_good = |leg: Replica<'_>| {
        Replica::copies(&world, assignment).any(|other| other.peer(&leg).is_some_and(Peer::has_good_copy))
    };
    if device.disk == DiskState::Inconsistent && leg.is_some_and(is_seen_good) {
        return LegState::Syncing(name.clone(), 9_999);
    }
    if device.disk != DiskState::UpToDate {
        return LegState::Bad(format!("the copy on {name} is {}", device.disk));
    }
    if leg.is_some_and(|leg| leg.is_on_lost_disk()) {
        return LegState::Bad(format!("{name} is missing the disk with its copy"));
    }
    if device.quorum == Some(false) {
        return LegState::Bad(format!("{name} has no quorum"));
    }
    if let Some(by) =
        Replica::all(&world, assignment).find(|it| it.overlooked_copy().is_some_and(|copy| copy.on == name))
    {
        return LegState::Bad(format!("{} does not replicate to {name}", by.on));
    }
    if let Some(why) = unlinked(view, assignment, name) {
        return if joins { LegState::Syncing(name.clone(), 9_999) } else { LegState::Bad(why) };
    }
    if small(assignment, device) { LegState::Small } else { LegState::Good }
}

/// The copy was added a moment ago, and nothing has gone wrong with it.
fn joins(view: &View, assignment: &Assignment, name: &BoxName) -> bool {
    let is_new = |copy: &Replica<'_>| view.joining.contains(&(assignment.id.clone(), copy.leg.node_id));
    let copy = Replica::of(&view.world(), assignment, name).filter(is_new);
    copy.is_some_and(|copy| copy.has_place() && view.troubles(&lane(&assignment.resource)).next().is_none())
}

/// The first link to another replica whose box is alive that does not stand.
fn unlinked(view: &View, assignment: &Assignment, name: &BoxName) -> Option<String> {
    let others = assignment.legs.iter().filter(|(other, leg)| *other != name && leg.pool.is_some());
    let others = others.filter(|(other, _)| !joins(view, assignment, other));
    let mut running = others.filter(|(other, _)| matches!(sight(view, assignment, other), Sight::There(_)));
    running.find_map(|(other, leg)| {
        let link = peer(view, assignment, name, leg);
        let device = link.and_then(|peer| peer.device());
        match link.map(|peer| peer.connection) {
            // A change of state comes as several events: connected, and only then what has to be synced.
            Some(ConnectionState::Connected) => device
                .is_none_or(|d| is_agreeing(d.replication))
                .then(|| format!("{name} and {other} are preparing a resync")),
            Some(state) => Some(format!("{name} is not connected to {other}: {state}")),
            None => Some(format!("{name} is not connected to {other}")),
        }
    })
}

fn small(assignment: &Assignment, device: &Device) -> bool {
    device.size_kib > 0 && assignment.is_larger_than(device)
}

/// How far the sync into this box's replica is, in hundredths of a percent: below 100% while it goes on. None
/// without one.
pub fn sync_done_hundredths(view: &View, assignment: &Assignment, name: &BoxName) -> Option<u16> {
    let target = assignment.legs.get(name)?;
    let mut others = assignment.legs.iter().filter(|(other, _)| *other != name);
    others.find_map(|(other, leg)| {
        let own = peer(view, assignment, name, leg).and_then(|p| p.device());
        let theirs = peer(view, assignment, other, target).and_then(|p| p.device());
        let own = own.filter(|d| is_target(d.replication));
        let theirs = theirs.filter(|d| is_source(d.replication));
        let size_kib = [name, other]
            .into_iter()
            .filter_map(|name| Some(resource(view, assignment, name)?.device()?.size_kib))
            .find(|size| *size > 0)
            .unwrap_or(assignment.size.bytes() / 1024);
        own.or(theirs).map(|device| done_hundredths(device, size_kib))
    })
}

fn is_agreeing(state: ReplicationState) -> bool {
    use ReplicationState::{Off, StartingSyncS, StartingSyncT, WFBitMapS, WFBitMapT, WFSyncUUID};
    matches!(state, Off | StartingSyncS | StartingSyncT | WFBitMapS | WFBitMapT | WFSyncUUID)
}

fn is_target(state: ReplicationState) -> bool {
    use ReplicationState as R;
    matches!(state, R::SyncTarget | R::PausedSyncT | R::StartingSyncT | R::WFBitMapT | R::WFSyncUUID)
}

fn is_source(state: ReplicationState) -> bool {
    use ReplicationState as R;
    matches!(state, R::SyncSource | R::PausedSyncS | R::StartingSyncS | R::WFBitMapS)
}

/// As the kernel says or, where it does not (8.4), from how much still differs.
fn done_hundredths(device: &PeerDevice, size_kib: u64) -> u16 {
    let from_bits = || {
        let left = u128::from(device.out_of_sync_kib.min(size_kib)) * 10_000;
        let left = left.checked_div(u128::from(size_kib)).unwrap_or(10_000);
        u16::try_from(10_000 - left).unwrap_or(0)
    };
    device.done_hundredths.unwrap_or_else(from_bits).min(9_999)
}

/// `on/BOX/kind`: what it is to be. A copy that is to go is one until it has gone.
pub fn kind_word(view: &View, volume: &Volume, name: &BoxName) -> &'static str {
    let assignment = view.intent.assignments.get(&volume.id);
    let has_copy = || assignment.is_some_and(|a| a.replicas().any(|holder| holder == name));
    match volume.clients.contains(name) {
        _ if view.intent.holders_of(volume).contains(name) => "replica",
        true => "client",
        false if has_copy() => "replica",
        false => "tie-breaker",
    }
}

/// `checked`: what came of the newest comparison of the copies.
pub fn check_words(view: &View, assignment: &Assignment) -> String {
    if let Some(pass) = assignment.pass {
        let percent = pass.done.bytes() / (assignment.largest_device().bytes() / 100).max(1);
        return format!("{percent}%{}", if pass.paused { " (paused)" } else { "" });
    }
    if !assignment.unverified.is_empty() && assignment.marked_since_s().is_none() {
        return "waits until all copies are connected".to_owned();
    }
    let check =
        assignment.check.as_ref().filter(|check| !matches!(check.what, Checking::None | Checking::Only(_)));
    let Some(check) = check else { return "-".to_owned() };
    let asked = utc(check.at_s);
    match check.differs_kib {
        Some(0) => return format!("ok ({asked})"),
        Some(differs_kib) if !check.overwritten.is_empty() => {
            let on = Vec::from_iter(check.overwritten.iter().map(BoxName::as_str)).join(" ");
            return format!("{differs_kib}K differed ({asked}), then a resync overwrote the copy on {on}");
        }
        Some(differs_kib) => return format!("{differs_kib}K differ ({asked})"),
        None => {}
    }
    let reports = assignment.replicas().filter_map(|name| resource(view, assignment, name));
    let devices = reports.flat_map(|resource| resource.peers.values().filter_map(|peer| peer.device()));
    let mut running = devices.filter(|device| {
        matches!(device.replication, ReplicationState::VerifyS | ReplicationState::SyncSource)
    });
    match running.next().map(|device| device.done_hundredths) {
        Some(Some(done)) => format!("{}%", done / 100),
        Some(None) => "begun".to_owned(),
        None => "waits until all copies are connected".to_owned(),
    }
}

/// `on/BOX/disk`: DRBD's own word, or `-` while it is not known.
pub fn disk_word(view: &View, assignment: &Assignment, name: &BoxName) -> &'static str {
    match sight(view, assignment, name) {
        Sight::There(resource) => resource.device().map_or("-", |device| device.disk.as_str()),
        Sight::Away | Sight::Unknown(_) | Sight::Absent => "-",
    }
}

/// `on/BOX/links`: the state of each link as that box sees it, like `box2:Connected box3:Connecting`, or `-`.
pub fn links_words(view: &View, assignment: &Assignment, name: &BoxName) -> String {
    let others = assignment.legs.iter().filter(|(other, _)| *other != name);
    let words = others.filter_map(|(other, leg)| {
        let peer = peer(view, assignment, name, leg)?;
        Some(format!("{other}:{}", peer.connection))
    });
    let words: Vec<_> = words.collect();
    if words.is_empty() { "-".to_owned() } else { words.join(" ") }
}
