//! Whether a volume is in use, and the Primary role on DRBD 8.4.
//!
//! Clients expect that opening a device promotes it, and never announce that they have closed one. So on 8.4 the role
//! stays where it is until a call needs it. DRBD refuses to demote an open device; the call then fails and restores the
//! request for the role. If two Primaries are permitted, the call succeeds instead, and the leader ends the migration.

use std::time::Duration;

use holdfast_model::{
    drbd::DiskState,
    values::{names::BoxName, properties::Owner},
    wish::Wish,
};
use holdfast_tree::inventory::{Inventory, Leg, ServiceState, Volume};

use super::{
    call::{Call, Plan, expect},
    failure::{Code, Failure, LAG, Result},
    names::{self, Find},
    properties::CHOSE_TWO_PRIMARIES,
};

/// A box retries a refused demotion within this time, so an older refusal does not count.
const DEMOTION: Duration = Duration::from_secs(10);

fn is_served(volume: &Volume) -> bool {
    volume.service.as_ref().is_some_and(|service| service.state != ServiceState::Stopped)
}

fn in_use(volume: &Volume, on: &BoxName) -> Failure {
    let name = &volume.name;
    Code::InUse.because(if is_served(volume) {
        format!(
            "\"{name}\" is in use by its service on {on}: stop the service with echo none > \
             /cluster/volumes/{name}/serve-on (or into serve, if the data is to be removed or replaced), \
             holdfast wait {name}, then try again"
        )
    } else {
        format!("\"{name}\" is in use on {on}: stop what uses the volume on that box, then try again")
    })
}

/// If two Primaries are allowed and one exists, waits until the kernels would accept the second.
pub fn until_shared(call: &mut Call<'_>, name: &str) -> Result<()> {
    call.until(name, |volume| {
        let is_needed = volume.two_primaries && volume.copies.iter().any(|leg| leg.open);
        // On 8.4 the kernels allow it only during a handover.
        let is_needed = is_needed && !volume.fenced;
        let is_applied = volume.copies.iter().all(|leg| leg.two_primaries || !leg.usable);
        expect(volume, is_applied || !is_needed, "ready for a second Primary")
    })
}

/// Proxmox permits two Primaries once, when it creates a disk. If that was discarded, the disk gets the permission when a second
/// box first needs it. Another protocol than C shows that the user has turned live migration off.
pub fn restore_discarded_permission(seen: &Inventory, plan: &mut Plan, volume: &Volume, on: &BoxName) {
    let name = volume.name.as_str();
    let is_from_proxmox =
        volume.properties.get("Aux/pm/vmid").is_some() || name.starts_with("vm-") && name.contains("-disk-");
    let was_applied = volume.exact_name || volume.properties.get(CHOSE_TWO_PRIMARIES).is_some();
    let group = seen.group(volume.group.as_str()).ok();
    let options = group.map_or_else(|| volume.options.clone(), |group| volume.options.over(&group.options));
    let is_asynchronous = options.all().any(|(option, value)| option.name == "protocol" && value != "C");
    let is_needed = volume.copies.iter().any(|leg| leg.on != *on && leg.promoted) && !volume.two_primaries;

    if is_from_proxmox && !was_applied && !is_asynchronous && is_needed && seen.allows_two_primaries {
        plan.change(&volume.name, |it| it.two_primaries_always = Some(true));
        plan.set(Owner::Volume(volume.name.clone()), CHOSE_TWO_PRIMARIES, "yes");
    }
}

fn request(plan: &mut Plan, volume: &Volume, to: Option<&BoxName>) {
    if volume.role.as_ref() != to {
        plan.guard(volume);
        let steps = volume.role.iter().map(|on| (on, false)).chain(to.map(|on| (on, true)));
        plan.wishes
            .extend(steps.map(|(on, primary)| Wish::SetRole(volume.name.clone(), on.clone(), primary)));
    }
}

/// The box that is Primary, or else the one that is to be.
fn holder(volume: &Volume) -> Option<&BoxName> {
    let primaries = volume.copies.iter().filter(|leg| leg.promoted).map(|leg| &leg.on);
    primaries.max_by_key(|on| volume.role.as_ref() == Some(*on)).or(volume.role.as_ref())
}

/// The end of a message that names a box which can take the role, if there is one.
fn alternative(volume: &Volume) -> String {
    let good = volume.copies.iter().find(|leg| has_current_data(leg));
    good.map(|leg| format!("; or run linstor resource make-available {} {}", leg.on, volume.name))
        .unwrap_or_default()
}

/// A copy that started alone is Consistent until its promotion.
fn has_current_data(leg: &Leg) -> bool {
    matches!(leg.disk, Some(DiskState::UpToDate | DiskState::Consistent))
}

