//! PURE: the DRBD resource of a new volume, before it has legs.

use std::collections::BTreeMap;

use holdfast_model::{
    drbd::numbers::Numbers,
    intent::{Assignment, Removal, Removed, Volume},
    refusal::Refusal,
    values::{names::VolumeName, sector_size::SectorSize, size::Size},
};

use super::taken;
use crate::world::{World, replica::Replica};

/// A name, a minor and a port that are free; no legs yet.
pub(super) fn first_assignment(
    world: &World<'_>,
    volume: &Volume,
    size: Size,
) -> Result<Assignment, Refusal> {
    let Numbers { minor, port } = taken::free_numbers(world, volume)?;
    let resource =
        if gets_exact_name(world, volume) { volume.name.to_string() } else { free_name(world, &volume.name) };
    let more: BTreeMap<_, _> = volume.more.iter().filter_map(|(nr, size)| Some((*nr, (*size)?))).collect();
    let pinned = more.iter().chain([(&0, &size)]);
    Ok(Assignment {
        called: (resource != volume.name.as_str()).then(|| volume.name.clone()),
        pins: pinned.map(|(nr, size)| (*nr, size.in_pages())).collect(),
        more,
        peers: volume.peers,
        block_bytes: volume.sector_size.bytes().unwrap_or_default(),
        forced_blocks: volume.sector_size == SectorSize::Forced,
        ..Assignment::new(volume.id.clone(), resource, volume.secret.clone(), minor, port, size)
    })
}

/// What DRBD and LVM are to call a new volume. Its name may still be that of a volume that was renamed, or is
/// in the trash, or was removed while its disk is missing; or be somebody else's.
fn free_name(world: &World<'_>, name: &VolumeName) -> String {
    candidates(name).find(|name| is_free(world, name, |_| false)).unwrap_or_default()
}

/// Gives an entry in the trash the resource name to which its LVs are relabelled. Unlike a new copy, they do not wait
/// for a removed resource of that name to go.
pub(super) fn name_for_trash(world: &World<'_>, a: &mut Assignment, volume: &VolumeName) {
    let is_leaving = |name: &str| world.intent.removals.values().any(|order| order.resource == name);
    a.resource = candidates(volume)
        .find(|name| is_free(world, name, |_| false) && !is_leaving(name))
        .unwrap_or_default();
    a.rename(volume);
}

fn candidates(name: &VolumeName) -> impl Iterator<Item = String> {
    std::iter::once(name.to_string())
        .chain((2_usize..).map(|number| format!("{:.40}.{number}", name.as_str())))
}

/// See [`Volume::exact_name`]. The new copies wait until those in the trash are renamed, so all of these must be in reach.
pub(super) fn gets_exact_name(world: &World<'_>, volume: &Volume) -> bool {
    let can_yield = |kept: &Removed| {
        let mut orders = world.intent.removals_of(&kept.assignment.id);
        Replica::copies(world, &kept.assignment).all(|copy| copy.has_disk())
            && orders.all(|(_, order)| order.leg.pool.is_none() || world.alive.contains(&order.on))
    };
    volume.exact_name && is_free(world, volume.name.as_str(), can_yield)
}

fn is_free(world: &World<'_>, name: &str, can_yield: impl Fn(&Removed) -> bool) -> bool {
    let intent = world.intent;
    let awaits_disk = |order: &Removal| {
        world.current(&order.on).is_some_and(|report| world.may_return(&order.on, report, order))
    };
    intent.assignment_of(name).is_none()
        && intent.trash.values().filter(|kept| kept.assignment.resource == name).all(can_yield)
        && !intent.removals.values().any(|order| order.resource == name && awaits_disk(order))
        && !taken::is_name(world, name)
}
