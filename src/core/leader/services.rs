//! Which box runs a volume's service. A choice only permits a start: the box checks again, and DRBD has the last word.

use holdfast_model::{
    intent::{Assignment, Duty, Volume},
    rule,
    service::{Failure, Phase, Run, Service},
    step::lane,
    values::names::BoxName,
};

use super::{guests, place::Wanted, replicas::staying, snapshots::is_rolling_back};
use crate::world::{World, replica::Replica, services::Obstacle};

/// The pause before a box that has failed is tried again. It doubles with each further failure.
const BACK_OFF_MS: u64 = 5_000;
const BACK_OFF_MAX_MS: u64 = 300_000;
/// A run of this length ends the back-off.
const STABLE_MS: u64 = 60_000;
/// A box that could start the unit has so long to do it.
const START_WITHIN_MS: u64 = 30_000;
/// All ports of a switch that has rebooted are back within this time of the first.
const PORTS_WITHIN_MS: u64 = 60_000;

/// The volume with the leader's next decision, if one is due. `age_ms`: how long its service record has been as it is, while not
/// [held up](is_held_up). `linked_ms`: how long the leader's box has heard a majority.
pub fn decide(world: &World<'_>, volume: &Volume, mut age_ms: u64, linked_ms: u64) -> Option<Volume> {
    let old = volume.wanted_service().filter(|_| !is_rolling_back(volume))?;
    let a = world.intent.assignments.get(&volume.id)?;
    let mut service = old.clone();
    let with = |service: Service, service_stopped| {
        let new = Volume { service: Some(service.into()), service_stopped, ..volume.clone() };
        Some(with_role(world, volume, new)).filter(|new| new != volume)
    };
    if guests::has_powered_off(world, a, old) {
        return with(Service { has_run: true, ..Service::new(service.spec) }, true);
    }
    if old.next.is_some() {
        guests::settle_migration(world, a, &mut service, age_ms);
        return with(service, false);
    }

    if let Some(failure) = old.run.as_ref().and_then(|run| failure(world, a, run, age_ms)) {
        service.failures = if failure.why.is_some() { old.failures.saturating_add(1) } else { 1 };
        (service.run, service.failed, age_ms) = (None, Some(failure), 0);
    }
    note_running(world, a, &mut service, age_ms);
    service.run = service.run.filter(|run| a.legs.contains_key(&run.on));
    if let Some(on) =
        next_box(world, volume, a, &service, age_ms).filter(|_| !awaits_port(world, &service, linked_ms))
    {
        let alone = Replica::of(world, a, on).is_some_and(|leg| served_last(&service, &leg));
        let run = Some(new_run(world, on, alone));
        if migrates(world, a, &service) {
            service.next = run;
        } else {
            service.run = run;
        }
    }
    with(service, false)
}

/// After a network outage the ports return one by one. A guest's box that is still silent may be the next, and its guest lives.
fn awaits_port(world: &World<'_>, service: &Service, linked_ms: u64) -> bool {
    let is_silent = service.run.as_ref().is_some_and(|run| run.started && !world.alive.contains(&run.on));
    service.is_guest()
        && is_silent
        && linked_ms < PORTS_WITHIN_MS
        && rule::is_on("a guest outlasts a network outage")
}

/// The service is a running guest, which leaves its box by live migration.
pub(super) fn migrates(world: &World<'_>, a: &Assignment, service: &Service) -> bool {
    let runs_and_can_leave = |run: &Run| {
        let source = Replica::of(world, a, &run.on)?;
        Some(source.unit_in(run)?.phase == Phase::Running && guests::can_migrate(&source))
    };
    service.is_guest() && service.run.as_ref().and_then(runs_and_can_leave) == Some(true)
}

/// A run that the next commit can record.
pub(super) fn new_run(world: &World<'_>, on: &BoxName, alone: bool) -> Run {
    let stamp = world.intent.stamp;
    // Both only grow. Epochs are seconds since 1970, so the sum fits.
    Run {
        on: on.clone(),
        number: stamp.epoch.wrapping_add(stamp.revision) as u32,
        alone,
        ordered: false,
        started: false,
    }
}

/// On DRBD 8.4 the role follows a service, unless that is and stays stopped.
pub(super) fn with_role(world: &World<'_>, old: &Volume, mut new: Volume) -> Volume {
    if old.wanted_service().or(new.wanted_service()).is_some() {
        // The leader's generation counts: a box without resources may run the other one.
        let leader = world.intent.cluster.iter().map(|cluster| &cluster.leader);
        let drbd = leader.chain(world.reports.keys()).find_map(|on| world.drbd(on));
        let has_roles = drbd.is_some_and(|drbd| !drbd.is_9());
        new.primary = new.wanted_service().and_then(Service::on).filter(|_| has_roles).cloned();
    }
    new
}

/// The box is being drained or serviced, its copy is to go, or it shuts down under a guest.
pub fn is_to_be_left(volume: &Volume, leg: &Replica<'_>) -> bool {
    let world = &leg.world;
    let loses_copy = world.intent.pool_of(volume).zip(world.drbd(leg.on)).is_some_and(|(pool, drbd)| {
        !staying(world, leg.a, &Wanted::of(world.intent, volume, &pool, drbd)).contains(leg.on)
    });
    let shuts_down = leg.unit().is_some_and(|unit| unit.phase.is_active() && unit.guest.is_leaving);
    loses_copy || shuts_down || world.duty(leg.on) != Duty::Active
}

