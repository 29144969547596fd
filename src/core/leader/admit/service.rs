//! Writes into `serve`, `serve-on` and `serve-chap`, and the requests that a service rules out.

use holdfast_model::{
    intent::{Intent, Record, Txn, Volume},
    refusal::{Errno, Refusal, quote},
    service::{Run, Service},
    values::{
        names::{BoxName, VolumeName},
        service::{Export, Spec},
    },
    wish::{ServeWish, SnapWish, Wish},
};

use super::{find_box, find_volume, put_changed, refuse, words};
use crate::{
    leader::{
        guests::can_migrate,
        services::{holder, is_to_be_left, migrates, new_run, with_role},
        snapshots::is_rolling_back,
    },
    world::{World, replica::Replica, services::Obstacle},
};

pub(super) fn decide(world: &World<'_>, name: &VolumeName, wish: &ServeWish) -> Result<Txn, Refusal> {
    let old = find_volume(world.intent, name)?;
    let mut new = old.clone();
    match (wish, &mut new.service) {
        (ServeWish::Line(None), None) => {}
        (ServeWish::Line(None), now) => (*now, new.service_stopped) = (None, false),
        (ServeWish::Line(Some(spec)), Some(now)) if now.spec == **spec => {
            (now.failures, now.failed) = (0, None)
        }
        (ServeWish::Line(Some(spec)), now) => {
            check_free(world, old, spec)?;
            let has_run = now.as_ref().is_some_and(|now| now.has_run && now.spec.addresses == spec.addresses);
            *now =
                Some(Service { has_run, run: restart(world, old), ..Service::new(Spec::clone(spec)) }.into());
        }
        (ServeWish::Chap(chap), now) => {
            now.iter_mut().filter(|_| *chap != old.chap).for_each(|now| now.run = restart(world, old));
            new.chap.clone_from(chap);
        }
        (ServeWish::Auto | ServeWish::Stop, now) => {
            new.service_stopped = *wish == ServeWish::Stop;
            if let Some(now) = now {
                now.run.take_if(|_| new.service_stopped);
                now.next.take_if(|_| new.service_stopped);
                (now.failures, now.failed) = (0, None);
            }
        }
        (ServeWish::Move(_), None) => {
            return refuse(
                Errno::Invalid,
                format!("{name} has no service: write one into volumes/{name}/serve first"),
            );
        }
        (ServeWish::Move(to), Some(now)) if runs_as_guest(world, old, to) => {
            (now.next, now.failed) = (Some(migrate_to(world, old, to)?), None)
        }
        (ServeWish::Move(to), Some(now)) => {
            (new.service_stopped, now.run, now.failures) = (false, Some(move_to(world, old, to)?), 0)
        }
    }
    if new.chap.as_ref().is_some_and(|it| it.is_placeholder())
        && old.wanted_service().is_none()
        && new.wanted_service().is_some()
    {
        return refuse(
            Errno::Invalid,
            format!(
                "{name} was restored without its CHAP password: write USER PASSWORD, or none, into volumes/{name}/serve-chap first"
            ),
        );
    }
    let new = with_role(world, old, new);
    check_fit(&new)?;
    Ok(put_changed(Record::Volume, old, new))
}

/// Another run on the same box. Where the service runs now, it needs no third vote to do so again.
fn restart(world: &World<'_>, volume: &Volume) -> Option<Run> {
    holder(world, volume).map(|(leg, run)| Run {
        ordered: run.ordered,
        ..new_run(world, leg.on, run.alone || leg.unit_in(run).is_some())
    })
}

/// A guest is being migrated, or runs on another box than `to`. A move must not restart it.
fn runs_as_guest(world: &World<'_>, volume: &Volume, to: &BoxName) -> bool {
    let runs_elsewhere = holder(world, volume).is_some_and(|(leg, run)| {
        leg.on != to && leg.unit_in(run).is_some_and(|unit| unit.phase.is_active())
    });
    volume.wanted_service().is_some_and(|it| it.is_guest() && (it.next.is_some() || runs_elsewhere))
}

