//! The next command of a run: a wish, a use of a device, a fault or its repair.

use holdfast_model::{
    drbd::{Role, numbers::META_NAME},
    intent::Assignment,
    values::{names::DiskName, size::Size},
};

use crate::{
    check::assignments,
    command::{Command, Verb},
    drbd::BoxId,
    machine::{Eye, Machine, StepFault},
    rng::Rng,
    storage::Content,
    world::World,
};

/// A clock jumps by so much.
const YEAR_S: i64 = 365 * 24 * 3_600;

pub(super) fn generate(world: &World, rng: &mut Rng, major: u8) -> Command {
    match rng.below(100) {
        0..12 if major < 9 => contest(world, rng).unwrap_or(Command::Run(200)),
        0..32 => Command::Run(rng.within(1, 800)),
        32..40 => Command::Run(rng.within(800, 6_000)),
        40..68 => operator(world, rng, major),
        68..80 => data(world, rng, major).unwrap_or(Command::Run(100)),
        80..90 => repair(world, rng),
        _ => fault(world, rng).unwrap_or(Command::Run(100)),
    }
}

pub(super) fn some_box(world: &World, rng: &mut Rng) -> String {
    let at = usize::try_from(rng.below(world.boxes.len() as u64)).unwrap_or(0);
    world.boxes[at].name.to_string()
}

pub(super) fn some_volume(rng: &mut Rng) -> String {
    format!("v{}", rng.within(1, 5))
}

fn operator(world: &World, rng: &mut Rng, major: u8) -> Command {
    let volume = some_volume(rng);
    let write = |path: String, value: &str| Verb::Write(path, value.to_owned());
    let size =
        *rng.pick(&["32M", "64M", "64M", "96M", "160M", "400M", "9G", "1", "none", "x"]).unwrap_or(&"64M");
    let verb = match rng.below(100) {
        0..22 => Verb::Mkdir(format!("volumes/{volume}")),
        22..44 => write(format!("volumes/{volume}/size"), size),
        44..50 => {
            write(format!("volumes/{volume}/spec"), &format!("size={size} replicas={}", rng.within(1, 3)))
        }
        50..58 => write(format!("volumes/{volume}/replicas"), &rng.within(0, 4).to_string()),
        58..66 => {
            let (a, b) = (some_box(world, rng), some_box(world, rng));
            write(
                format!("volumes/{volume}/place"),
                &if rng.percent(25) { "auto".to_owned() } else { format!("{a} {b}") },
            )
        }
        66..76 => Verb::Rmdir(format!("volumes/{volume}")),
        76..80 => trash(world, rng, volume),
        80..88 if major < 9 && (all_vote(world) || all_there(world)) => {
            let role = if rng.percent(50) { "primary" } else { "secondary" };
            write(format!("volumes/{volume}/on/{}/role", some_box(world, rng)), role)
        }
        80..85 if major >= 9 || rng.percent(10) => {
            let part = format!("volumes/{volume}/on/{}", some_box(world, rng));
            match rng.below(4) {
                0 | 1 => Verb::Mkdir(part),
                2 => Verb::Rmdir(part),
                _ => write(format!("{part}/kind"), rng.pick(&["replica", "client"]).unwrap_or(&"client")),
            }
        }
        80..90 if rng.percent(20) => {
            let pool = *rng.pick(&["main", "main", "ssd"]).unwrap_or(&"main");
            let claims = ["none", "blank", "blank", "blank size>=2G", "blank rotational=1", "blank size"];
            write(format!("pools/{pool}/claim"), rng.pick(&claims).unwrap_or(&"none"))
        }
        80..90 => {
            let at = some_box(world, rng);
            let slot = *rng.pick(&["sdb", "sdc", "sdd"]).unwrap_or(&"sdb");
            if rng.percent(20) {
                return Command::Ask(some_box(world, rng), wipe_order(world, rng, &at, slot));
            }
            write(
                format!("nodes/{at}/disks/{slot}/pool"),
                rng.pick(&["main", "main", "ssd", "none"]).unwrap_or(&"main"),
            )
        }
        90..91 => Verb::Mkdir("pools/ssd".to_owned()),
        91..92 => {
            let at = some_box(world, rng);
            let key = world.boxes.iter().find(|m| m.name.as_str() == at).and_then(|m| m.made_keys.first());
            let key = key.filter(|_| rng.percent(10)).map_or("new", String::as_str);
            write(format!("nodes/{at}/key"), key)
        }
        92..93 => Verb::Rmdir("pools/ssd".to_owned()),
        93..95 => Verb::Mkdir("groups/g".to_owned()),
        95..96 => Verb::Rmdir("groups/g".to_owned()),
        96..97 => write("groups/g/replicas".to_owned(), &rng.within(1, 3).to_string()),
        97..98 if rng.percent(20) => write("token".to_owned(), "new"),
        97..98 if rng.percent(40) => {
            let net = rng.below(3);
            let host = rng.within(1, world.boxes.len() as u64);
            write(
                format!("nodes/box{host}/address"),
                &format!("10.77.{net}.{}", if rng.percent(90) { host } else { 1 }),
            )
        }
        97..98 => match world.find(&some_box(world, rng)) {
            Some(at) if world.can_go(at) => Verb::Rmdir(format!("nodes/{}", world.boxes[at].name)),
            Some(_) | None => Verb::Rmdir(format!("nodes/{}", world.boxes[0].name)),
        },
        98..99 if rng.percent(30) => {
            write("heal-after".to_owned(), rng.pick(&["never", "5s", "20s", "1h"]).unwrap_or(&"1h"))
        }
        98..99 if rng.percent(60) => {
            let duty = rng.pick(&["active", "active", "drain", "away"]).unwrap_or(&"active");
            write(format!("nodes/{}/duty", some_box(world, rng)), duty)
        }
        98..99 => {
            let at = if rng.percent(30) { "auto".to_owned() } else { some_box(world, rng) };
            write("preferred-leader".to_owned(), &at)
        }
        _ => write(format!("volumes/{volume}/group"), "g"),
    };
    Command::Ask(some_box(world, rng), verb)
}

