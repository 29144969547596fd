//! Who knows who the members are: what is asked before a box is taken out.

use holdfast_model::{drbd::vote::majority, values::names::BoxName};

use super::World;

/// Who has to keep the present membership before `leaving` may be taken out of it: those that are not known
/// to, unless most members are. Majorities have a box in common only where memberships are one step apart, so
/// most know of a step before the next one is made: they grant nothing to a side that counts other boxes than
/// they do. The only one that is left is none of two majorities by itself, and goes by the operator's word
/// about the others.
pub fn behind<'a>(world: &World<'a>, leaving: &BoxName) -> Vec<&'a BoxName> {
    let members = &world.intent.members;
    if is_left_alone(world, leaving) || most_know_members(world) {
        return Vec::new();
    }
    members.keys().filter(|name| !knows_members(world, name)).collect()
}

/// One box is there, and the one that is to go is not.
pub fn is_left_alone(world: &World<'_>, leaving: &BoxName) -> bool {
    let there = world.intent.members.keys().filter(|name| world.alive.contains(*name));
    there.count() == 1 && !world.alive.contains(leaving)
}

/// A box keeps the members as they are, also after a loss of power. So what it said before it went away
/// counts.
pub(crate) fn knows_members(world: &World<'_>, name: &BoxName) -> bool {
    world.reports.get(name).is_some_and(|report| report.known_keys == world.intent.keys_crc())
}

/// Most boxes are known to keep the members as they are.
pub fn most_know_members(world: &World<'_>) -> bool {
    let members = &world.intent.members;
    members.keys().filter(|name| knows_members(world, name)).count() >= majority(members.len())
}
