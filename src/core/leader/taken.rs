//! PURE: names, minors and ports that are not given out, because a volume has them, or somebody else on some
//! box. Boxes that are away count by what they said last.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{
        foreign::Foreign,
        minor_of,
        numbers::{MORE_PORTS, Numbers, PORTS},
    },
    intent::{Assignment, Volume},
    mutant,
    refusal::{Errno, Refusal},
    values::names::BoxName,
};

use crate::world::World;

/// The lowest numbers that a new volume can have. ENOSPC: there are none.
pub fn free_numbers(world: &World<'_>, volume: &Volume) -> Result<Numbers, Refusal> {
    let intent = world.intent;
    let leaving =
        intent.removals.values().map(|l| l.minor).filter(|_| !mutant::is("give away minors that leave"));
    let kept = intent.trash.values().map(|removed| removed.assignment.minor);
    let used: BTreeSet<u32> = leaving.chain(kept).collect();
    let free =
        intent.unassigned_numbers().find(|n| !used.contains(&n.minor) && !are_foreign(world, volume, *n));
    free.ok_or_else(|| {
        let [usual, more] = [PORTS, MORE_PORTS].map(|ports| format!("from {} to {}", ports.start, ports.end - 1));
        let text = format!(
            "{} cannot be made: all ports {usual} and {more} are in use; each volume needs one, even in the trash: \
             rmdir a volume in trash",
            volume.name
        );
        Refusal::new(Errno::NoSpace, text)
    })
}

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
fn are_foreign(world: &World<'_>, volume: &Volume, Numbers { minor, port }: Numbers) -> bool {
    let minors = || [0].iter().chain(volume.more.keys()).map(|nr| minor_of(minor, *nr));
    foreign(world)
        .any(|theirs| theirs.ports.contains(&port) || minors().any(|minor| theirs.minors.contains(&minor)))
}

/// What somebody has on this box that the resource needs, like `port 7000`.
pub fn clash(world: &World<'_>, a: &Assignment, on: &BoxName) -> Option<String> {
    world.current(on)?.setup.as_ref()?.foreign.clash(a)
}
