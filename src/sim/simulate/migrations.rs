//! Live migrations with one failure at a time: of a served guest, and of one that a platform moves with the permanent permission.

use holdfast_model::intent::Assignment;

use super::{
    generate::some_box,
    hurry,
    moves::VOLUME,
    serving::{fault, pause, repair, write},
};
use crate::{check::assignments, command::Command, rng::Rng, world::World};

pub(super) fn first_volume(nine: bool, rng: &mut Rng) -> Vec<Command> {
    let mut writes =
        vec![if rng.percent(50) { write("serve", "vm=web") } else { write("two-primaries", "always") }];
    if nine && rng.percent(30) {
        writes.insert(0, write("replicas", "3"));
    }

    let mut commands = hurry::first_volume(nine);
    commands.push(Command::Unuse(VOLUME.to_owned(), "box2".to_owned()));
    commands.extend(writes.into_iter().flat_map(|verb| [Command::Do(None, verb), Command::Quiet]));
    commands
}

/// A migration, a fault at some moment of it, and the repair.
pub(super) fn next(world: &World, rng: &mut Rng) -> Vec<Command> {
    let Some(a) = assignments(&world.check.durable).find(|a| a.name() == VOLUME) else {
        return vec![Command::Quiet];
    };
    let legs = Vec::from_iter(a.legs.keys().map(ToString::to_string));
    let at = rng.pick(&legs).cloned().unwrap_or_default();
    if !a.served {
        return by_platform(world, rng, a, &at);
    }

    let to = rng.pick(&Vec::from_iter(a.replicas())).map(ToString::to_string).unwrap_or_default();
    let mut commands =
        vec![Command::Ask(some_box(world, rng), write("serve-on", &to)), pause(rng, &[1_500, 6_000])];
    commands.extend(fault(world, rng, &at));
    commands.push(pause(rng, &[3_000, 30_000, 90_000]));
    commands.extend(repair(at));
    commands
}

/// Both boxes keep the volume open. One writes, and the other reads what was acknowledged. On DRBD 9 they need no copy.
fn by_platform(world: &World, rng: &mut Rng, a: &Assignment, at: &str) -> Vec<Command> {
    let is_9 = world.version.is_9();
    let users = a.legs.iter().filter(|(_, leg)| is_9 || leg.pool.is_some());
    let mut users = Vec::from_iter(users.map(|(on, _)| on.to_string()));
    users.sort_by_cached_key(|_| rng.below(1 << 32));
    let [source, target, ..] = &users[..] else { return vec![Command::Quiet] };
    let on = |command: fn(String, String) -> Command, user: &String| command(VOLUME.to_owned(), user.clone());
    let role =
        |user: &String, role| (!is_9).then(|| Command::Do(None, write(&format!("on/{user}/role"), role)));

    let mut commands = Vec::new();
    for user in [source, target] {
        commands.extend(role(user, "primary"));
        commands.extend([Command::Run(8_000), on(Command::Use, user), on(Command::Put, source)]);
    }
    let (writer, reader) = if rng.percent(50) { (source, target) } else { (target, source) };
    commands.extend([Command::Run(2_000), on(Command::Put, writer), pause(rng, &[300, 3_000])]);

    commands.extend(fault(world, rng, at));
    for _ in 0..rng.within(1, 8) {
        commands.extend([pause(rng, &[1_000, 15_000]), on(Command::Put, writer), on(Command::Get, reader)]);
    }

    let mut repair = repair(at.to_owned());
    let quiet = repair.pop();
    commands.extend(repair);
    for user in [source, target] {
        commands.push(on(Command::Unuse, user));
        commands.extend(role(user, "secondary"));
    }
    commands.extend(quiet);
    commands
}
