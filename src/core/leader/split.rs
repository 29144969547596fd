//! PURE: whether copies of a resource are in split brain. Only an operator says which of them counts.

use holdfast_model::{
    drbd::{ConnectionState, Device, DiskState, Peer, ReplicationState, Resource, Role},
    intent::Assignment,
    values::names::BoxName,
};

use crate::world::World;

/// The first two boxes whose copies each have writes that the other lacks.
pub fn split_pair<'a>(world: &World<'_>, a: &'a Assignment) -> Option<(&'a BoxName, &'a BoxName)> {
    let mut pairs = a
        .replicas()
        .enumerate()
        .flat_map(|(at, one)| a.replicas().skip(at + 1).map(move |other| (one, other)));
    pairs.find(|(one, other)| are_split(world, a, one, other))
}

/// Whether DRBD found that two replicas went apart, or they cannot but have: both StandAlone, or both Primary
/// and neither linked nor kept from writing. A link that is only cut is neither.
pub fn are_split(world: &World<'_>, assignment: &Assignment, one: &BoxName, other: &BoxName) -> bool {
    let resource = |name: &BoxName| world.current(name)?.resource(&assignment.resource);
    let end = |name: &BoxName, far: &BoxName| {
        let resource = resource(name)?;
        let device = resource.device_of(assignment.minor)?;
        Some((
            resource,
            device,
            world.current(name)?.peer(&assignment.resource, assignment.legs.get(far)?.node_id),
        ))
    };
    let ends = [end(one, other), end(other, one)];
    let stands = |link: &Peer| {
        link.is_connected() && link.device().is_some_and(|d| !matches!(d.replication, ReplicationState::Off))
    };
    if ends.iter().flatten().any(|(_, _, link)| link.is_some_and(stands)) {
        return false;
    }
    let drbd_9 = |name: &BoxName| world.current(name).and_then(|r| r.drbd_version).is_some_and(|v| v.is_9());
    let found = |name: &BoxName, far: &BoxName| {
        let split = resource(name).map(|r| &r.split);
        let far = assignment.legs.get(far).map_or(0, |leg| if drbd_9(name) { leg.node_id } else { 0 });
        split.is_some_and(|split| split.contains(&far))
    };
    if found(one, other) || found(other, one) {
        return true;
    }
    let [Some(ends_one), Some(ends_other)] = ends else { return false };
    let ends = [ends_one, ends_other];
    let alone = |link: Option<&Peer>| link.is_some_and(|p| p.connection == ConnectionState::StandAlone);
    let writes =
        |resource: &Resource, device: &Device| resource.role == Role::Primary && device.quorum != Some(false);
    // One that is frozen (8.4) is kept from writing, and gives way by itself.
    ends.iter().all(|(r, device, _)| device.disk == DiskState::UpToDate && !r.is_frozen_by("fencing"))
        && (ends.iter().all(|(_, _, link)| alone(*link)) || ends.iter().all(|(r, d, _)| writes(r, d)))
}
