//! An operator in a hurry: what people do when something is wrong. They repeat a wish, take it back, cross
//! a colleague's, reboot, pull the wrong disk, and give orders that are meant for boxes that are gone for good.

use holdfast_model::intent::Assignment;

use super::generate::{some_box, some_volume};
use crate::{
    check::assignments,
    command::{Command, Verb},
    rng::Rng,
    world::World,
};

/// There is something to lose from the start: a volume with data in it.
pub(super) fn first_volume(nine: bool) -> Vec<Command> {
    let write = |file: &str, value: &str| Verb::Write(format!("volumes/v1/{file}"), value.to_owned());
    let role = (!nine).then(|| write("on/box2/role", "primary"));
    let made = [
        Verb::Mkdir("volumes/v1".to_owned()),
        write("spec", "size=64M place=box2,box3"),
        write("place", "auto"),
    ];
    let mut commands: Vec<_> =
        made.into_iter().chain(role).flat_map(|verb| [Command::Do(None, verb), Command::Quiet]).collect();
    commands.extend([Command::Use, Command::Put].map(|command| command("v1".to_owned(), "box2".to_owned())));
    commands
}

/// What the operator does next, after `before`. None: there is nothing to do it with.
pub(super) fn hurry(world: &World, rng: &mut Rng, before: &[Command]) -> Option<Vec<Command>> {
    let at = some_box(world, rng);
    let last =
        before.iter().rev().find_map(|c| if let Command::Ask(_, verb) = c { Some(verb) } else { None });
    Some(match rng.below(20) {
        0..3 => vec![Command::Ask(at, last?.clone())],
        3..7 => vec![Command::Ask(at, take_back(world, last?)?)],
        7..12 => {
            let a = built(world, rng)?;
            let (one, other) = (about(world, rng, a)?, about(world, rng, a)?);
            vec![
                Command::Ask(at, one),
                Command::Run(rng.below(1_500)),
                Command::Ask(some_box(world, rng), other),
            ]
        }
        12..14 => reboot(rng, &[at]),
        14 => reboot(rng, &world.boxes.iter().map(|m| m.name.to_string()).collect::<Vec<_>>()),
        15 => wrong_disk(world, rng, at)?,
        16..18 => vec![Command::Ask(at.clone(), Verb::Write("takeover".to_owned(), at))],
        _ => {
            let a = built(world, rng)?;
            let only = format!("only {}", rng.pick(&a.replicas().collect::<Vec<_>>())?);
            vec![Command::Ask(at, Verb::Write(format!("volumes/{}/check", a.name()), only))]
        }
    })
}

fn built<'w>(world: &'w World, rng: &mut Rng) -> Option<&'w Assignment> {
    rng.pick(&assignments(&world.check.durable).filter(|a| !a.is_meta()).collect::<Vec<_>>()).copied()
}

/// One of the wishes that two people may have for a volume at the same time.
fn about(world: &World, rng: &mut Rng, a: &Assignment) -> Option<Verb> {
    let volume = format!("volumes/{}", a.name());
    let from = *rng.pick(&a.replicas().collect::<Vec<_>>())?;
    Some(match rng.below(10) {
        0..4 => Verb::Mv(format!("{volume}/on/{from}"), format!("{volume}/on/{}", some_box(world, rng))),
        4..6 => Verb::Write(format!("{volume}/replicas"), rng.within(1, 3).to_string()),
        6 => Verb::Write(format!("{volume}/size"), (a.size.bytes() + (32 << 20)).to_string()),
        7 => Verb::Write(format!("nodes/{from}/duty"), "drain".to_owned()),
        8 => Verb::Mv(volume, format!("volumes/{}", some_volume(rng))),
        _ => Verb::Rmdir(volume),
    })
}

/// The opposite. Of a box that was taken out and of a size there is none.
fn take_back(world: &World, verb: &Verb) -> Option<Verb> {
    Some(match verb {
        Verb::Mkdir(path) => Verb::Rmdir(path.clone()),
        Verb::Mv(from, to) => Verb::Mv(to.clone(), from.clone()),
        Verb::Rmdir(path) => {
            let kept = world.check.durable.under(format!("trash/{}@", path.strip_prefix("volumes/")?)).last();
            kept.map_or_else(|| Verb::Mkdir(path.clone()), |(key, _)| Verb::Mv(key.clone(), path.clone()))
        }
        Verb::Write(path, _) => {
            let usual = [("/replicas", "2"), ("/place", "auto"), ("/duty", "active"), ("/pool", "main")];
            let (_, value) = usual.into_iter().find(|(file, _)| path.ends_with(file))?;
            Verb::Write(path.clone(), value.to_owned())
        }
        Verb::Cat(_) | Verb::Ls(_) => return None,
    })
}

/// The daemons have a moment to end, which may be too short.
fn reboot(rng: &mut Rng, boxes: &[String]) -> Vec<Command> {
    let mut commands = Vec::new();
    for command in [Command::Stop, Command::PowerOff, power_on(rng)] {
        commands.extend(boxes.iter().cloned().map(command));
        commands.push(Command::Run(rng.within(100, 6_000)));
    }
    commands
}

fn power_on(rng: &mut Rng) -> fn(String) -> Command {
    if rng.percent(50) { Command::PowerOn } else { Command::PowerOnInactive }
}

/// Any disk, whatever is on it. It is put back, perhaps only after a boot without it.
fn wrong_disk(world: &World, rng: &mut Rng, at: String) -> Option<Vec<Command>> {
    let drive = rng.pick(&world.boxes[world.find(&at)?].storage.drives)?;
    let slot = drive.slot.clone()?;
    let mut commands = vec![Command::Pull(at.clone(), slot.clone()), Command::Run(rng.within(4_000, 40_000))];
    if rng.percent(30) {
        commands.extend(reboot(rng, std::slice::from_ref(&at)));
    }
    commands.push(Command::Replug(at, drive.ident.to_string(), slot));
    Some(commands)
}
