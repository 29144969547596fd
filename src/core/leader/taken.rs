//! PURE: names, minors and ports that are not given out, because somebody else has them on some box. Boxes
//! that are away count by what they said last.

use crate::core::{
    model::{
        drbd::minor_of,
        foreign::Foreign,
        intent::{Assignment, Volume},
        names::BoxName,
    },
    world::World,
};

fn foreign<'a>(world: &World<'a>) -> impl Iterator<Item = &'a Foreign> {
    world.reports.values().filter_map(|report| Some(&report.setup.as_ref()?.foreign))
}

/// DRBD has this name somewhere, and not for a volume that is being removed.
pub fn is_name(world: &World<'_>, name: &str) -> bool {
    let runs =
        world.alive.iter().any(|on| world.current(on).is_some_and(|report| report.resource(name).is_some()));
    runs && !world.intent.removals.values().any(|removal| removal.resource == name)
        || foreign(world).any(|theirs| theirs.names.contains(name))
}

/// Somebody has this port, or a minor that the volume's devices would get from this first one.
pub fn are_numbers(world: &World<'_>, volume: &Volume, minor: u32, port: u16) -> bool {
    let minors = || [0].iter().chain(volume.more.keys()).map(|nr| minor_of(minor, *nr));
    foreign(world)
        .any(|theirs| theirs.ports.contains(&port) || minors().any(|minor| theirs.minors.contains(&minor)))
}

/// What somebody has on this box that the resource needs, like `port 7000`.
pub fn clash(world: &World<'_>, a: &Assignment, on: &BoxName) -> Option<String> {
    world.current(on)?.setup.as_ref()?.foreign.clash(a)
}