/// Names change, and what was removed is restored or destroyed.
fn trash(world: &World, rng: &mut Rng, volume: String) -> Verb {
    let removed = world.check.durable.keys().filter(|key| key.starts_with("trash/"));
    let removed: Vec<String> = removed.cloned().collect();
    match (rng.below(4), rng.pick(&removed)) {
        (0, _) => Verb::Mv(format!("volumes/{volume}"), format!("volumes/{}", some_volume(rng))),
        (1 | 2, Some(removed)) => Verb::Mv(removed.clone(), format!("volumes/{volume}")),
        (3, Some(removed)) if rng.percent(50) => Verb::Rmdir(removed.clone()),
        _ => Verb::Write(
            "trash-keep".to_owned(),
            rng.pick(&["0s", "20s", "1d", "1d"]).unwrap_or(&"1d").to_string(),
        ),
    }
}

/// Whoever orders to wipe a disk reads its serial first, as a rule.
fn wipe_order(world: &World, rng: &mut Rng, at: &str, slot: &str) -> Verb {
    let drives = world.find(at).map(|at| &world.boxes[at].storage.drives);
    let drive = drives.into_iter().flatten().find(|d| d.slot.as_ref().is_some_and(|s| s.as_str() == slot));
    let serial = drive.filter(|_| rng.percent(90)).map_or("disk1".to_owned(), |d| d.ident.to_string());
    Verb::Write(format!("nodes/{at}/disks/{slot}/pool"), format!("main wipe={serial}"))
}

/// With 8.4: nothing is written on both sides.
fn all_vote(world: &World) -> bool {
    assignments(&world.check.durable).all(|a| a.is_fenced() || a.replicas().count() < 2)
}

/// No box has lost its own store a moment ago: with those of most boxes lost at once, nobody knows who won.
fn all_know_votes(world: &World) -> bool {
    let knows = |m: &Machine, a: &Assignment| m.votes.get(&a.id).is_some_and(|vote| vote.known);
    let voted: Vec<_> = assignments(&world.check.durable).filter(|a| a.is_fenced()).collect();
    let members = world.boxes.iter().enumerate().filter(|(at, _)| !world.is_stranger(*at));
    members.into_iter().all(|(_, m)| voted.iter().all(|a| knows(m, a)))
}

fn all_there(world: &World) -> bool {
    world.boxes.iter().all(|m| m.on) && world.net.cut.is_empty()
}

