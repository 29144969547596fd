//! Whether the differences that a verification found can have a harmless cause.

use holdfast_model::{intent::Assignment, storage::disk::Disk};

use super::{World, replica::Replica};

/// A guest can explain differences between these copies, and no failing disk does.
///
/// With `cache=none`, the disk and the network each read a write from the guest's memory, so a page that changes meanwhile
/// reaches the copies with different contents.
pub fn may_be_from_guest(world: &World<'_>, a: &Assignment) -> bool {
    world.intent.volume_of(a).is_some_and(|volume| volume.is_guest_disk())
        && !a.check.as_ref().is_some_and(|check| check.on_failing_disk)
        && !has_failing_disk(world, a)
}

/// A disk that may hold a part of one of the copies reports errors.
pub fn has_failing_disk(world: &World<'_>, a: &Assignment) -> bool {
    Replica::copies(world, a).any(|copy| {
        let mut disks = copy.report().and_then(|report| report.disks.known()).into_iter().flatten();
        disks.any(|(_, disk)| disk.ails.is_some() && may_lie_on(&copy, disk))
    })
}

/// In a thin or ZFS pool, a copy's blocks can be on any of the disks.
fn may_lie_on(copy: &Replica<'_>, disk: &Disk) -> bool {
    let Some(vg) = copy.vg().filter(|vg| vg.pvs.contains_key(&disk.device)) else { return false };
    let is_listed = |name| vg.lying.get(&disk.device).is_some_and(|names| names.contains(name));
    vg.thin.is_some() || copy.lvs().any(|lv| is_listed(&lv.name))
}
