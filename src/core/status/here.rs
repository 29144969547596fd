//! What of this box can be used now, for those who wait for it while the box boots.

use holdfast_model::{
    drbd::{DiskState, DrbdVersion, Resource, guard},
    intent::Assignment,
    refusal::one_line,
};

use super::{
    leg::{Sight, sight},
    pending::is_replaced,
};
use crate::world::{replica::Replica, usage::works_on, view::View};

/// This box's own parts of resources that should be in the kernel and are not, or not with their disk: each
/// with why. Other boxes are not waited for, nor is a thin pool's check: that would delay the mounts of other pools.
pub fn down_here(view: &View) -> Vec<String> {
    let legs = own(view).filter(|leg| !leg.awaits_check());
    legs.filter_map(|leg| Some(format!("{}: {}", leg.a.name(), why_down(view, &leg)?))).collect()
}

/// The volumes whose copy on this box waits for its thin pool's check.
pub fn checking_here(view: &View) -> Vec<String> {
    own(view).filter(Replica::awaits_check).map(|leg| leg.a.name().to_owned()).collect()
}

/// Whether [`checking_here`] lists this resource.
pub fn is_checked_here(view: &View, a: &Assignment) -> bool {
    own_leg(view, a).is_some_and(|leg| leg.awaits_check())
}

/// The volumes whose copy on this box is closed, or about to be, for lack of a box that is unreachable.
pub fn closed_here(view: &View) -> Vec<String> {
    let lacks_box =
        |leg: &Replica<'_>| leg.a.is_guarded() && leg.a.replicas().any(|on| !view.alive.contains(on));
    let is_closed = |it: &Resource| guard::may_close(it) || view.promoting.contains(&it.name);
    let closed = own(view).filter(lacks_box).filter(|leg| leg.resource().is_some_and(is_closed));
    let mut names = Vec::from_iter(closed.map(|leg| leg.a.name().to_owned()));
    names.sort();
    names
}

fn own(view: &View) -> impl Iterator<Item = Replica<'_>> {
    view.intent.assignments.values().filter_map(|a| own_leg(view, a))
}

fn own_leg<'a>(view: &'a View, a: &'a Assignment) -> Option<Replica<'a>> {
    // What has no first copy yet is being made, which is no matter of booting.
    let leg = Replica::of(&view.world(), a, view.me.as_ref()?).filter(|_| a.born)?;
    (leg.has_copy() || drbd(view).is_some_and(DrbdVersion::is_9)).then_some(leg)
}

fn drbd(view: &View) -> Option<DrbdVersion> {
    view.current(view.me.as_ref()?)?.drbd_version
}

fn why_down(view: &View, leg: &Replica<'_>) -> Option<String> {
    let resource = match sight(view, leg.a, leg.on) {
        Sight::There(resource) => resource,
        Sight::Unknown(why) => return Some(format!("cannot be read: {}", one_line(why))),
        Sight::Away | Sight::Absent => return Some("not in the kernel".to_owned()),
    };
    let Some(device) = resource.device() else { return Some("without a device".to_owned()) };
    let coming = matches!(
        device.disk,
        DiskState::Diskless | DiskState::Attaching | DiskState::Negotiating | DiskState::Detaching
    );
    (leg.has_copy() && coming).then(|| device.disk.to_string())
}

/// The volumes that can be opened on this box.
pub fn open_here(view: &View) -> Vec<String> {
    let open = view.intent.assignments.values().filter(|a| is_open_here(view, a));
    let mut names: Vec<_> = open.filter_map(|a| Some(view.intent.volume_of(a)?.name.to_string())).collect();
    names.sort();
    names
}

/// Whether this volume can be opened on this box. With 8.4 the kernel lets only a Primary. What is on a box that
/// was removed is old.
pub fn is_open_here(view: &View, a: &Assignment) -> bool {
    let Some(leg) = own_leg(view, a).filter(|_| view.removed.is_none()) else { return false };
    let by_opening = drbd(view).is_some_and(DrbdVersion::is_9);
    let primary = leg.resource().is_some_and(Resource::is_used)
        && !view.promoting.contains(&a.resource)
        && !view.demoting.contains(&a.resource);
    !is_replaced(view, &leg)
        && !a.is_meta()
        && !a.unformatted
        && works_on(&leg.world, a, leg.on)
        && (by_opening || primary)
}

/// The volumes that a guest on this box might need, and cannot use yet. With 8.4, a copy that is not to be Primary
/// only has to be up. Services start by themselves. A hypervisor starts all its guests together, so they wait for a
/// thin pool's check only if none has its volume elsewhere.
pub fn awaited_here(view: &View) -> Vec<String> {
    let open = open_here(view);
    let is_for_guests = |leg: &Replica<'_>| {
        view.intent.volume_of(leg.a).is_some_and(|volume| volume.wanted_service().is_none())
    };
    let all_await_check = own(view).filter(is_for_guests).all(|leg| leg.awaits_check());
    let counts = |leg: &Replica<'_>| is_for_guests(leg) && (all_await_check || !leg.awaits_check());

    let awaited = |leg: Replica<'_>| {
        let volume = view.intent.volume_of(leg.a)?;
        let name = volume.name.to_string();
        let opens = drbd(view).is_some_and(DrbdVersion::is_9) || volume.primary.as_ref() == Some(leg.on);
        let waits = if opens { open.binary_search(&name).is_err() } else { why_down(view, &leg).is_some() };
        waits.then_some(name)
    };
    let mut names: Vec<_> = own(view).filter(counts).filter_map(awaited).collect();
    names.sort();
    names
}
