//! `none` in a disk's `pool`: a disk that works is emptied, and one that is lost is given up.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{Change, DiskWish, Record, Txn},
    level,
    refusal::{Errno, Refusal, quote},
    storage::disk::{Disk, Standing},
    values::{
        names::{BoxName, DiskName, PoolName, SnapshotName, VolumeName},
        size::Size,
    },
    wish::Request,
};

use super::{
    disk::{check_twin, find_disk},
    last_copies::{check_not_last, where_lost},
    put, refuse,
};
use crate::{
    leader::{
        history,
        losses::{Loss, losses, words},
        passed::{Cause, reasons, remedies},
        place::Wanted,
        replicas::find_places,
    },
    world::{World, history::is_history},
};

/// From now on the disk is in no pool, and no policy takes it. `named`: the words after `lose=`.
pub(super) fn release(
    world: &World<'_>,
    (on, name): (&BoxName, &DiskName),
    named: &BTreeSet<String>,
    request: &Request,
) -> Result<Txn, Refusal> {
    if let Some(wish) = missing(world, on, name) {
        let forget = vec![Change::Delete(DiskWish::key(on, &wish.ident))];
        return Ok([give_up(world, wish, named, request)?, forget].concat());
    }

    let (disk, there) = find_disk(world, on, name)?;
    check_twin(world, on, name, disk)?;
    let path = format!("nodes/{on}/disks/{name}");
    let in_pool = there.filter(|wish| wish.pool.is_some());
    let works = matches!(disk.standing, Standing::Claimed(_) | Standing::Blank);
    if works || in_pool.is_none() {
        check_all_lost(&[], named, &path)?;
    }

    let group = there.and_then(|wish| wish.adopt.as_ref());
    if let Some(group) = group.filter(|group| disk.standing == Standing::in_group(group)) {
        let of_group = |wish: &&DiskWish| &wish.on == on && wish.adopt.as_ref() == Some(group);
        let wishes = world.intent.disks.values().filter(of_group);
        return Ok(wishes.map(|wish| Change::Delete(DiskWish::key(on, &wish.ident))).collect());
    }
    if there.is_some() && in_pool.is_none() {
        return Ok(Txn::new());
    }

    let back = put(Record::Disk(DiskWish::of(on.clone(), name.clone(), disk, None)));
    match (&disk.standing, in_pool) {
        (Standing::Claimed(pool), _) => {
            let mut intent = world.intent.clone();
            intent.apply(&back);
            check_emptying(&World { intent: &intent, ..*world }, on, pool, disk, &path).map(|()| back)
        }
        (Standing::Foreign(what) | Standing::InUse(what), Some(_)) if disk.foreign_pv => refuse(
            Errno::Failed,
            format!(
                "{path} may hold pool data, so it is not released: the disk shows as {what}, but LVM does \
                 not list it in the pool's volume group; check `vgs` and `pvs` on {on}"
            ),
        ),
        (Standing::Foreign(_) | Standing::Unfit(_) | Standing::InUse(_), Some(wish)) => {
            Ok([give_up(world, wish, named, request)?, back].concat())
        }
        (Standing::Blank, _) | (_, None) => Ok(back),
    }
}

/// Deletes what is lost with the disk, if the request names all of that.
fn give_up(
    world: &World<'_>,
    wish: &DiskWish,
    named: &BTreeSet<String>,
    request: &Request,
) -> Result<Txn, Refusal> {
    let path = format!("nodes/{}/disks/{}", wish.on, wish.name);
    let lost = Vec::from_iter(wish.pool.iter().flat_map(|pool| losses(world, &wish.on, pool)));
    check_all_lost(&lost, named, &path)?;
    if let Some(unnamed) = lost.iter().find(|loss| !named.iter().any(|word| loss.is_named_by(word))) {
        let text = format!(
            "the last copy of {} is on {}; to give up all that has no other copy: echo none lose={} > {path}/pool",
            unnamed.name(),
            where_lost(world, wish),
            Vec::from_iter(words(&lost)).join(",")
        );
        return refuse(Errno::Busy, text);
    }
    if let Some(obstacle) = lost.iter().find_map(|loss| loss.obstacle(world)) {
        return refuse(Errno::Busy, format!("{path} cannot be released yet: {obstacle}"));
    }

    let give_up = |(at, loss): (usize, &Loss<'_>)| {
        loss.give_up(world, &wish.on, &Request::part_seed(&request.seed, at))
    };
    let txn = Txn::from_iter(lost.iter().enumerate().flat_map(give_up));
    let mut intent = world.intent.clone();
    intent.apply(&txn);
    check_not_last(&World { intent: &intent, ..*world }, wish).map(|()| txn)
}

/// A word that names no loss is a typo, or the disk has returned.
fn check_all_lost(lost: &[Loss<'_>], named: &BTreeSet<String>, path: &str) -> Result<(), Refusal> {
    let Some(word) = named.iter().find(|word| !lost.iter().any(|loss| loss.is_named_by(word))) else {
        return Ok(());
    };
    refuse(
        Errno::Invalid,
        format!("{} names no last copy that is lost with {path}: cat health shows what is lost", quote(word)),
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
    // A thin pool leaves a disk only as a whole.
    if let Some((volume, snapshot)) = immobile_snapshot(world, on, pool) {
        let text = format!(
            "{path} cannot be emptied: the other disks of pool {pool} on {on} have no space for it, and \
             {volume}@{snapshot} cannot move to another box; add disks, or rmdir volumes/{volume}/snapshots/{snapshot}"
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
        let usual = match volume {
            Some(volume) => {
                Wanted { only: volume.place.boxes(), ..Wanted::of(world.intent, volume, pool, drbd) }
            }
            None => Wanted::of_meta(world.intent, 0, pool, drbd),
        };
        let wanted = Wanted { replicas: a.replicas().count(), in_place: false, ..usual };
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

/// A snapshot in this pool that no copy would take along, and that is not on its way already.
fn immobile_snapshot<'a>(
    world: &World<'a>,
    on: &BoxName,
    pool: &PoolName,
) -> Option<(&'a VolumeName, &'a SnapshotName)> {
    let intent = world.intent;
    intent.volumes.values().find_map(|volume| {
        let leg = intent.assignments.get(&volume.id).and_then(|a| a.legs.get(on));
        let has_copy =
            leg.is_some_and(|leg| leg.pool.as_ref() == Some(pool)) && intent.level() >= level::CURRENT;
        let moving = history::moving(world, volume);

        let mut here = intent.snapshots_of(volume).filter(|it| it.is_kept() && it.on.get(on) == Some(pool));
        let stays = here.find(|it| !(has_copy && is_history(intent, it) || moving.contains(it)))?;
        Some((&volume.name, &stays.name))
    })
}

/// A disk that was to be in a pool, had this name, and is not plugged in. Another in its slot may have the
/// name now: what is said of that counts once the missing one is dealt with.
fn missing<'a>(world: &World<'a>, on: &BoxName, name: &DiskName) -> Option<&'a DiskWish> {
    let disks = world.current(on)?.disks.known()?;
    let mut wishes = world.intent.disks.values().filter(|wish| &wish.on == on && &wish.name == name);
    wishes.find(|wish| wish.pool.is_some() && !disks.values().any(|disk| disk.ident == wish.ident))
}
