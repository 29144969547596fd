//! What `serving` and `health` say of a volume's service.

use std::fmt;

use holdfast_model::{
    intent::{Assignment, Volume},
    refusal::one_line,
    service::{Failure, Phase, Service},
    step::lane,
    values::{names::BoxName, properties::READ_WRITE},
};
use serde::{Deserialize, Serialize};

use super::{
    problem::{Code, Problem},
    words::ServiceState,
};
use crate::{
    leader::{place::Wanted, replicas::find_places, services::holder},
    world::{
        replica::Replica,
        services::{Fitness, Obstacle},
        view::View,
    },
};

/// The first line of `serving`, as it appears in `status.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Serving {
    /// Its first word.
    pub state: ServiceState,
    /// The box that this is about.
    #[serde(rename = "box")]
    pub on: Option<BoxName>,
    /// Why it does not run. It may quote foreign text.
    pub reason: Option<String>,
}

impl Serving {
    fn new(state: ServiceState, on: Option<&BoxName>, reason: Option<&str>) -> Self {
        Self { state, on: on.cloned(), reason: reason.map(one_line) }
    }

    /// It is as the operator asked.
    pub fn is_settled(&self) -> bool {
        matches!(self.state, ServiceState::Running | ServiceState::Stopped)
    }
}

impl fmt::Display for Serving {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.state.as_str())?;
        let word = if self.state == ServiceState::Migrating { "to" } else { "on" };
        self.on.iter().try_for_each(|on| write!(f, " {word} {on}"))?;
        self.reason.iter().try_for_each(|why| write!(f, ": {why}"))
    }
}

/// None: the volume has no service, and none is still stopping.
pub fn serving(view: &View, volume: &Volume) -> Option<Serving> {
    let a = view.intent.assignments.get(&volume.id);
    let stopping = || {
        let units = Replica::all(&view.world(), a?).filter_map(|leg| Some((leg, leg.unit()?)));
        let mut active = units.filter(|(_, unit)| unit.phase.is_active() && unit.phase != Phase::Pending);
        active
            .next()
            .map(|(leg, unit)| Serving::new(ServiceState::Stopping, Some(leg.on), unit.why.as_deref()))
    };
    let Some(service) = volume.wanted_service() else {
        return stopping()
            .or_else(|| volume.service.as_ref().map(|_| Serving::new(ServiceState::Stopped, None, None)));
    };
    let Some(a) = a else {
        return Some(Serving::new(ServiceState::Waiting, None, Some("the volume has no copies yet")));
    };
    if let Some(next) = &service.next {
        return Some(Serving::new(ServiceState::Migrating, Some(&next.on), None));
    }
    let state =
        holder(&view.world(), volume).and_then(|(leg, run)| match leg.unit_in(run).map(|unit| unit.phase) {
            Some(Phase::Running) => Some(ServiceState::Running),
            Some(Phase::Starting) => Some(ServiceState::Starting),
            Some(_) => None,
            // It needs neither its daemon nor a link to this box.
            None if leg.report().is_none_or(|it| it.services.known().is_none()) && leg.is_seen_in_use()
                || run.started && leg.is_heard_elsewhere() =>
            {
                Some(ServiceState::Running)
            }
            None if leg.unit().is_some_and(|unit| unit.phase == Phase::Pending) => {
                Some(ServiceState::Starting)
            }
            None => (view.leader.is_some() && leg.start_obstacle(run.alone).is_none())
                .then_some(ServiceState::Starting),
        });
    state
        .map(|state| Serving::new(state, service.on(), None))
        .or_else(stopping)
        .or_else(|| Some(down(view, a, service)))
}

/// A sentence about the last migration of a running guest, if that has failed.
pub fn failed_migration(service: &Service) -> Option<String> {
    let is_running = service.is_guest() && service.run.as_ref().is_some_and(|run| run.started);
    let failed = service.failed.as_ref().filter(|failed| is_running && failed.is_migration)?;
    Some(format!("its migration to {} failed: {}", failed.on, one_line(failed.why.as_ref()?)))
}

/// The last run that ended with an error.
pub fn last_failure(service: &Service) -> Option<Serving> {
    let failed = service.failed.as_ref()?;
    Some(Serving::new(ServiceState::Failed, Some(&failed.on), Some(failed.why.as_ref()?)))
}

fn obstacles<'a>(view: &'a View, a: &'a Assignment) -> Vec<(&'a BoxName, Obstacle<'a>)> {
    Replica::copies(&view.world(), a).filter_map(|leg| Some((leg.on, leg.start_obstacle(false)?))).collect()
}

