//! PURE: DRBD's options that suit the disks and links of a new volume. What an operator sets goes over them.
//!
//! DRBD's own defaults suit a link of 1 Gbit/s. Each of these counts for one end only, so boxes that do not know
//! of them go on with the others. docs/tuning.md has the reason and the price of each. What must not go in:
//! anything that risks data, like leaving out flushes: no disk says that its battery is good.

use holdfast_model::{
    drbd::options::Options, intent::Assignment, storage::disk::Standing, values::names::BoxName,
};

use crate::world::{World, replica::Replica};

/// Links of at least so many Mbit/s, whether a disk may rotate, and what suits that. The first that fits counts.
const TABLE: [(u32, bool, &str); 3] = [
    (25_000, false, "al-extents=6433 c-fill-target=1M c-max-rate=2G max-buffers=8000 max-epoch-size=8000"),
    (10_000, false, "al-extents=6433 c-fill-target=1M max-buffers=8000 max-epoch-size=8000"),
    (10_000, true, "al-extents=3389"),
];
/// Goes over each row on DRBD 8.4, whose resync gets 20 KiB/s for each buffer: enough for 1 GiB/s.
const BUFFERS_84: &str = "max-buffers=52000";

/// By the slowest link and the slowest disk of the boxes with a copy. None where one of them is not known.
pub(super) fn for_copies(world: &World<'_>, a: &Assignment) -> Options {
    let slowest_mbit = a.replicas().map(|on| link_mbit(world, on)).min().flatten().unwrap_or_default();
    let rotates = Replica::copies(world, a).any(|copy| may_rotate(&copy));
    let row = TABLE.iter().find(|(mbit, rotating, _)| slowest_mbit >= *mbit && (*rotating || !rotates));
    let Some((.., words)) = row else { return Options::default() };
    let options = Options::from((*words).to_owned());
    let is_84 = a.replicas().filter_map(|on| world.drbd(on)).any(|drbd| !drbd.is_9());
    if is_84 { Options::from(BUFFERS_84.to_owned()).over(&options) } else { options }
}

fn link_mbit(world: &World<'_>, on: &BoxName) -> Option<u32> {
    let address = world.intent.members.get(on)?.address;
    world.current(on)?.setup.as_ref()?.links_mbit.get(&address).copied()
}

/// Any disk of its pool there does: the copy may grow onto each.
fn may_rotate(copy: &Replica<'_>) -> bool {
    let is_its = |standing: &Standing| matches!(standing, Standing::Claimed(pool) if copy.leg.pool.as_ref() == Some(pool));
    let disks = copy.report().and_then(|report| report.disks.known());
    disks.is_none_or(|disks| disks.values().any(|disk| disk.rotational && is_its(&disk.standing)))
}