/// The run is over, and its box has released the volume.
fn failure(world: &World<'_>, a: &Assignment, run: &Run, age_ms: u64) -> Option<Failure> {
    let leg = Replica::of(world, a, &run.on)?;
    let why = match leg.unit_in(run) {
        Some(unit) => {
            // After a forced demotion the rest of the stop can take long.
            let is_demoted = || leg.resource().is_some_and(|resource| !resource.is_used());
            (unit.phase == Phase::Ended || unit.phase == Phase::Stopping && is_demoted())
                .then(|| unit.why.clone())?
        }
        None => {
            let report = leg.report().filter(|_| age_ms >= START_WITHIN_MS)?;
            Some(
                report
                    .trouble
                    .get(&lane(&a.resource))
                    .map_or("it did not start in time: see /cluster/debug/plan on that box", String::as_str)
                    .to_owned(),
            )
        }
    };
    Some(Failure { on: run.on.clone(), why, started: run.started, is_migration: false })
}

fn note_running(world: &World<'_>, a: &Assignment, service: &mut Service, age_ms: u64) {
    let Some(run) = &mut service.run else { return };
    if Replica::of(world, a, &run.on)
        .and_then(|leg| leg.unit_in(run))
        .is_none_or(|it| it.phase != Phase::Running)
    {
        return;
    }
    if run.started && age_ms >= STABLE_MS {
        service.failures = 0;
    }
    // A failed start on another box stays on record: the next failover would meet it again.
    service.failed.take_if(|failed| failed.on == run.on || failed.started && service.failures == 0);
    // A failed migration is tried again, if its reason remains.
    service.failed.take_if(|failed| failed.is_migration && age_ms >= BACK_OFF_MAX_MS);
    (run.started, run.ordered, service.has_run) = (true, false, true);
}

/// Where a new run begins now.
fn next_box<'a>(
    world: &World<'a>,
    volume: &Volume,
    a: &'a Assignment,
    service: &Service,
    age_ms: u64,
) -> Option<&'a BoxName> {
    let Some(run) = &service.run else {
        return best(world, volume, a, service, |leg| {
            age_ms >= back_off_ms(service, leg) && leg.start_obstacle(served_last(service, leg)).is_none()
        });
    };
    let holder = Replica::of(world, a, &run.on)?;
    if holder.unit_in(run).is_some() {
        // A working service is not stopped for a box on which it has failed.
        let takes_over = |leg: &Replica<'_>| {
            holder.sees_good(leg)
                && leg.unfit_to_serve().is_none()
                && !is_to_be_left(volume, leg)
                && !service.fails_on(leg.on)
        };
        return (run.started && is_to_be_left(volume, &holder))
            .then(|| best(world, volume, a, service, takes_over))?;
    }
    let is_restarting = holder.start_obstacle(run.alone)? == Obstacle::Unconfigured;
    let stays = is_restarting || run.started && holder.is_heard_elsewhere();
    best(world, volume, a, service, |leg| !stays && leg.start_obstacle(false).is_none())
}

/// The last run ended on this box, which has not rebooted since.
fn served_last(service: &Service, leg: &Replica<'_>) -> bool {
    service.run.is_none()
        && service.failed.as_ref().is_some_and(|failed| &failed.on == leg.on)
        && leg.unit().is_some_and(|unit| unit.phase == Phase::Ended)
}

/// The chosen box has to wait, as for the old one to stop. This time does not count against it.
pub fn is_held_up(world: &World<'_>, volume: &Volume) -> bool {
    holder(world, volume).is_some_and(|(leg, run)| {
        let waits = || leg.start_obstacle(run.alone).is_some_and(|why| why != Obstacle::Unconfigured);
        leg.unit_in(run).is_none() && (leg.is_seen_in_use() || waits())
    })
}

/// Each other copy gets one try at once.
fn back_off_ms(service: &Service, leg: &Replica<'_>) -> u64 {
    let Some(failed) = &service.failed else { return 0 };
    match (service.failures as usize).checked_sub(leg.a.replicas().count()) {
        Some(repeats) => (BACK_OFF_MS << repeats.min(10)).min(BACK_OFF_MAX_MS),
        None if &failed.on == leg.on => BACK_OFF_MS,
        None => 0,
    }
}

/// After a failure the boxes take turns by name. Otherwise one that stays wins, and then the one with the fewest services.
fn best<'a>(
    world: &World<'a>,
    volume: &Volume,
    a: &'a Assignment,
    service: &Service,
    fits: impl Fn(&Replica<'_>) -> bool,
) -> Option<&'a BoxName> {
    let failed = service.failed.as_ref().filter(|it| it.why.is_some() && service.run.is_none());
    let rank = |leg: &Replica<'a>| {
        let units = leg.report().and_then(|report| report.services.known()).into_iter().flatten();
        let turn = failed.map(|failed| (leg.on <= &failed.on, leg.on));
        (turn, is_to_be_left(volume, leg), units.filter(|(_, unit)| unit.phase.is_active()).count())
    };
    Replica::copies(world, a).filter(fits).min_by_key(rank).map(|leg| leg.on)
}

/// The chosen box's leg.
pub fn holder<'a>(world: &World<'a>, volume: &'a Volume) -> Option<(Replica<'a>, &'a Run)> {
    let run = volume.wanted_service()?.run.as_ref()?;
    Some((Replica::of(world, world.intent.assignments.get(&volume.id)?, &run.on)?, run))
}
