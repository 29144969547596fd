//! One volume that every box tries to write, clients too, while its boxes go off and its disks are pulled out and put
//! back. Other operators take a disk away only while all other copies are good.

use super::{
    VOTED_WITHIN_MS,
    generate::some_box,
    moves::{VOLUME, repair, write},
};
use crate::{
    core::model::{intent::Assignment, values::names::DiskName},
    sim::{
        check::assignments,
        command::{Command, Verb},
        machine::Machine,
        rng::Rng,
        world::World,
    },
};

/// So many boxes have a fault at a time, at most.
const FAULTS: usize = 2;

/// What happens next, and the time until the one after.
pub(super) fn next(world: &World, rng: &mut Rng) -> Vec<Command> {
    let a = assignments(&world.check.durable).find(|a| a.name() == VOLUME);
    let mut commands = match rng.below(20) {
        0 => vec![Command::Ask(some_box(world, rng), change(world, rng))],
        1..6 => a.and_then(|a| fault(world, rng, a)).unwrap_or_default(),
        6..15 => a.and_then(|a| write(world, rng, a)).unwrap_or_default(),
        15..18 => repair(world, rng),
        _ => Vec::from_iter(put_back(world, rng)),
    };
    let longest = *rng.pick(&[100, 1_000, 4_000, 10_000]).unwrap_or(&0);
    commands.push(Command::Run(rng.within(1, longest)));
    commands
}

fn change(world: &World, rng: &mut Rng) -> Verb {
    match rng.percent(50) {
        true => Verb::Write(format!("volumes/{VOLUME}/replicas"), rng.within(2, 3).to_string()),
        false => Verb::Mkdir(format!("volumes/{VOLUME}/on/{}", some_box(world, rng))),
    }
}

/// A box with a copy goes off, or loses its disk unless it leads.
fn fault(world: &World, rng: &mut Rng, a: &Assignment) -> Option<Vec<Command>> {
    let at = world.find(rng.pick(&a.replicas().collect::<Vec<_>>())?.as_str())?;
    let is_faulty = |m: &&Machine| !m.on || m.storage.drives.iter().any(|drive| drive.slot.is_none());
    if world.boxes.iter().filter(is_faulty).count() >= FAULTS {
        return None;
    }
    let name = world.boxes[at].name.to_string();
    if rng.percent(50) || world.leader().is_none_or(|leader| leader == at) {
        return Some(vec![Command::PowerOff(name)]);
    }
    let slot = world.boxes[at].storage.drives.iter().find_map(|drive| drive.slot.clone())?;
    let voted = (!world.version.is_9()).then_some(Command::Run(VOTED_WITHIN_MS));
    Some([Command::Pull(name, slot)].into_iter().chain(voted).collect())
}

fn put_back(world: &World, rng: &mut Rng) -> Option<Command> {
    let drives = world.boxes.iter().flat_map(|m| m.storage.drives.iter().map(move |drive| (m, drive)));
    let away: Vec<_> = drives.filter(|(_, drive)| drive.slot.is_none()).collect();
    let (machine, drive) = rng.pick(&away)?;
    Some(Command::Replug(machine.name.to_string(), drive.ident.to_string(), DiskName::new("sdb").ok()?))
}
