//! Boxes are removed or given up while single wires are cut, and come back with their old .res files. Every member
//! tries to write one volume. Other operators seldom remove a box, and mend wires before it is back.

use super::{
    generate::{some_box, stranger},
    moves::{VOLUME, repair, write},
};
use crate::{
    check::assignments,
    command::{Command, Verb},
    rng::Rng,
    world::World,
};

/// So many boxes are without a daemon at a time, at most.
const DOWN: usize = 2;
/// So many stay: fewer have no quorum.
const MEMBERS: usize = 3;

/// What happens next, and the time until the one after.
pub(super) fn next(world: &World, rng: &mut Rng) -> Vec<Command> {
    let a = assignments(&world.check.durable).find(|a| a.name() == VOLUME);
    let mut commands = match rng.below(20) {
        0..4 => Vec::from_iter(change(world, rng)),
        4..9 => Vec::from_iter(fault(world, rng)),
        9..16 => a.and_then(|a| write(world, rng, a)).unwrap_or_default(),
        _ => repair(world, rng),
    };
    let longest = *rng.pick(&[100, 1_000, 4_000, 10_000]).unwrap_or(&0);
    commands.push(Command::Run(rng.within(1, longest)));
    commands
}

/// A box is removed, as a rule one that is away; or one that was removed finds back.
fn change(world: &World, rng: &mut Rng) -> Option<Command> {
    let (strangers, members): (Vec<_>, Vec<_>) =
        (0..world.boxes.len()).partition(|at| world.is_stranger(*at));
    let away: Vec<_> = members.iter().copied().filter(|at| world.boxes[*at].mind.is_none()).collect();
    let verb = match rng.below(10) {
        0 => Verb::Write("heal-after".to_owned(), (*rng.pick(&["5s", "never"])?).to_owned()),
        1 => Verb::Write(format!("volumes/{VOLUME}/replicas"), rng.within(2, 3).to_string()),
        2 => Verb::Mkdir(format!("volumes/{VOLUME}/on/{}", some_box(world, rng))),
        3..8 if members.len() > MEMBERS => {
            let boxes = if rng.percent(90) { &away } else { &members };
            Verb::Rmdir(format!("nodes/{}", world.boxes[*rng.pick(boxes)?].name))
        }
        _ => return rng.pick(&strangers).copied().map(|at| stranger(world, rng, at)),
    };
    Some(Command::Ask(some_box(world, rng), verb))
}

fn fault(world: &World, rng: &mut Rng) -> Option<Command> {
    let (at, other) = (some_box(world, rng), some_box(world, rng));
    let may_go = world.boxes.iter().filter(|machine| machine.mind.is_none()).count() < DOWN;
    match rng.below(10) {
        0..3 if may_go => Some(Command::PowerOff(at)),
        3 if may_go => Some(Command::Crash(at)),
        _ => (at != other).then_some(Command::Cut(at, other)),
    }
}