/// Why no box runs it.
fn down(view: &View, a: &Assignment, service: &Service) -> Serving {
    let (all, copies) = (obstacles(view, a), a.replicas().count());
    if let Some(failed) =
        last_failure(service).filter(|_| service.run.is_none() && service.failures as usize >= copies)
    {
        return failed;
    }
    let reasons = all.iter().map(|(on, why)| format!("{on} {why}")).collect::<Vec<_>>().join("; ");
    let why = match all.first() {
        _ if view.leader.is_none() => "no box leads".to_owned(),
        _ if all.len() < copies => "the leader is choosing a box".to_owned(),
        Some((on, why)) if all.iter().all(|(_, why)| matches!(why, Obstacle::Lacks(_))) => {
            return Serving::new(ServiceState::Failed, Some(on), Some(&format!("it {why}")));
        }
        Some((_, Obstacle::InUse(on))) => format!("the volume is in use on {on}"),
        Some(_) | None => reasons,
    };
    Serving::new(ServiceState::Waiting, None, Some(&why))
}

/// Settings that lock clients out, or could make a user root.
fn access_problems(view: &View, volume: &Volume) -> Vec<Problem> {
    let Some(service) = &volume.service else { return Vec::new() };
    let (about, options) = (lane(volume.name.as_str()), service.spec.mount_options());
    let chap = volume.chap.as_ref().filter(|it| it.is_placeholder()).map(|_| {
        format!("{about}: its export was restored without its CHAP password: write USER PASSWORD, or none, into {about}/serve-chap")
    });
    // An explicit `suid` or `dev` is root's decision.
    let is_decided =
        [["nosuid", "suid"], ["nodev", "dev"]].iter().all(|both| both.iter().any(|it| options.contains(it)));
    let mut credentials = view.intent.cluster.iter().flat_map(|it| it.credentials.iter());
    let clients =
        credentials.any(|(_, value)| value.starts_with(READ_WRITE)).then(|| "API clients".to_owned());
    let others =
        view.intent.operators_of(volume.group.as_str()).map(|it| format!("the Unix group {it}")).or(clients);
    let mount = service.spec.mount.as_ref().zip(others).filter(|_| !is_decided).map(|(mount, others)| {
        format!(
            "{about}: its service mounts {mount} without nosuid,nodev, and {others} can influence its contents: \
             add options=nosuid,nodev to {about}/serve, or options=suid,dev to accept that"
        )
    });
    Code::ChapMissing.each(&about, chap).chain(Code::MountUnsafe.each(&about, mount)).collect()
}

/// A service that is down, and boxes that could not take it over.
pub(super) fn problems(view: &View, volume: &Volume) -> Vec<Problem> {
    let mut all = access_problems(view, volume);
    let (Some(serving), Some(a)) = (serving(view, volume), view.intent.assignments.get(&volume.id)) else {
        return all;
    };
    let about = lane(volume.name.as_str());
    let is_new = || {
        !a.born || a.unformatted || obstacles(view, a).iter().any(|(_, why)| *why == Obstacle::Unconfigured)
    };
    // Between retries it is down all the same.
    let retries =
        volume.wanted_service().filter(|it| it.failures > 1 && !serving.is_settled()).and_then(last_failure);
    if let Some(failed) = retries.as_ref().or((serving.state == ServiceState::Failed).then_some(&serving)) {
        all.push(Code::ServiceDown.at(
            &about,
            format!("{about}: its service {failed}; to retry now: echo auto > {about}/serve-on"),
        ));
    } else if serving.reason.is_some() && !is_new() {
        all.push(
            Code::ServiceDown
                .at(&about, format!("{about}: its service is {serving}{}", remedy(view, a, &about))),
        );
    }
    for leg in Replica::copies(&view.world(), a).filter(|_| volume.wanted_service().is_some()) {
        let unit = leg.unit().filter(|_| serving.on.as_ref() != Some(leg.on));
        let stuck = unit.filter(|unit| unit.phase == Phase::Stopping).and_then(|unit| unit.why.as_ref());
        let lacks = || Some(format!("{}{}", unit?.lacks.as_ref()?, alternative(view, volume, &leg)));
        let why = stuck.map(|why| format!("is still stopping the service: {why}")).or_else(lacks);
        all.extend(why.map(|why| {
            Code::ServiceUnready
                .at(&about, format!("{about}: its service cannot fail over to {}, which {why}", leg.on))
        }));
        all.extend(Code::ServiceUnready.each(&about, unreachable_libvirts(&leg, &about)));
    }
    all
}

/// The boxes that are known to have all that the volume's service needs. Empty if it has none.
pub fn fit_boxes<'a>(view: &'a View, volume: &Volume) -> impl Iterator<Item = &'a BoxName> + use<'a> {
    let a = view.intent.assignments.get(&volume.id).filter(|_| volume.service.is_some());
    let is_fit =
        move |on: &&BoxName| a.is_some_and(|a| view.world().fitness(Some(&a.resource), on) == Fitness::Fit);
    view.intent.members.keys().filter(is_fit)
}