/// What somebody does with a device: where it is open, more likely that.
fn data(world: &World, rng: &mut Rng, major: u8) -> Option<Command> {
    let open: Vec<(String, BoxId)> = world
        .kernels
        .uses()
        .filter(|(_, resource, used)| used.openers > 0 && *resource != META_NAME)
        .map(|(at, resource, _)| (called(world, resource), at))
        .collect();
    if let Some((volume, at)) = rng.pick(&open).filter(|_| rng.percent(75)) {
        let at = world.boxes[*at].name.to_string();
        return Some(match rng.below(10) {
            0..7 => Command::Put(volume.clone(), at),
            7..8 => Command::Get(volume.clone(), at),
            _ => Command::Unuse(volume.clone(), at),
        });
    }
    let volume = some_volume(rng);
    let legs: Vec<(String, String)> = assignments(&world.check.durable)
        .filter(|a| a.name() == volume)
        .flat_map(|a| a.legs.keys().map(|on| (a.resource.clone(), on.to_string())))
        .collect();
    let (resource, at) = rng.pick(&legs)?.clone();
    // With 8.4 a device is only opened where the operator asked for it to be Primary.
    let primary = world.find(&at).and_then(|at| world.kernels.used(at, &resource)).map(|used| used.role);
    let may = major >= 9 && world.may_open(world.find(&at)?, &volume);
    (may || primary == Some(Role::Primary)).then_some(Command::Use(volume, at))
}

/// The volume that DRBD knows by this name.
fn called(world: &World, resource: &str) -> String {
    let mut all = assignments(&world.check.durable);
    all.find(|a| a.resource == resource).map_or(resource, Assignment::name).to_owned()
}

/// 8.4: the two copies of one resource are set against each other: the wire between them, their boxes and
/// daemons, who is to be Primary, and what is written.
fn contest(world: &World, rng: &mut Rng) -> Option<Command> {
    let two = assignments(&world.check.durable).filter(|a| a.is_fenced() && a.replicas().count() == 2);
    let voters = |a: &Assignment| -> Vec<String> {
        let voted = |m: &&Machine| m.votes.get(&a.id).is_some_and(|vote| vote.grant.is_some());
        world.boxes.iter().filter(voted).map(|m| m.name.to_string()).collect()
    };
    let two: Vec<(String, Vec<String>, Vec<String>)> = two
        .map(|a| (a.resource.clone(), a.replicas().map(ToString::to_string).collect(), voters(a)))
        .collect();
    let (resource, boxes, voters) = rng.pick(&two)?.clone();
    let used = |name: &String| {
        world.find(name).and_then(|at| world.kernels.used(at, &resource)).map(|u| (u.role, u.openers))
    };
    let is_primary = |name: &String| used(name).is_some_and(|(role, _)| role == Role::Primary);
    let primary = boxes.iter().find(|name| is_primary(name)).or(boxes.first())?.clone();
    let other = boxes.iter().find(|name| **name != primary)?.clone();
    let volume = called(world, &resource);
    let role =
        |on: &String, role: &str| Verb::Write(format!("volumes/{volume}/on/{on}/role"), role.to_owned());
    let meta = resource == META_NAME;
    let open = used(&primary).is_some_and(|(_, openers)| openers > 0);
    Some(match rng.below(10) {
        0..2 => Command::Cut(primary, other),
        2 => Command::Cut(primary, some_box(world, rng)),
        3 if rng.percent(30) => Command::PowerOff(primary),
        3 => Command::Crash(primary),
        4 | 5 if !meta => Command::Ask(some_box(world, rng), role(&primary, "secondary")),
        6 | 7 if !meta => Command::Ask(some_box(world, rng), role(&other, "primary")),
        8 if !meta && !open && is_primary(&primary) => Command::Use(volume, primary),
        8 | 9 if !meta && open => Command::Put(volume, primary),
        9 if !voters.is_empty() && all_know_votes(world) => Command::Spoil(rng.pick(&voters)?.clone()),
        _ => Command::Run(rng.within(200, 4_000)),
    })
}

