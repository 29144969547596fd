//! PURE: which sector size a volume has. DRBD takes it from the disks, so placement has to keep it.

use holdfast_model::{
    intent::{Assignment, Volume},
    refusal::{Errno, Refusal},
    values::{
        names::{BoxName, PoolName},
        sector_size::{FORCED_BYTES, SMALLEST_BYTES, SectorSize},
    },
};

use crate::world::{World, replica::Replica};

/// The sector size of these pools, if it is known for all and equal.
pub(super) fn common<'a>(
    world: &World<'_>,
    pools: impl Iterator<Item = (&'a BoxName, &'a PoolName)>,
) -> Option<u32> {
    let mut sizes = pools.map(|(on, pool)| world.block_bytes(on, pool));
    sizes.next().filter(|first| *first > 0 && sizes.all(|bytes| bytes == *first))
}

/// Takes a missing size from the first copies; after a rebuild, from those that are UpToDate.
pub(super) fn note(world: &World<'_>, a: &mut Assignment) {
    if a.forced_blocks {
        a.block_bytes = FORCED_BYTES;
    } else if a.block_bytes == 0 {
        let copies = Replica::copies(world, a).filter(|copy| !a.born || copy.is_up_to_date());
        let blocks = copies.filter_map(|copy| Some(world.block_bytes(copy.on, copy.leg.pool.as_ref()?)));
        a.block_bytes = blocks.max().unwrap_or_default();
    }
}

/// No report can change the size any more.
pub fn is_final(a: &Assignment) -> bool {
    a.exact_blocks || a.forced_blocks && a.block_bytes > 0 || a.block_bytes == SMALLEST_BYTES
}

/// Makes the size final once all copies have it. With `mixed` or an older version they may all have moved to smaller
/// sectors. The device has those since, and its content may depend on them.
pub(super) fn settle(world: &World<'_>, a: &mut Assignment, volume: &Volume) {
    note(world, a);
    let pools = a.legs.iter().filter_map(|(on, leg)| Some((on, leg.pool.as_ref()?)));
    if !is_final(a)
        && let Some(bytes) = common(world, pools)
    {
        let good = Replica::copies(world, a).filter(|copy| copy.is_up_to_date()).count();
        if good >= usize::from(world.intent.replicas_of(volume)) {
            a.block_bytes = a.block_bytes.min(bytes);
        }
        a.exact_blocks = bytes == a.block_bytes && bytes > SMALLEST_BYTES;
    }
    a.exact_blocks &= volume.sector_size != SectorSize::Mixed;
}

/// The box's drbdadm would reject a file with [`Assignment::forced_blocks`], and with it every command.
pub(super) fn lacks_block_size(world: &World<'_>, on: &BoxName) -> bool {
    world.reports.get(on).and_then(|report| report.setup.as_ref()).is_some_and(|it| it.lacks_block_size)
}

/// The setting after a request. A volume with copies accepts no size but its own.
pub(super) fn admit(world: &World<'_>, old: &Volume, asked: SectorSize) -> Result<SectorSize, Refusal> {
    let is_forced = asked == SectorSize::Forced;
    let is_unable =
        |on: &&BoxName| lacks_block_size(world, on) || world.drbd(on).is_some_and(|it| !it.is_9());
    if let Some(on) = world.reports.keys().find(|on| is_forced && is_unable(on)) {
        let text = format!("\"{asked}\" needs DRBD 9 and drbd-utils 9.24 or newer: install them on {on}");
        return Err(Refusal::new(Errno::NotSupported, text));
    }
    match asked.bytes().zip(world.intent.assignments.get(&old.id)) {
        Some((bytes, a)) if bytes != a.block_bytes || is_forced && !a.forced_blocks => Err(Refusal::new(
            Errno::NotSupported,
            format!(
                "\"{asked}\" can no longer be set: {} keeps the sector size of its first disks; mkdir another \
                 volume, and set sector-size before you set its size",
                old.name
            ),
        )),
        Some(_) if old.sector_size != SectorSize::Mixed => Ok(old.sector_size),
        Some(_) | None => Ok(asked),
    }
}
