//! The leader's part of a growth: it raises a device's [pin](Assignment::pins) as far as all copies have zeroed.

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Assignment, Volume},
    mutant,
    storage::tail::Growing,
    values::size::Size,
};

use super::replicas::are_compared;
use crate::world::{World, replica::Replica};

/// Takes over the sizes that the volume asks for. A device of an older version is pinned at its present size in the
/// same commit, so the request waits until that size is known and final.
pub(super) fn take_sizes(world: &World<'_>, a: &mut Assignment, volume: &Volume) {
    let mut later = a.clone();
    later.grow_to(volume);
    let mut pins = a.pins.clone();
    for ((nr, old), (_, new)) in a.devices().zip(later.devices()) {
        if new == old || pins.contains_key(&nr) {
            continue;
        }
        let sizes = Replica::copies(world, a).filter(Replica::has_data).filter_map(|copy| copy.size(nr));
        let Some(now) = sizes.max().filter(|now| *now >= old) else { return };
        pins.extend((now < new).then_some((nr, now)));
    }
    *a = Assignment { pins, ..later };
}

/// A pin was raised, and the resize follows within seconds. No copy comes or goes meanwhile: one that attaches
/// with the new pin would make DRBD grow the device, with a resync.
pub(super) fn is_resizing(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    let lags =
        |copy: Replica<'_>| a.pins.iter().any(|(nr, pin)| copy.size(*nr).is_some_and(|now| now < *pin));
    Replica::copies(world, a).any(lags) && are_in_sync(world, a, drbd)
}

/// Begins the next stage of each device that is ready for one.
pub(super) fn raise_pins(world: &World<'_>, a: &mut Assignment, drbd: DrbdVersion) {
    if a.is_growing() && are_in_sync(world, a, drbd) {
        let raise = |(nr, size): (u16, Size)| Some((nr, next_pin(world, a, nr, size.in_pages())?));
        let raised: Vec<_> = a.devices().filter_map(raise).collect();
        a.pins.extend(raised);
    }
}

fn are_in_sync(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    let copies = || Replica::copies(world, a);
    let is_linked = |copy: Replica<'_>| {
        copy.has_data() && copies().all(|other| other.on == copy.on || copy.sees_good(&other))
    };
    a.born
        && copies().all(is_linked)
        && !are_compared(world, a, drbd)
        && !world.intent.removals_of(&a.id).any(|(_, removal)| removal.is_linked())
}

fn next_pin(world: &World<'_>, a: &Assignment, nr: u16, wanted: Size) -> Option<Size> {
    let pin = a.pins.get(&nr).copied().filter(|pin| *pin < wanted)?;
    let copies: Vec<_> = Replica::copies(world, a).map(|copy| copy.growing(nr)).collect::<Option<_>>()?;
    let least = |of: &dyn Fn(&Growing<'_>) -> Option<Size>| copies.iter().map(of).min().flatten();
    let device = least(&|copy| Some(copy.device))?;
    if device != pin {
        // Larger: DRBD grew it before its kernels had the first pin.
        return (device > pin).then_some(device);
    }
    let limit = least(&|copy| copy.limit(wanted))?;
    if !world.zeroes_growth(a) || mutant::is("grow without zeroing") {
        return (limit > pin).then_some(limit);
    }
    let zeroed = least(&|copy| Some(if copy.lacks_spare_page() { limit } else { copy.lv.tail.zeroed }))?;
    let (next, stage) = (zeroed.min(limit), least(&|copy| Some(copy.stage_end()))?);
    (next > pin && next >= stage.min(limit)).then_some(next)
}