fn migrate_to(world: &World<'_>, volume: &Volume, to: &BoxName) -> Result<Run, Refusal> {
    let name = &volume.name;
    let cannot = |errno, why: String| refuse(errno, format!("{name} cannot migrate to \"{to}\": {why}"));
    let Some((service, (source, _))) = volume.wanted_service().zip(holder(world, volume)) else {
        return move_to(world, volume, to);
    };

    match &service.next {
        Some(next) if &next.on == to => Ok(next.clone()),
        Some(next) => cannot(Errno::Busy, format!("it is migrating to {}; holdfast wait {name}", next.on)),
        None if migrates(world, source.a, service) => move_to(world, volume, to),
        None if can_migrate(&source) => {
            cannot(Errno::Busy, format!("the guest is starting or stopping; holdfast wait {name}"))
        }
        None => move_to(world, volume, to).and(cannot(
            Errno::NotSupported,
            format!(
                "live migration needs a third box's vote; to restart the guest there, write `none` and then `{to}` \
                 into volumes/{name}/serve-on"
            ),
        )),
    }
}

fn move_to(world: &World<'_>, volume: &Volume, to: &BoxName) -> Result<Run, Refusal> {
    find_box(world.intent, to).or_else(|it| {
        refuse(it.errno, format!("{it}; write `none` to stop the service, or `auto` to start it"))
    })?;
    let (name, holder) = (&volume.name, holder(world, volume));
    if let Some((_, run)) =
        holder.filter(|(leg, run)| leg.on == to && (run.ordered || leg.unit_in(run).is_some()))
    {
        return Ok(run.clone());
    }
    let cannot = |errno, why: String| refuse(errno, format!("{name} cannot be served on \"{to}\": {why}"));
    let Some(a) = world.intent.assignments.get(&volume.id).filter(|_| !is_rolling_back(volume)) else {
        return cannot(Errno::Busy, format!("the volume is not ready; holdfast wait {name}"));
    };
    let Some(leg) = Replica::of(world, a, to).filter(Replica::has_copy) else {
        return cannot(
            Errno::Invalid,
            format!(
                "that box has no copy of the volume; name one of {}, or mv a copy there",
                words(a.replicas())
            ),
        );
    };
    if let Some(why) = leg.unfit_to_serve().filter(|why| *why != Obstacle::Unconfigured) {
        let next = if matches!(why, Obstacle::Lacks(_)) {
            String::new()
        } else {
            format!("; see volumes/{name}/status")
        };
        return cannot(Errno::Busy, format!("{to} {why}{next}"));
    }
    match holder.map(|(from, _)| from).filter(|from| from.on != to) {
        Some(from @ Replica { on, .. }) if !from.is_heard() && from.is_seen_in_use() => cannot(
            Errno::Busy,
            format!("the service runs on {on}, whose holdfast daemon is unreachable; start holdfast there"),
        ),
        Some(from @ Replica { on, .. }) if !from.is_heard() && !leg.needs_majority() => cannot(
            Errno::Busy,
            format!(
                "the service may still run on {on}; make sure that {on} is off, then write `none` and then \
                 `{to}` into volumes/{name}/serve-on"
            ),
        ),
        Some(from) if from.is_heard() && from.is_seen_in_use() && !from.sees_good(&leg) => cannot(
            Errno::Busy,
            format!("the copy on that box is not in sync with {}; holdfast wait --synced {name}", from.on),
        ),
        Some(from) if is_to_be_left(volume, &leg) && !is_to_be_left(volume, &from) => cannot(
            Errno::Busy,
            format!(
                "the box is not active (its duty is drain or away), or its copy is moving to another box; \
                 see nodes/{to}/duty"
            ),
        ),
        Some(_) | None => Ok(Run {
            ordered: true,
            ..new_run(world, to, volume.wanted_service().is_none() && is_apart(&leg))
        }),
    }
}

/// Another copy is disconnected from this one, or its box is silent.
fn is_apart(leg: &Replica<'_>) -> bool {
    Replica::copies(&leg.world, leg.a)
        .any(|other| other.on != leg.on && !(other.is_heard() && leg.sees_good(&other)))
}

