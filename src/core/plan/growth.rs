//! A box's part of a growth, once its LVs are extended (`lvs`): it zeroes their tails, and one box resizes the
//! devices to their pins.
//!
//! Zeroes are written below DRBD, so never on a range that any kernel could expose. A box zeroes only above the
//! pin, and the leader raises the pin only over what is zeroed.

use holdfast_model::{
    drbd::{DiskState, Peer, Role, minor_of},
    mutant,
    step::{LvRef, NewSize, Step, TailStep},
    storage::lv,
    values::size::Size,
};

use super::{
    here::{Own, lacks_pin, out_of_step},
    lvs::lv_steps,
    waits::{Next, WaitsFor},
};
use crate::world::replica::Replica;

/// Extends an LV, as `build_lvs` has found.
pub(super) fn grow(own: &Own<'_>) -> Option<Next> {
    own.lvs.as_ref().ok()?.grow.clone()
}

/// DRBD drops each link to a copy that is smaller than the others have become. So a copy that waits for a link
/// grows first.
pub(super) fn grow_to_meet(own: &Own<'_>) -> Option<Next> {
    let extend = || grow(own).filter(|next| matches!(next, Next::Do(_)));
    catch_up(own).or_else(extend).filter(|_| lv_steps(own).is_empty())
}

/// Zeroes more of a tail.
pub(super) fn zero(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let pool = leg.pool.as_ref().filter(|_| a.born && a.is_growing() && here.world.zeroes_growth(a))?;
    if let Some(why) = out_of_step(here, a) {
        return Some(Next::Wait(why));
    }
    // The tag could not be written.
    here.report.vgs.known()?.get(pool).filter(|vg| vg.missing_pvs == 0)?;
    a.devices().find_map(|(nr, size)| {
        let copy = this_copy(own).growing(nr).filter(|copy| a.pins.get(&nr) == Some(&copy.device))?;
        let (from, to) = (copy.device.max(copy.lv.tail.zeroed), copy.limit(size.in_pages())?);
        let act =
            TailStep::Zero { minor: minor_of(a.minor, nr), from, to, unwritten_from: copy.unwritten_from() };
        let is_good =
            this_copy(own).is_up_to_date() || a.replicas().count() == 1 && this_copy(own).has_data();
        let is_due = from < to && !copy.lacks_spare_page() && is_good;
        is_due.then(|| Next::Do(vec![Step::Tail { lv: LvRef::of(pool, copy.lv), act }]))
    })
}

/// One box resizes the devices for all: the Primary if it has a copy, else the first box with one.
pub(super) fn resize(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let (resource, device) = own.running()?;
    if mutant::is("never resize") || !a.born || !a.is_larger_than(device) || leg.pool.is_none() {
        return None;
    }
    if let Some(next) = catch_up(own) {
        return Some(next);
    }
    // With 8.4 a copy that came back alone is Consistent until it is Primary. No other is left that could be newer.
    let is_only = a.replicas().count() == 1;
    if device.disk != DiskState::UpToDate
        && !(is_only && !a.is_fenced() && device.disk == DiskState::Consistent)
    {
        return None; // `sync` says why
    }
    if let Some(why) = out_of_step(here, a) {
        return Some(Next::Wait(why));
    }
    let copies = || Replica::copies(&here.world, a);
    let due = due_sizes(own);
    if due.is_empty() {
        let zeroed = |copy: &Replica<'_>| copy.lvs().map(|lv| lv.tail.zeroed).fold(Size(0), Size::plus);
        return copies().min_by_key(zeroed).map(|slowest| Next::Wait(WaitsFor::Larger(slowest.on.clone())));
    }
    if let Some(late) = copies().find(|copy| !is_prepared(own, copy, &due)) {
        return Some(Next::Wait(WaitsFor::Larger(late.on.clone())));
    }
    let is_primary = |copy: &Replica<'_>| {
        copy.on != here.me && this_copy(own).peer(copy).is_some_and(|peer| peer.role == Role::Primary)
    };
    let by = match resource.role == Role::Primary {
        true => here.me,
        false => copies().find(is_primary).or_else(|| copies().next())?.on,
    };
    Some(if by == here.me { resize_to(own, &due, is_only) } else { Next::Wait(WaitsFor::Resize(by.clone())) })
}

/// A link failed during a resize, and only the other copy has grown. DRBD connects them again once this kernel has
/// the pin, too.
fn catch_up(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let me = this_copy(own);
    let is_ahead = |other: Replica<'_>, nr: u16| {
        other.has_data() && other.size(nr) > me.size(nr) && !me.peer(&other).is_some_and(Peer::is_connected)
    };
    let mut due = due_sizes(own);
    due.retain(|(nr, _)| {
        a.pins.contains_key(nr) && Replica::copies(&here.world, a).any(|c| is_ahead(c, *nr))
    });
    (here.current && !due.is_empty() && me.has_disk() && is_prepared(own, &me, &due))
        .then(|| resize_to(own, &due, true))
}

fn this_copy<'a>(own: &Own<'a>) -> Replica<'a> {
    Replica::new(&own.here.world, own.a, own.here.me, own.leg)
}

/// The devices that are smaller here than they may be by now, with that size.
fn due_sizes(own: &Own<'_>) -> Vec<(u16, Size)> {
    let allowed = own.a.devices().map(|(nr, size)| (nr, own.a.pins.get(&nr).copied().unwrap_or(size)));
    allowed.filter(|(nr, size)| this_copy(own).size(*nr).is_some_and(|now| now < *size)).collect()
}

/// Its LVs hold these sizes, and its file has the pins: with an older one a reboot would truncate the device.
fn is_prepared(own: &Own<'_>, copy: &Replica<'_>, sizes: &[(u16, Size)]) -> bool {
    let Own { a, drbd, .. } = *own;
    let holds = |(nr, size): &(u16, Size)| {
        copy.lvs().any(|lv| lv.device_nr == *nr && lv::data_in(lv.size, drbd, a.peers) >= *size)
    };
    let file = copy.report().and_then(|report| report.conf.known()?.get(&a.resource));
    sizes.iter().all(holds) && !lacks_pin(a, file)
}

fn resize_to(own: &Own<'_>, sizes: &[(u16, Size)], alone: bool) -> Next {
    let new_size = |&(device_nr, size): &(u16, Size)| {
        let pin = own.a.pins.get(&device_nr).copied();
        let is_zeroed =
            |copy: Replica<'_>| copy.lvs().any(|lv| lv.device_nr == device_nr && lv.tail.zeroed >= size);
        let clean = pin.is_some() && Replica::copies(&own.here.world, own.a).all(is_zeroed);
        NewSize { device_nr, pin, clean, alone }
    };
    Next::Do(vec![Step::Resize { resource: own.name(), sizes: sizes.iter().map(new_size).collect() }])
}
