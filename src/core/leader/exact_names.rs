//! PURE: an entry in the trash yields its resource name to a new volume.

use holdfast_model::{
    intent::{Assignment, Change, Record, Removal, Removed, Txn, Volume},
    util::hex,
    values::names::VolumeId,
    wish::{Request, Wish},
};

use super::{
    dropped::to_trash, new_resource::name_for_trash, replicas::removal, taken::free_numbers, trash::without,
};
use crate::world::World;

/// The next step, if one is due.
pub(super) fn next(world: &World<'_>) -> Option<Txn> {
    yield_name(world).or_else(|| world.intent.trash.values().find_map(|old| set_apart(world, old)))
}

/// The entry of this order cannot yield its name yet.
fn delays_yield(world: &World<'_>, order: &Removal) -> bool {
    order.keep || order.is_linked() || order.leg.pool.is_some() && world.alive.contains(&order.on)
}

/// [`yield_name`] waits only for boxes that are away. As in a restore, a copy that nobody saw go down becomes an entry of
/// its own.
fn set_apart(world: &World<'_>, old: &Removed) -> Option<Txn> {
    let Removed { volume, assignment: a, at_s, .. } = old;
    let open = || world.intent.removals_of(&a.id).filter(|(_, order)| delays_yield(world, order));
    let (key, order) = open().find(|(_, order)| order.is_linked())?;
    if open().any(|(_, order)| world.alive.contains(&order.on))
        || world.intent.assignment_of(&a.resource).is_none()
    {
        return None;
    }
    let digits = a.id.as_str();
    let seed = format!("{:08x}{digits:.8}{digits}{:.32}", hex::crc(key), a.secret);
    let request = Request { seed, at_s: *at_s, wish: Wish::RemoveVolume(volume.name.clone()) };
    let rest = without(world, old, &order.on)?;
    let apart = to_trash(world, volume, a, std::iter::once(order.clone()), true, &request);
    (!apart.is_empty()).then(|| [rest, apart].concat())
}

/// A volume with [`Volume::exact_name`] has taken an entry's resource name. Once the entry's copies are down, their boxes
/// relabel them: see [`Removal::becomes`].
fn yield_name(world: &World<'_>) -> Option<Txn> {
    let intent = world.intent;
    let old = intent.trash.values().find(|Removed { assignment: a, .. }| {
        intent.assignment_of(&a.resource).is_some()
            && intent.removals_of(&a.id).all(|(_, order)| !delays_yield(world, order))
            && intent.removal_into(&a.id).is_none()
    })?;
    let digits = old.assignment.id.as_str();
    let id = VolumeId::parse(&format!("{:08x}{digits:.8}", hex::crc(digits)))?;
    let mut a = old.assignment.clone();
    name_for_trash(world, &mut a, &old.volume.name);
    let orders = a.legs.iter().map(|(on, leg)| removal(&a, on, leg.clone()).unlinked());
    let mut txn: Txn =
        orders.map(|it| Change::Put(Record::Removal(Removal { becomes: Some(id.clone()), ..it }))).collect();
    // A box that is away may still run the old resource when the entry is restored.
    if let Ok(numbers) = free_numbers(world, &old.volume) {
        (a.minor, a.port) = (numbers.minor, numbers.port);
    }
    let volume = Volume { id: id.clone(), was: Some(old.volume.first_id().clone()), ..old.volume.clone() };
    txn.push(Change::Put(Record::Trash(Removed {
        volume,
        assignment: Assignment { id, ..a },
        ..old.clone()
    })));
    Some(txn)
}
