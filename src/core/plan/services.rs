//! This box's part of a volume's service. Only a leader's current word starts or moves one.

use holdfast_model::{
    drbd::{
        Device, DiskState, Peer, Resource, Role,
        dual_primary::{DualStep, bit},
    },
    intent::Assignment,
    mutant, rule,
    service::{Config, Phase, Run, ServiceStep},
    step::Step,
};

use super::{
    here::{Here, Own},
    running::{may_be_second_primary, role},
    waits::Next,
};
use crate::world::replica::Replica;

/// The run that this box is chosen for, also as the target of a migration.
fn own_run<'a>(here: &Here<'a>, a: &Assignment) -> Option<&'a Run> {
    let service = here.world.intent.volume_of(a)?.wanted_service()?;
    service.run.iter().chain(&service.next).find(|run| &run.on == here.me)
}

/// The run on the target of its guest's migration.
pub(super) fn next_run<'a>(here: &Here<'a>, a: &Assignment) -> Option<&'a Run> {
    here.world.intent.volume_of(a).filter(|_| a.served)?.wanted_service()?.next.as_ref()
}

/// The source begins a migration once the target's unit waits for it, and either would freeze if it lost the other.
pub(super) fn migrate(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, drbd, .. } = *own;
    let next = next_run(here, a).filter(|next| &next.on != here.me)?;
    let (source, target) = (own.replica(), Replica::of(&here.world, a, &next.on)?);
    source
        .unit_in(own_run(here, a)?)
        .filter(|it| it.phase == Phase::Running && it.guest.ordered != Some(next.number))?;

    let fences = |leg: &Replica<'_>, other: &Replica<'_>| {
        !drbd.is_9() || leg.file().is_some_and(|file| file.fenced == bit(other.leg.node_id))
    };
    let is_waiting = target.unit_in(next).is_some_and(|unit| unit.phase == Phase::Starting);
    let is_ready =
        is_waiting && source.sees_good(&target) && fences(&source, &target) && fences(&target, &source);

    let to = here.world.intent.members.get(&next.on)?.address;
    is_ready.then(|| {
        Next::Do(vec![Step::Service(ServiceStep::Migrate { resource: own.name(), run: next.number, to })])
    })
}

/// DRBD may still have the permission of a migration, so no guest boots here.
///
/// Prevents: the target is cut off after the switchover, and the guest restarts on the source. The link returns before either has
/// written, and both guests run.
fn allows_second_guest(own: &Own<'_>) -> bool {
    let service = own.here.world.intent.volume_of(own.a).and_then(|volume| volume.wanted_service());
    service.is_some_and(|it| it.is_guest())
        && own.file.is_none_or(|file| file.two_primaries || !file.adjusted)
        && rule::is_on("a guest boots only as the single Primary")
}

/// This box is chosen, and has yet to start.
pub(super) fn is_due(here: &Here<'_>, a: &Assignment) -> bool {
    let own = || Replica::of(&here.world, a, here.me);
    a.served && own_run(here, a).is_some_and(|run| own().is_some_and(|own| own.unit_in(run).is_none()))
}

/// Each box with a copy gets the configuration in advance, and reports what it lacks for it.
pub(super) fn configure(own: &Own<'_>) -> Option<Next> {
    let config = own.here.world.intent.service_config(own.a).filter(|_| own.leg.pool.is_some())?;
    write_config(own.here, config).map(|step| Next::Do(vec![step]))
}

fn write_config(here: &Here<'_>, config: Config) -> Option<Step> {
    let unit = here.report.services.known()?.get(&config.resource);
    unit.is_none_or(|unit| !unit.phase.is_active() && unit.crc != config.crc())
        .then(|| Step::Service(ServiceStep::Configure(config.into())))
}

/// So does each other box with storage, so that a new copy can go where the service could run. The rest remove their unit.
pub(super) fn without_copy(here: &Here<'_>, name: &str) -> Option<Step> {
    let intent = here.world.intent;
    let a = intent.assignment_of(name);
    let config = a.and_then(|a| intent.service_config(a));
    if !here.current || config.is_some() && a.is_some_and(|a| a.replicas().any(|on| on == here.me)) {
        return None;
    }

    match config.filter(|_| has_storage(here)) {
        Some(config) => write_config(here, config.for_candidate()),
        None => {
            here.report.unit(name).filter(|unit| !unit.phase.is_active())?;
            Some(Step::Service(ServiceStep::Remove { resource: name.to_owned() }))
        }
    }
}