/// The other box keeps the role while this one could not take it.
fn check_promotable(volume: &Volume, on: &BoxName) -> Result<()> {
    let can = volume.leg(on).is_some_and(|leg| leg.promoted || has_current_data(leg));
    expect(volume, can, &format!("UpToDate on {on}"))
        .map_err(|failure| Failure { message: failure.message + &alternative(volume), ..failure })
}

/// Gives the role back to `old` after a failure, unless another call has moved it on from `ours`.
fn restore(
    call: &mut Call<'_>,
    name: &str,
    ours: Option<&BoxName>,
    old: Option<&BoxName>,
    mut failure: Failure,
) -> Failure {
    if old == ours {
        return failure;
    }
    let restored = call.change(&names::scope(name), |seen, plan| {
        let volume = seen.volume(name)?;
        if volume.role.as_ref() == ours {
            request(plan, volume, old);
        }
        Ok(())
    });
    if let Err(second) = restored {
        failure.message += &format!("; the Primary role was not restored: {}", second.message);
    }
    failure
}

/// DRBD 8.4: makes this box Primary, or none. The other one stays Primary only during a migration. Returns the box that had the role.
pub fn hand_over(call: &mut Call<'_>, name: &str, to: Option<&BoxName>) -> Result<Option<BoxName>> {
    let old = call.change(&names::scope(name), |seen, plan| {
        let volume = seen.volume(name)?;
        // An offline Primary may still write. Only the votes that a new Primary needs rule that out. An evicted one
        // may lose the role if no other box gets it.
        let is_evicted = |on: &BoxName| seen.member(on.as_str()).is_ok_and(|member| member.evicted);
        if let Some(old) =
            holder(volume).filter(|on| if to.is_some() { !volume.fenced } else { !is_evicted(on) })
        {
            seen.online(old.as_str()).map_err(|mut failure| {
                failure.message += &format!(
                    "; if it is powered off: echo secondary > /cluster/volumes/{}/on/{old}/role",
                    volume.name
                );
                if volume.fenced {
                    failure.message += &alternative(volume);
                }
                failure
            })?;
        }
        to.map_or(Ok(()), |to| check_promotable(volume, to))?;
        request(plan, volume, to);
        Ok(holder(volume).cloned())
    })?;
    let moved = call.until(name, |volume| {
        if let Some(other) = volume.role.as_ref().filter(|on| Some(*on) != to) {
            return Err(in_use(volume, other));
        }
        if let Some(leg) = to.and_then(|to| volume.leg(to)).filter(|_| volume.two_primaries && volume.fenced)
        {
            return expect(volume, leg.promoted, "promoted");
        }
        if let Some(Leg { on, .. }) = volume.copies.iter().find(|leg| leg.open && Some(&leg.on) != to) {
            return Err(in_use(volume, on).after(DEMOTION));
        }
        let is_done = volume.copies.iter().all(|leg| leg.promoted == (Some(&leg.on) == to));
        expect(volume, is_done, if to.is_some() { "promoted" } else { "demoted" })
    });
    moved.map_err(|failure| restore(call, name, to, old.as_ref(), failure)).map(|()| old)
}

/// Like [`Call::change`], for a change that needs the device closed on this box, or on all.
pub fn while_closed(
    call: &mut Call<'_>,
    name: &str,
    node: Option<&str>,
    make: impl Fn(&Inventory, &mut Plan) -> Result<()>,
) -> Result<()> {
    let matters = |on: &BoxName| node.is_none_or(|node| node.eq_ignore_ascii_case(on.as_str()));
    let must_demote = call.change(&names::scope(name), |seen, _| {
        // A request that is refused anyway must not cost the role.
        make(seen, &mut Plan::default())?;
        Ok(seen.manual_roles && seen.volume(name).ok().and_then(holder).is_some_and(matters))
    })?;
    let old = if must_demote { hand_over(call, name, None)? } else { None };
    let changed = call.change(&names::scope(name), |seen, plan| {
        make(seen, plan)?;
        let Some(volume) = seen.volume(name).ok().filter(|_| !plan.wishes.is_empty()) else { return Ok(()) };
        plan.guard(volume);
        let primaries = volume.copies.iter().filter(|leg| leg.promoted).map(|leg| &leg.on);
        let user = primaries.chain(volume.role.iter().filter(|_| seen.manual_roles)).find(|on| matters(on));
        user.map_or(Ok(()), |on| Err(in_use(volume, on).after(LAG)))
    });
    changed.map_err(|failure| restore(call, name, None, old.as_ref(), failure))
}
