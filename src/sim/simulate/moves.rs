//! One volume whose copies come and go all the time, while up to two boxes fail, and every box tries to write it.
//! Other operators seldom have a fault, a write and a second fault within one move.

use holdfast_model::{drbd::Role, intent::Assignment};

use super::generate::some_box;
use crate::{
    check::assignments,
    command::{Command, Verb},
    rng::Rng,
    world::World,
};

/// The one of [`first_volume`](super::hurry::first_volume).
pub(super) const VOLUME: &str = "v1";
/// So many boxes have a fault at a time, at most.
const FAULTS: usize = 2;

/// What happens next, and the time until the one after.
pub(super) fn next(world: &World, rng: &mut Rng) -> Vec<Command> {
    let a = assignments(&world.check.durable).find(|a| a.name() == VOLUME);
    let mut commands = a.map_or_else(Vec::new, |a| match rng.below(10) {
        0..2 => {
            change(world, rng, a).map(|verb| Command::Ask(some_box(world, rng), verb)).into_iter().collect()
        }
        2..4 => fault(world, rng, a).unwrap_or_default(),
        4..7 => write(world, rng, a).unwrap_or_default(),
        _ => repair(world, rng),
    });
    let longest = *rng.pick(&[300, 1_500, 1_500, 10_000]).unwrap_or(&0);
    commands.push(Command::Run(rng.within(1, longest)));
    commands
}

fn change(world: &World, rng: &mut Rng, a: &Assignment) -> Option<Verb> {
    let volume = format!("volumes/{VOLUME}");
    let from = *rng.pick(&a.replicas().collect::<Vec<_>>())?;
    let to = some_box(world, rng);
    Some(match rng.below(10) {
        0..5 => Verb::Mv(format!("{volume}/on/{from}"), format!("{volume}/on/{to}")),
        5 => Verb::Write(format!("{volume}/size"), (a.size.bytes() + (32 << 20)).to_string()),
        6 if rng.percent(50) => Verb::Mkdir(format!("{volume}/on/{to}")),
        6 => Verb::Rmdir(format!("{volume}/on/{to}")),
        _ => Verb::Write(format!("{volume}/replicas"), rng.within(2, 3).to_string()),
    })
}

/// A box of the volume goes off, is cut off from all others, or loses its daemon.
fn fault(world: &World, rng: &mut Rng, a: &Assignment) -> Option<Vec<Command>> {
    let at = rng.pick(&a.legs.keys().collect::<Vec<_>>())?.to_string();
    let others = world.boxes.len() - 1;
    let is_cut_off = |at: usize| world.net.cut.iter().filter(|(from, _)| *from == at).count() == others;
    let faulty = world.boxes.iter().enumerate().filter(|(at, m)| m.mind.is_none() || is_cut_off(*at));
    let names = world.boxes.iter().map(|m| m.name.to_string()).filter(|name| *name != at);
    (faulty.count() < FAULTS).then(|| match rng.below(4) {
        0 => names.map(|other| Command::Cut(at.clone(), other)).collect(),
        1 => vec![Command::Crash(at.clone())],
        _ => vec![Command::PowerOff(at.clone())],
    })
}

/// Where the device is open it is written, and perhaps closed. Another box tries to get it.
pub(super) fn write(world: &World, rng: &mut Rng, a: &Assignment) -> Option<Vec<Command>> {
    let member = |name: &str| world.find(name).filter(|at| !world.is_stranger(*at));
    let used = |name: &str| world.kernels.used(member(name)?, &a.resource);
    let names: Vec<_> =
        world.boxes.iter().map(|m| m.name.to_string()).filter(|on| used(on).is_some()).collect();
    let on = rng.pick(&names)?.clone();
    let here = used(&on)?;
    let with = |command: fn(String, String) -> Command| command(VOLUME.to_owned(), on.clone());
    let close = rng.percent(70).then(|| with(Command::Unuse));
    if here.openers > 0 {
        return Some([with(Command::Put)].into_iter().chain(close).collect());
    }
    let nine = world.version.is_9();
    if nine && world.may_open(world.find(&on)?, VOLUME)
        || !nine && here.role == Role::Primary && rng.percent(70)
    {
        return Some([with(Command::Use), with(Command::Put)].into_iter().chain(close).collect());
    }
    let role = if here.role == Role::Primary { "secondary" } else { "primary" };
    let verb = Verb::Write(format!("volumes/{VOLUME}/on/{on}/role"), role.to_owned());
    (!nine && a.is_fenced()).then(|| vec![Command::Ask(some_box(world, rng), verb)])
}

/// One box at a time, so that any of two may be the first to come back.
pub(super) fn repair(world: &World, rng: &mut Rng) -> Vec<Command> {
    let dead = world.boxes.iter().filter(|m| m.mind.is_none());
    let back = dead.map(|m| if m.on { Command::Start } else { Command::PowerOn }(m.name.to_string()));
    let all: Vec<_> = back.chain((!world.net.cut.is_empty()).then_some(Command::Mend)).collect();
    rng.pick(&all).cloned().into_iter().collect()
}
