//! One served volume under routine requests, with one failure at a time as in docs/guarantees.md.

use holdfast_core::status::services::serving;
use holdfast_model::{intent::Assignment, values::names::DiskName};

use super::{generate::some_box, hurry, moves::VOLUME};
use crate::{
    check::assignments,
    command::{Command, Verb},
    machine::{ServiceFault, StepFault},
    rng::Rng,
    world::World,
};

/// The longest back-off, and then some.
const RETRIED_WITHIN_MS: u64 = 330_000;

pub(super) fn write(file: &str, value: &str) -> Verb {
    Verb::Write(format!("volumes/{VOLUME}/{file}"), value.to_owned())
}

pub(super) fn first_volume(nine: bool) -> Vec<Command> {
    [
        hurry::first_volume(nine),
        vec![
            Command::Do(None, write("serve", "mount=/srv/0")),
            Command::Unuse(VOLUME.to_owned(), "box2".to_owned()),
            Command::Quiet,
        ],
    ]
    .concat()
}

/// A request, a fault at some moment of it, and the repair.
pub(super) fn next(world: &World, rng: &mut Rng) -> Vec<Command> {
    let Some(a) = assignments(&world.check.durable).find(|a| a.name() == VOLUME) else {
        return vec![Command::Quiet];
    };
    let at = rng.pick(&a.legs.keys().collect::<Vec<_>>()).map(ToString::to_string).unwrap_or_default();
    let request = request(world, rng, a);
    // While a copy moves, DRBD 8.4 has only one.
    let slot = DiskName::new("sdb").ok().filter(|_| !matches!(request, Verb::Mv(..)) && rng.percent(15));
    let mut commands = vec![Command::Ask(some_box(world, rng), request), pause(rng, &[300, 1_500, 6_000])];
    commands.extend(
        slot.clone().map_or_else(|| fault(world, rng, &at), |slot| vec![Command::Pull(at.clone(), slot)]),
    );
    commands.push(pause(rng, &[3_000, 10_000, 30_000]));
    commands.extend(slot.map(|slot| Command::Replug(at.clone(), at.replace("box", "disk"), slot)));
    commands.extend(repair(at));
    commands
}

/// At most as long as one of these milliseconds.
pub(super) fn pause(rng: &mut Rng, choices: &[u64]) -> Command {
    let longest = *rng.pick(choices).unwrap_or(&1);
    Command::Run(rng.within(1, longest))
}

/// Undoes a [`fault`], and waits.
pub(super) fn repair(at: String) -> Vec<Command> {
    vec![
        Command::Mend,
        Command::PowerOn(at.clone()),
        Command::Start(at),
        Command::Run(20_000),
        Command::Quiet,
    ]
}

fn request(world: &World, rng: &mut Rng, a: &Assignment) -> Verb {
    let copy = rng.pick(&a.replicas().collect::<Vec<_>>()).map(ToString::to_string).unwrap_or_default();
    match rng.below(12) {
        0..4 => write("serve-on", &copy),
        4 => write("serve-on", "none"),
        5 => write("serve", &format!("mount=/srv/{}", rng.below(3))),
        6 => write("size", &(a.size.bytes() + (8 << 20)).to_string()),
        7 => write("replicas", &rng.within(2, 3).to_string()),
        8 => Verb::Mv(
            format!("volumes/{VOLUME}/on/{copy}"),
            format!("volumes/{VOLUME}/on/{}", some_box(world, rng)),
        ),
        _ => write("serve-on", "auto"),
    }
}

pub(super) fn fault(world: &World, rng: &mut Rng, at: &str) -> Vec<Command> {
    let others: Vec<_> = world.boxes.iter().map(|m| m.name.to_string()).filter(|name| name != at).collect();
    let cut = |other: &String| Command::Cut(at.to_owned(), other.clone());
    match rng.below(10) {
        0..3 => vec![Command::PowerOff(at.to_owned())],
        3..5 => others.iter().map(cut).collect(),
        5 => rng.pick(&others).map(cut).into_iter().collect(),
        6 => vec![Command::Crash(at.to_owned())],
        7 => vec![Command::FailStep(
            at.to_owned(),
            if rng.percent(50) { StepFault::Before } else { StepFault::After },
        )],
        _ => rng
            .pick(&ServiceFault::ALL)
            .map(|(fault, _)| Command::Service(at.to_owned(), *fault))
            .into_iter()
            .collect(),
    }
}

/// Invariant 11: once the faults have stopped, each service runs unless it was stopped.
pub(super) fn check_all_run(world: &mut World) {
    let unsettled = |world: &World| {
        let view = world.view(world.leader()?)?;
        view.intent.volumes.values().filter_map(|volume| serving(&view, volume)).find(|it| !it.is_settled())
    };
    if unsettled(world).is_some() {
        world.run(RETRIED_WITHIN_MS);
    }
    if let Some(serving) = unsettled(world) {
        world.check.fail(11, format!("a service is {serving}"));
    }
}
