//! Disks: handed over to a pool, wiped, adopted, handed back.

use std::collections::BTreeSet;

use super::{find_pool, find_staying, put, refuse};
use crate::core::{
    leader::{
        disks::twin,
        passed::{Cause, reasons, remedies},
        place::{Clients, Wanted},
        replicas::find_places,
        trash,
    },
    model::{
        intent::{Assignment, Change, DiskWish, PoolKind, Record, Txn},
        refusal::{Errno, Refusal, one_line, quote},
        storage::disk::{Disk, Standing, VOLUME_GROUP},
        values::{
            names::{BoxName, DiskName, PoolName},
            sector_size::SectorSize,
            size::Size,
        },
        wish::WipeOrder,
    },
    mutant,
    world::{World, blocks::other_blocks, replica::Replica},
};

/// A disk of a box that is heard, and what was said of it before.
fn find_disk<'a>(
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
fn check_twin(world: &World<'_>, on: &BoxName, name: &DiskName, disk: &Disk) -> Result<(), Refusal> {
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

/// From now on it is in no pool, and no policy takes it. One that is missing is gone for good.
pub(super) fn hand_back(world: &World<'_>, on: &BoxName, name: &DiskName) -> Result<Txn, Refusal> {
    if let Some(wish) = missing(world, on, name) {
        check_not_last(world, wish)?;
        return Ok(vec![Change::Delete(DiskWish::key(on, &wish.ident))]);
    }
    let (disk, there) = find_disk(world, on, name)?;
    check_twin(world, on, name, disk)?;
    let path = format!("nodes/{on}/disks/{name}");
    let in_pool = there.is_some_and(|wish| wish.pool.is_some());
    let group = there.and_then(|wish| wish.adopt.as_ref());
    if let Some(group) = group.filter(|group| disk.standing == Standing::in_group(group)) {
        let of_group = |wish: &&DiskWish| &wish.on == on && wish.adopt.as_ref() == Some(group);
        let wishes = world.intent.disks.values().filter(of_group);
        return Ok(wishes.map(|wish| Change::Delete(DiskWish::key(on, &wish.ident))).collect());
    }
    match &disk.standing {
        Standing::Claimed(_) if there.is_some() && !in_pool => Ok(Txn::new()),
        Standing::Claimed(pool) => {
            let back = put(Record::Disk(DiskWish::of(on.clone(), name.clone(), disk, None)));
            let mut intent = world.intent.clone();
            intent.apply(&back);
            check_emptying(&World { intent: &intent, ..*world }, on, pool, disk, &path)?;
            Ok(back)
        }
        Standing::Foreign(what) | Standing::InUse(what) if in_pool && disk.is_foreign_pv() => refuse(
            Errno::Failed,
            format!(
                "{path} may hold pool data, so it is not released: the disk shows as {what}, but LVM does \
                 not list it in the pool's volume group; check `vgs` and `pvs` on {on}"
            ),
        ),
        Standing::Foreign(_) | Standing::Unfit(_) | Standing::InUse(_) | Standing::Blank => {
            let fails = there.filter(|_| disk.standing != Standing::Blank);
            fails.map_or(Ok(()), |wish| check_not_last(world, wish))?;
            let wish = DiskWish::of(on.clone(), name.clone(), disk, None);
            Ok(if there.is_some() && !in_pool { Txn::new() } else { put(Record::Disk(wish)) })
        }
    }
}

/// Nobody says by the way that the last copy of something is gone for good.
fn check_not_last(world: &World<'_>, wish: &DiskWish) -> Result<(), Refusal> {
    let is = if world.is_plugged_in(wish) {
        "cannot be used: see its reason file"
    } else {
        "is missing: plug it in again"
    };
    let place = format!("nodes/{}/disks/{}, which {is}", wish.on, wish.name);
    wish.pool.iter().try_for_each(|pool| check_no_last_copy(world, &wish.on, pool, &place))
}

/// The same for all that is missing of a box's pool. `place` names that, and how to get it back.
pub(super) fn check_no_last_copy(
    world: &World<'_>,
    on: &BoxName,
    pool: &PoolName,
    place: &str,
) -> Result<(), Refusal> {
    let lost = world.lost_with(on, pool);
    let is_last =
        |a: &&Assignment| a.born && Replica::of(world, a, on).is_some_and(|copy| !copy.is_redundant());
    let Some(a) = lost.filter(|a| !a.is_meta()).find(is_last) else {
        let Some(removed) = trash::last_on(world, on, pool) else {
            return Ok(());
        };
        return refuse(
            Errno::Busy,
            format!(
                "the only copy of trash/{0} is on {place}; if that volume is not \
                 needed, rmdir trash/{0} first",
                removed.label()
            ),
        );
    };
    refuse(
        Errno::Busy,
        format!(
            "no other copy of {0} is known to be UpToDate; the last one is on \
             {place}. If another box with a copy of {0} is away, bring that box back. If the disk is lost, \
             recover from another copy (echo only BOX > volumes/{0}/check), or remove the volume (rmdir \
             volumes/{0})",
            a.name()
        ),
    )
}

/// What lies on a disk that is to go finds room: on the box's other disks of the pool, or else each copy on
/// another box. `world`: as it is when the disk gets nothing new.
fn check_emptying(
    world: &World<'_>,
    on: &BoxName,
    pool: &PoolName,
    disk: &Disk,
    path: &str,
) -> Result<(), Refusal> {
    let report = world.current(on);
    let vg = report.and_then(|report| report.vgs.known()?.get(pool));
    let vg = vg.filter(|vg| vg.missing_pvs == 0);
    let (Some(report), Some(vg), Some(drbd)) = (report, vg, world.drbd(on)) else {
        return refuse(
            Errno::Failed,
            format!(
                "{path} cannot be emptied now: another disk of pool {pool} on {on} is missing or \
                 unreadable: see health"
            ),
        );
    };
    if vg.zpool && vg.pvs.len() > 1 && !vg.used.is_empty() && vg.pvs.get(&disk.device) == Some(&Size(0)) {
        let text = format!(
            "{path} cannot be emptied: it is full, or part of a mirror or raidz; use zpool detach, replace or remove on {on}"
        );
        return refuse(Errno::NotSupported, text);
    }
    if world.fits_elsewhere(on, report, pool, &disk.device) {
        return Ok(());
    }
    // A thin pool leaves a disk only as a whole, and snapshots move to no other box.
    let mut snapshots = world.intent.snapshots.values().filter(|s| s.is_kept() && s.on.get(on) == Some(pool));
    if let Some(snapshot) = snapshots.next() {
        let text = format!(
            "{path} cannot be emptied: the other disks of pool {pool} on {on} have no space for it, and \
             snapshots like {} do not move to other boxes; add disks, or rmdir the snapshots",
            snapshot.name
        );
        return refuse(Errno::NoSpace, text);
    }
    let (names, used) = (vg.lying.get(&disk.device), vg.used.get(&disk.device).copied().unwrap_or_default());
    let lvs = vg.lvs.iter().filter(|lv| names.is_some_and(|names| names.contains(&lv.name)));
    let (mut stuck, mut next) = (Vec::new(), vec!["add disks".to_owned()]);
    let ids: BTreeSet<_> = lvs.map(|lv| &lv.id).collect();
    for a in ids.into_iter().filter_map(|id| world.intent.assignments.get(id)) {
        if world.follows(on, report, pool, &disk.device, a) {
            continue;
        }
        let volume = world.intent.volume_of(a);
        let only = volume.and_then(|volume| volume.place.boxes());
        let zones = volume.and_then(|volume| volume.zones.as_deref());
        let spread = volume.and_then(|volume| world.intent.spread_of(volume));
        let (replicas, clients) = (a.replicas().count(), &Clients::new());
        let mixed_sectors = volume.is_none_or(|volume| volume.sector_size == SectorSize::Mixed);
        let wanted = Wanted {
            replicas,
            only,
            zones,
            pool,
            drbd,
            spread,
            rooms: None,
            in_place: false,
            clients,
            mixed_sectors,
        };
        let (boxes, why) = find_places(world, a, &wanted, 1);
        if boxes.is_empty() {
            let what = if a.is_meta() { "the cluster store" } else { a.name() };
            if let Some(volume) = volume.filter(|_| stuck.is_empty()) {
                let rules: Vec<_> = why.iter().filter(|one| one.cause != Cause::Room).cloned().collect();
                next.extend((!rules.is_empty()).then(|| remedies(world.intent, volume, &rules, 0)));
            }
            stuck.push(format!("{what}: {}", reasons(&why)));
        }
    }
    if stuck.is_empty() && (!vg.lvs.is_empty() || vg.has_empty_thin()) {
        return Ok(());
    }
    let room = Size(world.room_beside(on, report, pool, vg, &disk.device));
    refuse(
        Errno::NoSpace,
        format!(
            "{path} cannot be emptied: it holds {}, the other disks of pool {pool} on {on} have {} free, \
             and no other box can take {}; {}",
            used.beside(room),
            room.beside(used),
            if stuck.is_empty() { "its copies".to_owned() } else { stuck.join(" / ") },
            next.join(", or ")
        ),
    )
}

/// A disk that was to be in a pool, had this name, and is not plugged in. Another in its slot may have the
/// name now: what is said of that counts once the missing one is dealt with.
fn missing<'a>(world: &World<'a>, on: &BoxName, name: &DiskName) -> Option<&'a DiskWish> {
    let disks = world.current(on)?.disks.known()?;
    let mut wishes = world.intent.disks.values().filter(|wish| &wish.on == on && &wish.name == name);
    wishes.find(|wish| wish.pool.is_some() && !disks.values().any(|disk| disk.ident == wish.ident))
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
