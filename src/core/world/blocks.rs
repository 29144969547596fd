//! Whether a disk's logical blocks go with those of a pool's other disks on that box.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::DiskWish,
    report::Report,
    storage::disk::{Disk, Standing},
    values::names::{BoxName, PoolName},
};

use super::World;

/// Why a disk does not go into the box's part of a pool though it is blank: LVM takes no disks with different
/// logical blocks into one group. Where they differ already it takes any.
pub fn other_blocks(
    world: &World<'_>,
    on: &BoxName,
    report: &Report,
    pool: &PoolName,
    disk: &Disk,
) -> Option<String> {
    let disks = || report.disks.known().into_iter().flatten().map(|(_, disk)| disk);
    let claimed = |disk: &&Disk| matches!(&disk.standing, Standing::Claimed(there) if there == pool);
    let mut there: BTreeSet<u32> = disks().filter(claimed).map(|disk| disk.block_bytes).collect();
    if there.is_empty() {
        // The first that was handed over will begin the group.
        let wishes = world.intent.disks.values();
        let mut wishes = wishes.filter(|wish| &wish.on == on && wish.pool.as_ref() == Some(pool));
        let comes = |wish: &DiskWish| {
            let is_free = |disk: &&Disk| disk.standing == Standing::Blank || wish.wipe.is_some();
            disks().find(|disk| disk.ident == wish.ident).filter(is_free)
        };
        there.extend(wishes.find_map(comes).map(|disk| disk.block_bytes));
    }
    let (own, there) = (disk.block_bytes, there.into_iter().collect::<Vec<_>>());
    match there[..] {
        [bytes] if bytes != own && bytes != 0 && own != 0 => Some(format!(
            "its blocks have {own} bytes, but the pool's disks here have {bytes}, and LVM cannot mix block \
             sizes: create a separate pool with mkdir pools/NAME"
        )),
        _ => None,
    }
}