fn has_storage(here: &Here<'_>) -> bool {
    let intent = here.world.intent;
    intent.disks.values().any(|disk| &disk.on == here.me && disk.pool.is_some())
        || intent.members.get(here.me).is_some_and(|me| !me.uses.is_empty())
}

/// On the chosen box, the start replaces the promotion.
pub(super) fn start_or_role(own: &Own<'_>) -> Option<Next> {
    if own_run(own.here, own.a).is_some() { start(own) } else { role(own) }
}

pub(super) fn start(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    let run = own_run(here, a).filter(|_| is_due(here, a))?;
    let ((resource, _), unit) = own.own_running().zip(here.report.unit(&a.resource))?;
    let probe = !here.world.intent.volume_of(a)?.wanted_service()?.has_run;
    let incoming = next_run(here, a) == Some(run);
    let start = ServiceStep::Start { resource: own.name(), run: run.number, probe, incoming };
    let start = Next::Do(vec![Step::Service(start)]);
    match (unit.phase.is_active(), resource.role == Role::Primary) {
        (true, _) if unit.run != run.number => None,
        // The daemon died between the promotion and the unit's start.
        (true, true) => Some(start),
        // The role was given by hand. DRBD refuses this until the device is closed.
        (false, true) if !drbd.is_9() => Some(Next::Do(vec![Step::Demote { resource: own.name() }])),
        _ if incoming => may_be_second_primary(own).then_some(start),
        _ if allows_second_guest(own) => None,
        _ if Replica::new(&here.world, a, here.me, leg).start_obstacle(run.alone).is_some() => None,
        _ if drbd.is_9() => Some(start),
        _ => role(own).map(|next| if matches!(next, Next::Do(_)) { start } else { next }),
    }
}

/// DRBD 8.4 applies the short `ping-int` only after its own next ping (`drbd_ack_receiver`). A standby that keeps hearing
/// the Primary never sends one, and would take 20 s to notice its death.
pub(super) fn ping(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, drbd, .. } = *own;
    // Votes guard the promotion if the link fails at that moment.
    if drbd.is_9() || !a.served || !a.is_fenced() || a.two_primaries {
        return None;
    }
    let run = here.world.intent.volume_of(a)?.wanted_service()?.run.as_ref().filter(|run| run.started)?;
    let ((resource, device), unit) = own.own_running().zip(here.report.unit(&a.resource))?;
    let serves = |peer: &Peer| peer.role == Role::Primary && peer.has_good_copy();
    let is_standby =
        !unit.phase.is_active() && device.disk == DiskState::UpToDate && resource.peers.values().any(serves);
    (is_standby && unit.pinged != Some(run.number))
        .then(|| Next::Do(vec![Step::Service(ServiceStep::Ping { resource: own.name(), run: run.number })]))
}

/// Adds the end of the unit to the resource's other steps: it stops before it loses the volume, and when it is not wanted
/// here. `a`: the assignment, if this box has a leg.
pub(super) fn wind_down(here: &Here<'_>, name: &str, a: Option<&Assignment>, steps: &mut Vec<Step>) {
    let unit = here.report.unit(name);
    if unit.is_none() && !a.is_some_and(|a| a.served && here.report.services.known().is_none()) {
        return;
    }
    let resource = here.report.resource(name);
    let is_diskless = resource.and_then(Resource::device).is_some_and(Device::is_diskless);
    let fails_io = steps.iter().any(|step| {
        matches!(step, Step::DetachByForce { .. } | Step::DualPrimary { act: DualStep::Yield, .. })
            || is_diskless && matches!(step, Step::ResumeIo { .. })
    });
    let demotes = matches!(steps[..], [Step::Demote { .. }]);
    let Some(unit) = unit else {
        // A unit may be running unseen.
        return steps.retain(|_| !fails_io && !demotes);
    };
    if !unit.phase.is_active() {
        return;
    }
    let stop = Step::Service(ServiceStep::Stop { resource: name.to_owned() });
    if fails_io && !mutant::is("fail I/O under a service") {
        return steps.insert(0, stop);
    }
    // The unit demotes when it ends.
    steps.retain(|_| !demotes);
    let is_unwanted =
        here.current && a.and_then(|a| own_run(here, a)).is_none_or(|run| run.number != unit.run);
    let thaws = !steps.is_empty() && resource.is_some_and(|it| it.is_frozen() && !it.lacks_quorum());
    // A stop is repeated, in case the unit's process has died.
    let is_due =
        if unit.phase == Phase::Stopping { steps.is_empty() } else { (is_unwanted || demotes) && !thaws };
    if is_due {
        *steps = vec![stop];
    }
}
