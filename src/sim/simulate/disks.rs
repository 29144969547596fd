//! One volume that every box tries to write, clients too, while its boxes go off and its disks are pulled out, and put
//! back or replaced. Other operators take a disk away only while all other copies are good.

use holdfast_model::{
    intent::{Assignment, DiskWish, Record},
    values::names::DiskName,
};

use super::{
    VOTED_WITHIN_MS,
    generate::some_box,
    moves::{VOLUME, repair, write},
};
use crate::{
    check::assignments,
    command::{Command, Verb},
    machine::Machine,
    rng::Rng,
    storage::Drive,
    world::World,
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
        _ if rng.percent(25) => replace(world, rng).unwrap_or_default(),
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
    let is_faulty = |m: &&Machine| !m.on || m.storage.drives.iter().any(is_missed);
    if world.boxes.iter().filter(is_faulty).count() >= FAULTS {
        return None;
    }
    let name = world.boxes[at].name.to_string();
    if rng.percent(50) || world.leader().is_none_or(|leader| leader == at) {
        return Some(vec![Command::PowerOff(name)]);
    }
    let slot = world.boxes[at].storage.drives.iter().find_map(|drive| drive.slot.clone())?;
    let voted = (!world.version.is_9()).then_some(Command::Run(VOTED_WITHIN_MS));
    let pull = if rng.percent(30) { Command::PullIdle(name, slot) } else { Command::Pull(name, slot) };
    Some([pull].into_iter().chain(voted).collect())
}

/// It is pulled out, and its group has not gone on without it.
fn is_missed(drive: &Drive) -> bool {
    drive.slot.is_none() && !drive.left_behind
}

/// A missed drive, its box, and a free slot there.
fn missed<'w>(world: &'w World, rng: &mut Rng) -> Option<(&'w Machine, &'w Drive, DiskName)> {
    let drives = world.boxes.iter().flat_map(|m| m.storage.drives.iter().map(move |drive| (m, drive)));
    let (machine, drive) = *rng.pick(&Vec::from_iter(drives.filter(|(_, drive)| is_missed(drive))))?;
    let mut slots = ('b'..='h').filter_map(|letter| DiskName::new(format!("sd{letter}")).ok());
    Some((machine, drive, slots.find(|slot| machine.storage.in_slot(slot).is_none())?))
}

fn put_back(world: &World, rng: &mut Rng) -> Option<Command> {
    let (machine, drive, slot) = missed(world, rng)?;
    Some(Command::Replug(machine.name.to_string(), drive.ident.to_string(), slot))
}

/// docs/recovery.md, in either order. The release is refused if the disk may have the last copy.
fn replace(world: &World, rng: &mut Rng) -> Option<Vec<Command>> {
    let (machine, drive, slot) = missed(world, rng)?;
    let Record::Disk(wish) = world.check.durable.get(&DiskWish::key(&machine.name, &drive.ident))? else {
        return None;
    };
    let release = Verb::Write(format!("nodes/{}/disks/{}/pool", wish.on, wish.name), "none".to_owned());

    let mut commands = vec![
        Command::Ask(some_box(world, rng), release),
        Command::Run(rng.within(1, 10_000)),
        Command::Plug(machine.name.to_string(), slot, drive.size, None),
    ];
    if rng.percent(50) {
        commands.reverse();
    }
    Some(commands)
}