fn repair(world: &World, rng: &mut Rng) -> Command {
    let strangers: Vec<BoxId> = (0..world.boxes.len()).filter(|at| world.is_stranger(*at)).collect();
    if let Some(at) = rng.pick(&strangers).copied().filter(|_| rng.percent(40)) {
        return stranger(world, rng, at);
    }
    let off: Vec<_> = world.boxes.iter().filter(|m| !m.on).collect();
    let dead: Vec<_> = world.boxes.iter().filter(|m| m.on && m.mind.is_none()).collect();
    let away: Vec<_> = world
        .boxes
        .iter()
        .flat_map(|m| m.storage.drives.iter().map(move |d| (m, d)))
        .filter(|(_, d)| d.slot.is_none())
        .collect();
    match rng.below(10) {
        0..4 => rng.pick(&off).map(|m| Command::PowerOn(m.name.to_string())),
        4..7 => rng.pick(&dead).map(|m| Command::Start(m.name.to_string())),
        7..8 => {
            let slot = DiskName::new(*rng.pick(&["sdb", "sdc", "sdd"]).unwrap_or(&"sdd")).ok();
            rng.pick(&away)
                .zip(slot)
                .map(|((m, d), slot)| Command::Replug(m.name.to_string(), d.ident.to_string(), slot))
        }
        _ => Some(Command::Mend),
    }
    .unwrap_or(Command::Mend)
}

/// What becomes of a box that was removed: it is replaced, or its past is cleared, and it joins again.
pub(super) fn stranger(world: &World, rng: &mut Rng, at: BoxId) -> Command {
    let name = world.boxes[at].name.to_string();
    if !world.boxes[at].on {
        return Command::PowerOn(name);
    }
    if world.boxes[at].saved.is_none() {
        return Command::AskJoin(name, some_box(world, rng), rng.percent(20));
    }
    match (rng.below(4), DiskName::new("sdb")) {
        (0, _) => Command::Replace(name),
        (1, Ok(slot)) => Command::Plug(name, slot, Size(2 << 30), None),
        (_, _) => Command::Leave(name),
    }
}

fn fault(world: &World, rng: &mut Rng) -> Option<Command> {
    let at = some_box(world, rng);
    let other = some_box(world, rng);
    let leads = world.find(&at).is_some_and(|at| world.leads_alone(at));
    Some(match rng.below(100) {
        0..12 => Command::Crash(at),
        12..16 => Command::Stop(at),
        16..22 if assignments(&world.check.durable).any(|a| a.is_guarded()) => Command::ShutDown(at),
        16..32 => Command::PowerOff(at),
        32..44 if at != other => Command::Cut(at, other),
        32..44 => return None,
        44..52 if at != other => Command::CutFrom(at, other),
        44..52 => return None,
        52..66 => Command::FailStep(at, if rng.percent(50) { StepFault::Before } else { StepFault::After }),
        66..76 => Command::Blind(at, *rng.pick(&[Eye::Vgs, Eye::Disks, Eye::Conf, Eye::Drbd])?),
        76 if all_know_votes(world) => Command::Spoil(at),
        76..84 => Command::Stale(at, rng.within(50, 3_000)),
        84..86 if rng.percent(50) => Command::Clock(at, *rng.pick(&[YEAR_S, -YEAR_S, -100 * YEAR_S])?),
        84..86 => Command::Usurp(at),
        86..90 if rng.percent(40) => {
            let slot = DiskName::new(*rng.pick(&["sdb", "sdc", "sdd"])?).ok()?;
            let drive = world.boxes[world.find(&at)?].storage.in_slot(&slot);
            let storage = &world.boxes[world.find(&at)?].storage;
            if !drive.is_some_and(|drive| !matches!(storage.drives[drive].content, Content::Pv(_))) {
                return None;
            }
            match rng.below(4) {
                0 => Command::Steer(at, slot, (*rng.pick(&["main", "ssd", "-"])?).to_owned()),
                _ => Command::Fill(at, slot, (*rng.pick(&["ext4", "xfs"])?).to_owned()),
            }
        }
        86..90 => {
            let what = rng.percent(30).then(|| "ext4".to_owned());
            Command::Plug(
                at,
                DiskName::new(*rng.pick(&["sdc", "sdd"])?).ok()?,
                Size(rng.within(1, 3) << 30),
                what,
            )
        }
        _ if leads => return None,
        _ => {
            let number = world.find(&at)?;
            let drives = world.boxes[number].storage.drives.iter().enumerate();
            let plugged: Vec<(usize, DiskName)> =
                drives.filter_map(|(n, d)| Some((n, d.slot.clone()?))).collect();
            let (drive, slot) = rng.pick(&plugged)?.clone();
            if !world.can_spare(number, drive) {
                return None;
            }
            match rng.below(3) {
                0 if rng.percent(30) => Command::Weaken(at, slot),
                0 => Command::BreakDisk(at, slot),
                1 => Command::Pull(at, slot),
                _ => Command::Wipe(at, slot),
            }
        }
    })
}