fn check_fit(new: &Volume) -> Result<(), Refusal> {
    let name = &new.name;
    if new.wanted_service().is_some() && new.permits_two_primaries() {
        return refuse(
            Errno::Busy,
            format!(
                "{name} may be opened on two boxes at once, but a service needs exclusive access; to allow \
                 only one box: echo none > volumes/{name}/two-primaries"
            ),
        );
    }
    if new.chap.is_some()
        && new.service.as_ref().is_some_and(|it| !matches!(it.spec.export, Some(Export::Iscsi { .. })))
    {
        return refuse(
            Errno::Invalid,
            format!(
                "CHAP protects only export=iscsi: use that export, or write none into \
                 volumes/{name}/serve-chap"
            ),
        );
    }
    Ok(())
}

/// Any two services can end up on one box, so they share no address, mount point, unit or domain.
fn check_free(world: &World<'_>, volume: &Volume, spec: &Spec) -> Result<(), Refusal> {
    let taken = |what: &str, by: String| {
        refuse(Errno::Busy, format!("{} is in use {by}: choose another", quote(what)))
    };
    let address =
        |has: &dyn Fn(_) -> bool| spec.addresses.iter().find(|it| has(it.ip)).map(|it| it.ip.to_string());
    let has_ip = |spec: &Spec, ip| spec.addresses.iter().any(|it| it.ip == ip);
    for other in world.intent.volumes.values().filter(|other| other.name != volume.name) {
        let Some(Service { spec: its, .. }) = other.service.as_deref() else { continue };
        let mount = spec
            .mount
            .as_ref()
            .filter(|own| its.mount.as_ref().is_some_and(|its| own.overlaps(its.as_str())));
        let unit = spec.units.iter().find(|unit| its.units.contains(unit));
        let ip = address(&|ip| has_ip(its, ip));
        let guest = spec.vm.as_ref().filter(|_| spec.vm == its.vm).map(|it| it.as_str());
        if let Some(what) =
            ip.as_deref().or(mount.map(|it| it.as_str())).or(unit.map(|it| it.as_str())).or(guest)
        {
            return taken(what, format!("by volumes/{}/serve", other.name));
        }
    }
    let a = world.intent.assignments.get(&volume.id);
    for (on, member) in &world.intent.members {
        let report = world.current(on);
        let is_own = |ip| volume.service.as_ref().is_some_and(|old| has_ip(&old.spec, ip));
        let has = |ip| {
            member.addresses().any(|it| it == ip)
                || !is_own(ip) && report.is_some_and(|it| it.addresses.contains(&ip))
        };
        if let Some(ip) = address(&has) {
            return taken(&ip, format!("by {on}"));
        }
        if let (Some(mount), Some(report), Some(a)) = (&spec.mount, report, a)
            && a.replicas().any(|name| name == on)
            && let Some(place) = report.mounts.hidden_by(mount.as_str(), a.minor)
        {
            return taken(mount.as_str(), format!("on {on}, where {} is mounted", quote(place)));
        }
    }
    Ok(())
}

/// EBUSY for a request that would take a volume from its service.
#[allow(clippy::wildcard_enum_match_arm)] // the others leave a volume that is in use alone
pub(super) fn check_not_served(intent: &Intent, wish: &Wish) -> Result<(), Refusal> {
    let is_built = |name| intent.volumes.get(name).is_some_and(|it| intent.assignments.contains_key(&it.id));
    let name = match wish {
        Wish::RemoveVolume(name) if is_built(name) => name,
        Wish::Snap(SnapWish::RollBackWithoutUndo(name, _)) => name,
        Wish::Snap(SnapWish::SetFrom(name, Some((of, _)))) if name == of => name,
        Wish::SetRole(name, on, primary)
            if intent.volumes.get(name).is_some_and(|it| (it.primary.as_ref() == Some(on)) != *primary) =>
        {
            name
        }
        Wish::ChangeVolume(name, change)
            if change.deployed == Some(false)
                || change.two_primaries_always == Some(true)
                || change.two_primaries_s.is_some_and(|for_s| for_s > 0) =>
        {
            name
        }
        _ => return Ok(()),
    };
    match intent.volumes.get(name).and_then(Volume::wanted_service) {
        Some(_) => refuse(
            Errno::Busy,
            format!(
                "{name} is in use by its service: stop the service with echo none > \
                 volumes/{name}/serve-on, holdfast wait {name}, then try again"
            ),
        ),
        None => Ok(()),
    }
}
