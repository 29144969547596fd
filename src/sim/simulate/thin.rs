//! An operator whose volumes lie in a thin pool: takes snapshots in use, clones them, goes back, lets the
//! pool run full. Now and then the pool is a thick one, where the snapshots run full.

use holdfast_model::{
    intent::Record,
    values::{names::DiskName, size::Size},
};

use super::{
    generate::{some_box, some_volume},
    hurry,
};
use crate::{
    command::{Command, Verb},
    rng::Rng,
    world::World,
};

fn write(path: &str, value: &str) -> Verb {
    Verb::Write(path.to_owned(), value.to_owned())
}

/// A pool on all boxes that new volumes go to, and a volume in it that is being written.
pub(super) fn first_volume(world: &World, nine: bool, rng: &mut Rng) -> Vec<Command> {
    let kind = match rng.below(100) {
        0..25 => "zfs",
        25..45 => "thick",
        _ => "thin",
    };
    // Existing storage: a volume group, or a thin pool in one.
    let shared = (kind != "zfs" && rng.percent(40))
        .then(|| if kind == "thin" && rng.percent(50) { "pve/data" } else { "vg0" });
    let pool = [
        write("pools/main/kind", if rng.percent(50) { "thin" } else { "lvm" }),
        Verb::Mkdir("pools/thin".to_owned()),
        write("pools/thin/kind", kind),
        write("groups/default/pool", "thin"),
        write("pools/main/claim", "none"),
        write("pools/thin/claim", "blank"),
    ];
    let plug = |name: String| {
        Some(Command::Plug(
            name,
            DiskName::new("sde").ok()?,
            Size(1 << 30),
            shared.map(|it| format!("vg={it}")),
        ))
    };
    let disks = world.boxes.iter().filter_map(|m| plug(m.name.to_string()));
    let pool = pool.into_iter().map(|verb| Command::Do(None, verb));
    let uses = world
        .boxes
        .iter()
        .filter_map(|m| Some(write(&format!("nodes/{}/use", m.name), &format!("thin={}", shared?))));
    let uses = uses.flat_map(|verb| [Command::Quiet, Command::Do(None, verb)]);
    pool.chain(disks).chain(uses).chain([Command::Quiet]).chain(hurry::first_volume(nine)).collect()
}

/// What the operator does next. None: there is nothing to do it with.
pub(super) fn next(world: &World, rng: &mut Rng) -> Option<Vec<Command>> {
    let (at, name) = (some_box(world, rng), format!("s{}", rng.within(1, 6)));
    let volume = if rng.percent(60) { "v1".to_owned() } else { some_volume(rng) };
    let ask = |verb| Command::Ask(at.clone(), verb);
    let taken = world.check.durable.under("snapshot/").filter_map(|(_, record)| {
        if let Record::Snapshot(s) = record { Some(s.name.to_string()) } else { None }
    });
    let taken = rng.pick(&taken.collect::<Vec<_>>()).cloned();
    let writers: Vec<_> =
        world.kernels.uses().filter(|(_, resource, used)| *resource == volume && used.openers > 0).collect();
    let writer = rng.pick(&writers).map(|(at, ..)| world.boxes[*at].name.to_string());
    Some(match rng.below(20) {
        0..9 => {
            let whose =
                if rng.percent(85) { format!("volumes/{volume}") } else { "groups/default".to_owned() };
            let mut commands = vec![ask(Verb::Mkdir(format!("{whose}/snapshots/{name}")))];
            for _ in 0..rng.below(12) {
                commands.push(Command::Run(rng.within(20, 300)));
                commands.extend(writer.clone().map(|on| Command::Put(volume.clone(), on)));
            }
            commands
        }
        9..11 => vec![ask(Verb::Rmdir(format!("volumes/{volume}/snapshots/{}", taken?)))],
        11..14 => {
            let new = some_volume(rng);
            let snapshot = taken.filter(|_| rng.percent(60)).unwrap_or_default();
            let from = write(&format!("volumes/{new}/from"), &format!("{volume}@{snapshot}"));
            vec![ask(Verb::Mkdir(format!("volumes/{new}"))), Command::Run(500), ask(from)]
        }
        14..17 => {
            let (file, value) = match rng.below(8) {
                0 => ("deployed", "0".to_owned()),
                1 => ("deployed", "1".to_owned()),
                _ => ("from", taken?),
            };
            let back = ask(write(&format!("volumes/{volume}/{file}"), &value));
            let close = writer.iter().flat_map(|on| {
                [
                    Command::Unuse(volume.clone(), on.clone()),
                    ask(write(&format!("volumes/{volume}/on/{on}/role"), "secondary")),
                ]
            });
            close.chain([Command::Run(1_500), back]).collect()
        }
        17 => vec![ask(write(&format!("volumes/{volume}/pool"), rng.pick(&["main", "thin"])?))],
        18 => vec![
            ask(write("groups/default/snapshot-every", rng.pick(&["1m", "never"])?)),
            ask(write("groups/default/snapshot-keep", "1")),
        ],
        _ => {
            let on = world.find(&at)?;
            let drive = world.boxes[on].storage.in_slot(&DiskName::new("sde").ok()?)?;
            // As with a disk that dies: see `simulate`.
            let full =
                [Command::Overflow(at.clone(), "thin".to_owned()), Command::Run(super::VOTED_WITHIN_MS)];
            (world.boxes[on].on && world.can_spare(on, drive)).then(|| full.into())?
        }
    })
}
