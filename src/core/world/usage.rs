//! Who uses a resource, and where it could be used.
//!
//! Several answers differ on purpose. Before something is taken away, whoever may use it counts:
//! [`Replica::is_in_use`], and [`opener`] also by what a box said before it went away. Users read who uses it
//! now: [`primaries`]. And [`Replica::is_idle`] is not the opposite of being in use: of a box that is not
//! heard neither is known.

use holdfast_model::{
    drbd::{DiskState, DrbdVersion, Peer, Resource, Role, guard},
    intent::{Assignment, Volume},
    values::names::BoxName,
};

use super::{
    World,
    replica::{Replica, lacks_votes},
};

/// It is Primary here, or something has it open. Newer tools than Debian 12's tell of readers, too.
fn is_open(a: &Assignment, resource: &Resource) -> bool {
    let device = resource.device_of(a.minor);
    device.is_some_and(|device| resource.role == Role::Primary || device.open == Some(true))
}

impl Replica<'_> {
    /// By its own word, by its peers', or by the operator's of DRBD 8.4.
    pub fn is_in_use(&self) -> bool {
        let nine = self.world.drbd(self.on).is_some_and(DrbdVersion::is_9);
        let volume = self.world.intent.volume_of(self.a);
        !nine && volume.is_some_and(|v| v.primary.as_ref() == Some(self.on)) || self.is_seen_in_use()
    }

    /// By its own word or its peers'. What stays open after a forced demotion gets only errors, and does not count.
    pub fn is_seen_in_use(&self) -> bool {
        if self.resource().is_some_and(|resource| is_open(self.a, resource) && !resource.force_io_failures) {
            return true;
        }
        Replica::all(&self.world, self.a).filter(|other| other.on != self.on).any(|other| {
            let nine = self.world.drbd(other.on).is_some_and(DrbdVersion::is_9);
            let mut peers = other.running().into_iter().flat_map(|(resource, _)| &resource.peers);
            peers.any(|(id, peer)| peer.role == Role::Primary && (!nine || *id == self.leg.node_id))
        })
    }

    /// Its box says that nobody uses it there. A box without a copy can use the device all the same; then it
    /// goes on voting.
    pub fn is_idle(&self) -> bool {
        let Some(drbd) = self.report().and_then(|report| report.drbd.known()) else { return false };
        let Some(resource) = drbd.get(&self.a.resource) else { return true };
        resource.role == Role::Secondary && resource.devices.values().all(|d| d.open != Some(true))
    }
}

/// The device is on this box, or was when the box was last heard. It may be there still when the assignment
/// has no leg for it any more.
pub fn was_on(world: &World<'_>, a: &Assignment, on: &BoxName) -> bool {
    let last = world.reports.get(on).and_then(|report| report.resource(&a.resource));
    last.is_some_and(|resource| resource.device_of(a.minor).is_some())
}

/// The device on this box can be written to, with its own copy or a peer's. See [`was_on`] for boxes without
/// a leg.
pub fn works_on(world: &World<'_>, a: &Assignment, on: &BoxName) -> bool {
    let resource = world.current(on).and_then(|report| report.resource(&a.resource));
    let Some((resource, device)) = resource.and_then(|r| Some((r, r.device()?))) else { return false };
    // 8.4: its kernel asks nobody when it is to be Primary.
    let alone = device.disk == DiskState::Consistent && device.quorum.is_none() && !a.asks();
    let near = device.disk == DiskState::UpToDate || alone;
    (near || resource.peers.values().any(Peer::has_good_copy))
        && device.quorum != Some(false)
        && !resource.is_frozen()
        && !lacks_votes(world, a, on, resource)
        && !(a.is_guarded() && guard::is_closed(resource))
}

/// A box that has the device open, as far as is known: by its own word, by its peers', or, where it is away,
/// because it could still use it.
pub fn opener<'a>(world: &World<'a>, a: &'a Assignment, volume: &Volume) -> Option<&'a BoxName> {
    let legs = || Replica::all(world, a);
    // DRBD 9: with the majority on this side, a box that is away gets errors from it. 8.4: the operator's
    // word counts.
    let quorum = |leg: Replica<'_>| leg.running().is_some_and(|(_, device)| device.quorum == Some(true));
    let majority_here = a.legs.len() > 2 && legs().any(quorum);
    let drbd = a.legs.keys().chain(world.reports.keys()).find_map(|on| world.drbd(on));
    let nine = drbd.is_some_and(DrbdVersion::is_9);
    let left_open = |name: &BoxName| match (nine, world.reports.get(name)) {
        (false, _) => volume.primary.as_ref() == Some(name),
        (true, None) => a.born && !majority_here,
        (true, Some(last)) => {
            !majority_here && last.resource(&a.resource).is_some_and(|resource| is_open(a, resource))
        }
    };
    // A daemon that is away says nothing, and what it said last is old; its device is in use all the same.
    let seen_by = |by: Replica<'a>| {
        let (resource, _) = by.running()?;
        let (id, _) = resource.peers.iter().find(|(_, peer)| peer.role == Role::Primary)?;
        let is_it = |other: &Replica<'_>| {
            other.on != by.on && if nine { other.leg.node_id == *id } else { other.has_copy() }
        };
        legs().find(is_it)
    };
    let opens = |leg: &Replica<'_>| {
        leg.resource().is_some_and(|resource| is_open(a, resource)) || !leg.is_heard() && left_open(leg.on)
    };
    legs().find(opens).or_else(|| legs().find_map(seen_by)).map(|leg| leg.on)
}

/// The boxes where the resource is Primary, by their own word or, for those that are silent, by a connected
/// peer's.
pub fn primaries<'a>(world: &World<'a>, a: &'a Assignment) -> Vec<&'a BoxName> {
    let is_seen = |leg: &Replica<'_>| {
        let mut others = Replica::all(world, a).filter(|other| other.on != leg.on);
        others.any(|by| by.peer(leg).is_some_and(|p| p.is_connected() && p.role == Role::Primary))
    };
    let is_primary = |leg: &Replica<'_>| match leg.report().and_then(|report| report.drbd.known()) {
        Some(resources) => resources.get(&a.resource).is_some_and(Resource::is_used),
        None => is_seen(leg),
    };
    Replica::all(world, a).filter(is_primary).map(|leg| leg.on).collect()
}

/// More than one box has it open.
pub fn are_two_primary(world: &World<'_>, a: &Assignment) -> bool {
    let is_primary = |role: &Role| *role == Role::Primary;
    let roles = |r: &Resource| r.peers.values().map(|peer| peer.role).chain([r.role]).collect::<Vec<_>>();
    let mut resources = Replica::all(world, a).filter_map(|leg| leg.resource());
    resources.any(|resource| roles(resource).iter().filter(|role| is_primary(role)).count() > 1)
}