/// Follows what this copy's box lacks: where the copy could go instead, or that there is no such box.
fn alternative(view: &View, volume: &Volume, copy: &Replica<'_>) -> String {
    let (world, name) = (view.world(), &volume.name);
    let (Some(pool), Some(drbd)) = (&copy.leg.pool, world.drbd(copy.on)) else { return String::new() };
    let wanted = Wanted::of(&view.intent, volume, pool, drbd);

    match find_places(&world, copy.a, &wanted, 1).0.pop().map(|on| (world.fitness(wanted.served, &on), on)) {
        Some((Fitness::Fit, to)) => {
            format!("; or move that copy: mv volumes/{name}/on/{} volumes/{name}/on/{to}", copy.on)
        }
        Some((Fitness::Unknown, _)) => String::new(),
        Some((Fitness::Lacking, _)) | None => "; no box that can run it could take that copy".to_owned(),
    }
}

/// The boxes to which this one could not migrate a guest. One that is away has a line of its own.
fn unreachable_libvirts(leg: &Replica<'_>, about: &str) -> Vec<String> {
    let line = |other: Replica<'_>| {
        let why = leg.unit()?.unreachable.get(other.on).filter(|_| other.is_heard())?;
        let address = leg.world.intent.members.get(other.on)?.address;
        Some(format!(
            "{about}: its guest cannot migrate from {0} to {1}, whose libvirt is unreachable ({2}): let root on {0} \
             run ssh {address} without a question",
            leg.on,
            other.on,
            one_line(why)
        ))
    };
    Replica::copies(&leg.world, leg.a).filter_map(line).collect()
}

#[allow(clippy::wildcard_enum_match_arm)] // the others pass, or have lines of their own
fn remedy(view: &View, a: &Assignment, about: &str) -> String {
    let remedy = obstacles(view, a).into_iter().find_map(|(on, why)| match why {
        Obstacle::Unguarded(other) => Some(format!(
            "; if {other} is off and has no newer data, force a start: write `none` and then `{on}` into \
             {about}/serve-on"
        )),
        Obstacle::Newer(other) => Some(format!("; bring {other} back")),
        Obstacle::InUse(_) => {
            Some("; if this persists, unmount or close the volume on the box that uses it".to_owned())
        }
        _ => None,
    });
    remedy.unwrap_or_default()
}

/// What would keep a service from failing over, by design or by experience.
pub(super) fn advice(view: &View, volume: &Volume) -> Option<Problem> {
    let (service, about) = (volume.wanted_service()?, lane(volume.name.as_str()));
    let mut copies =
        view.intent.assignments.get(&volume.id).into_iter().flat_map(|a| Replica::copies(&view.world(), a));
    let local_state = copies.find_map(|copy| copy.unit()?.local_state.as_deref()).map(one_line);
    let text = match &service.failed {
        Some(Failure { on, why: Some(why), started: false, is_migration })
            if service.run.as_ref().is_some_and(|run| run.started) =>
        {
            let what = if *is_migration { "migrate to" } else { "start on" };
            format!("failed to {what} {on}: {}; fix that, then echo auto > {about}/serve-on", one_line(why))
        }
        _ if view.intent.replicas_of(volume) < 2 => {
            format!("cannot fail over with one copy: echo 2 > {about}/replicas to add a second")
        }
        _ if view.intent.members.len() < 3 => {
            "can only be moved manually: automatic failover needs a third box".to_owned()
        }
        _ if view
            .intent
            .options_of(volume)
            .all()
            .any(|(option, value)| option.name == "protocol" && value != "C") =>
        {
            format!(
                "can lose writes in a failover: write protocol=C into {about}/options to make replication \
                 synchronous"
            )
        }
        _ => format!(
            "has its guest's {} on the box, which a failover leaves behind: see \"TPM and UEFI\" in docs/guests.md",
            local_state?
        ),
    };
    Some(Code::ServiceAdvice.at(&about, format!("{about}: its service {text}")))
}

/// The service runs on this leg, and another box could take it over.
pub(super) fn can_move_from(leg: &Replica<'_>) -> bool {
    leg.unit().is_some_and(|unit| unit.phase.is_active()) && has_standby(leg)
}

fn has_standby(leg: &Replica<'_>) -> bool {
    let Some(service) = leg.world.intent.volume_of(leg.a).and_then(Volume::wanted_service) else {
        return false;
    };
    Replica::copies(&leg.world, leg.a)
        .any(|other| other.on != leg.on && other.unfit_to_serve().is_none() && !service.fails_on(other.on))
}

/// The volumes whose service could run on another box, and does not yet. A shutdown waits for these.
pub fn handed_over_from_here(view: &View) -> Vec<&str> {
    let is_moving = |volume: &&Volume| {
        let (service, me) = volume.wanted_service().zip(view.me.as_ref())?;
        let own = Replica::of(&view.world(), view.intent.assignments.get(&volume.id)?, me)?;
        let was_here = service.on() == Some(me) || service.failed.as_ref().is_some_and(|it| &it.on == me);
        Some(
            was_here
                && has_standby(&own)
                && service.run.as_ref().is_none_or(|run| &run.on == me || !run.started),
        )
    };
    view.intent.volumes.values().filter(|it| is_moving(it) == Some(true)).map(|it| it.name.as_str()).collect()
}
