//! Disks: handed over to a pool, wiped, adopted.

use holdfast_model::{
    intent::{Change, DiskWish, PoolKind, Record, Txn},
    mutant,
    refusal::{Errno, Refusal, one_line, quote},
    storage::disk::{Disk, Standing, VOLUME_GROUP},
    values::names::{BoxName, DiskName, PoolName},
    wish::WipeOrder,
};

use super::{find_pool, find_staying, last_copies::check_not_last, put, refuse};
use crate::{
    leader::disks::twin,
    world::{World, blocks::other_blocks},
};

/// A disk of a box that is heard, and what was said of it before.
pub(super) fn find_disk<'a>(
    world: &World<'a>,
    on: &BoxName,
    name: &DiskName,
) -> Result<(&'a Disk, Option<&'a DiskWish>), Refusal> {
    find_staying(world.intent, on)?;
    let Some(report) = world.current(on) else {
        return refuse(
            Errno::Failed,
            format!("{on} is away, so its disk {name} cannot be checked; try again when it is back"),
        );
    };
    let Some(disk) = report.disks.known().and_then(|disks| disks.get(name)) else {
        return refuse(Errno::NotFound, format!("{on} has no disk {name}"));
    };
    Ok((disk, world.intent.disks.get(&DiskWish::key(on, &disk.ident))))
}

/// What is said of a disk is kept under what it calls itself: where another in the same box does so too, it
/// would be said of both.
pub(super) fn check_twin(
    world: &World<'_>,
    on: &BoxName,
    name: &DiskName,
    disk: &Disk,
) -> Result<(), Refusal> {
    let disks = world.current(on).and_then(|report| report.disks.known()).into_iter().flatten();
    let mut twins = disks.filter(|(other, there)| there.ident == disk.ident && *other != name);
    let Some((twin, _)) = twins.next() else { return Ok(()) };
    refuse(
        Errno::NotPermitted,
        format!(
            "nodes/{on}/disks/{name} and {twin} both report the identity {}, and cannot be distinguished: \
             unplug one of them",
            disk.ident
        ),
    )
}

fn check_takes_disks(world: &World<'_>, on: &BoxName, pool: &PoolName) -> Result<(), Refusal> {
    let Some(backing) = world.backing(on, pool) else { return Ok(()) };
    let text = format!(
        "pool {pool} takes no disks on {on}, where it lives in {backing}: extend that yourself, or create another pool \
         with mkdir pools/NAME"
    );
    refuse(Errno::NotSupported, text)
}

/// It becomes the pool's if it is blank. With an order, what is on it goes first.
pub(super) fn hand_over(
    world: &World<'_>,
    on: &BoxName,
    name: &DiskName,
    pool: &PoolName,
    order: Option<&WipeOrder>,
) -> Result<Txn, Refusal> {
    let (disk, there) = find_disk(world, on, name)?;
    check_twin(world, on, name, disk)?;
    find_pool(world.intent, pool)?;
    check_takes_disks(world, on, pool)?;
    let path = format!("nodes/{on}/disks/{name}");
    if let Some(order) = order {
        check_serial(world, on, name, disk, &order.serial)?;
    }
    let standing = if mutant::is("claim what is not blank") { &Standing::Blank } else { &disk.standing };
    let wipe = match standing {
        Standing::Claimed(there) if there != pool => {
            return refuse(
                Errno::Busy,
                format!(
                    "{path} belongs to pool {there}: release the disk with echo none > {path}/pool, wait \
                     until its state is blank, then write \"{pool}\" again"
                ),
            );
        }
        Standing::Claimed(_) | Standing::Blank => None,
        Standing::InUse(what) => {
            let group = what.strip_prefix(VOLUME_GROUP).map(|group| {
                format!(
                    "; to use that volume group for a pool and keep its LVs: mkdir pools/NAME, echo \
                     NAME={group} > nodes/{on}/use; if its data is not needed: run vgremove {group} \
                     on that box first"
                )
            });
            let text = format!(
                "{path} is not blank but in use: {what}; it is left alone{}",
                group.unwrap_or_default()
            );
            return refuse(Errno::Busy, text);
        }
        Standing::Foreign(_) if order.is_some_and(|order| order.foreign == disk.foreign()) => {
            // Those of a zpool that is not imported look like anybody's.
            there.filter(|wish| wish.wipe.is_none()).map_or(Ok(()), |wish| check_not_last(world, wish))?;
            disk.foreign()
        }
        Standing::Foreign(what) if order.is_some() => {
            return refuse(
                Errno::Busy,
                format!(
                    "{path} has just changed: it now contains {what}, so it was not erased; if that data \
                     is not needed, repeat the request"
                ),
            );
        }
        Standing::Foreign(what) => {
            return refuse(
                Errno::NotPermitted,
                format!(
                    "{path} is not blank: {what}; to erase it, confirm with the serial from {path}/serial: \
                     echo \"{pool} wipe=SERIAL\" > {path}/pool"
                ),
            );
        }
        Standing::Unfit(why) => {
            return refuse(Errno::NotPermitted, format!("{path} is left alone: {why}"));
        }
    };
    let other = world.current(on).and_then(|report| other_blocks(world, on, report, pool, disk));
    if let Some(why) = other.filter(|_| !matches!(standing, Standing::Claimed(_))) {
        return refuse(
            Errno::NotPermitted,
            format!("{path} does not fit pool {pool}: {why}, then echo NAME > {path}/pool"),
        );
    }
    let wish = DiskWish { wipe, ..DiskWish::of(on.clone(), name.clone(), disk, Some(pool.clone())) };
    let same = there.is_some_and(|there| (&there.pool, &there.wipe) == (&wish.pool, &wish.wipe));
    Ok(if same { Txn::new() } else { put(Record::Disk(wish)) })
}

/// The volume group that the disk is in becomes the pool's on its box, with all its disks and all that is in
/// it.
pub(super) fn adopt(
    world: &World<'_>,
    on: &BoxName,
    name: &DiskName,
    pool: &PoolName,
    group: &str,
) -> Result<Txn, Refusal> {
    let (disk, _) = find_disk(world, on, name)?;
    if find_pool(world.intent, pool)?.kind == PoolKind::Zfs {
        let text = format!(
            "pool {pool} is of kind zfs, and cannot adopt the volume group {}: create a pool for it with \
             mkdir pools/NAME",
            quote(group)
        );
        return refuse(Errno::NotSupported, text);
    }
    let path = format!("nodes/{on}/disks/{name}");
    if disk.standing == Standing::Claimed(pool.clone()) {
        return Ok(Txn::new());
    }
    let standing = Standing::in_group(group);
    if disk.standing != standing {
        return refuse(
            Errno::Invalid,
            format!("{path} is in no volume group {}: the disk's state is {}", quote(group), disk.standing),
        );
    }
    check_takes_disks(world, on, pool)?;
    let shares = |other: &&PoolName| world.backing(on, other).is_some_and(|backing| backing.group() == group);
    if let Some(other) = world.intent.pools.keys().find(shares) {
        let text = format!(
            "{} cannot be adopted, because pool {other} lives in it; to share it: echo {pool}={group} > nodes/{on}/use",
            quote(group)
        );
        return refuse(Errno::Busy, text);
    }
    let there = world.current(on).and_then(|report| report.vgs.known());
    let handed = world.intent.disks.values().any(|wish| &wish.on == on && wish.pool.as_ref() == Some(pool));
    if handed || there.is_none_or(|vgs| vgs.contains_key(pool)) {
        return refuse(
            Errno::Busy,
            format!(
                "{on} has disks in pool {pool} already, and a pool has one volume group per box: mkdir \
                 pools/NAME, and adopt {group} into that pool"
            ),
        );
    }
    let disks = world.current(on).and_then(|report| report.disks.known()).into_iter().flatten();
    let of_group = disks.filter(|(_, disk)| disk.standing == standing).map(|(name, disk)| {
        let wish = DiskWish::of(on.clone(), name.clone(), disk, Some(pool.clone()));
        Change::Put(Record::Disk(DiskWish { adopt: Some(group.to_owned()), ..wish }))
    });
    Ok(of_group.collect())
}

/// The one who orders to wipe it means this disk, and there is no other that could be meant.
fn check_serial(
    world: &World<'_>,
    on: &BoxName,
    name: &DiskName,
    disk: &Disk,
    serial: &str,
) -> Result<(), Refusal> {
    let path = format!("nodes/{on}/disks/{name}");
    let is = one_line(disk.serial.trim());
    if is.is_empty() {
        return refuse(
            Errno::NotPermitted,
            format!(
                "{path} tells holdfast no serial number, so the serial {0} cannot be checked; erase the \
                 disk manually: `wipefs -a {1} && blkdiscard -z {1}` on {on}",
                quote(serial),
                disk.device
            ),
        );
    }
    if is != serial {
        return refuse(
            Errno::Invalid,
            format!("{} is not the serial of {path}: copy the serial from {path}/serial", quote(serial)),
        );
    }
    match twin(world, on, name, disk) {
        Some(twin) => refuse(
            Errno::NotPermitted,
            format!(
                "{path} is left alone: {twin} reports the same identity, {}; unplug one of them",
                disk.ident
            ),
        ),
        None => Ok(()),
    }
}
