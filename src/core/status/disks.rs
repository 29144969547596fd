//! What `health` says of disks that were given to a pool and are not in it.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{DiskWish, PoolKind, Volume},
    report::{Report, Vg},
    storage::{
        disk::{Disk, Standing},
        thin::THIN_LV,
    },
    values::names::{BoxName, PoolName},
    wish::Wish,
};

use super::{
    advised::{advised, refusal},
    cause::Cause,
    healing::listed,
    problem::{Code, Problem},
};
use crate::{
    leader::{
        losses::{losses, words},
        place::Wanted,
        replicas::find_places,
    },
    world::{blocks::other_blocks, replica::Replica, view::View},
};

/// Disks that the operator gave to a pool and that are not in it. A disk that is away with its box is not
/// named again.
pub(super) fn handed_over(view: &View) -> Vec<Problem> {
    let is_zfs = |pool: &PoolName| view.intent.pools.get(pool).is_some_and(|pool| pool.kind == PoolKind::Zfs);
    let has =
        |on: &BoxName, pool: &PoolName| view.current(on).and_then(|r| r.vgs.known()?.get(pool)).is_some();
    let problem = |wish: &DiskWish| {
        let (disks, pool) = (view.current(&wish.on)?.disks.known()?, wish.pool.as_ref()?);
        let place = format!("nodes/{}/disks/{}", wish.on, wish.name);
        let disk = disks.values().find(|disk| disk.ident == wish.ident);
        if disk.is_some_and(|disk| matches!(&disk.standing, Standing::Claimed(there) if there == pool)) {
            return None;
        }
        let none = give_up(view, wish);
        let mut cause = None;
        let text = match disk.map(|disk| &disk.standing) {
            Some(Standing::Unfit(why)) if disk.is_some_and(|disk| disk.standing == Standing::hidden()) => {
                let (which, concerned) = (wish.which(), concerned(view, wish, pool));
                format!(
                    "{place} ({which}) of pool {pool}{concerned} cannot be used: {why}; allow the disk in \
                     those filters"
                )
            }
            Some(Standing::Unfit(why)) => format!(
                "{place} ({}) of pool {pool} fails: {why}{}; {}: {none}{}{}; then replace the disk",
                wish.which(),
                concerned(view, wish, pool),
                when_to_give_up(view, &wish.on, pool),
                instead(view, &wish.on, pool),
                held_up(view, &wish.on, pool),
            ),
            Some(Standing::Claimed(there)) if there != pool => format!(
                "{place} was handed to pool {pool}, but pool {there} claimed it first: to leave it there, \
                 echo {there} > {place}/pool; otherwise release the disk: {none}, wait until its state is \
                 blank, and write \"{pool}\" into that file again"
            ),
            Some(Standing::Foreign(_)) if wish.wipe.is_none() && is_zfs(pool) && !has(&wish.on, pool) => {
                format!(
                    "{place} of pool {pool}{} is not in a working zpool: plug in all disks of the zpool, \
                     then run on that box: modprobe zfs; zpool import {1} || zpool clear {1}; if the zpool \
                     is lost, release the disk: {none}",
                    concerned(view, wish, pool),
                    view.intent.vg_name(pool),
                )
            }
            Some(standing) => match disk.and_then(|disk| waits_for(view, &wish.on, pool, disk)) {
                Some(why) => format!("{place} is not in pool {pool} yet: {why}"),
                None if matches!(standing, Standing::Foreign(_)) && wish.wipe.is_none() => {
                    let release = Wish::SetDiskPool(wish.on.clone(), wish.name.clone(), None);
                    cause = refusal(view, release)
                        .is_none()
                        .then(|| Cause::ForeignDisk(wish.on.clone(), wish.name.clone()));
                    format!(
                        "{place} was handed to pool {pool} but cannot be added yet: {standing}; to cancel: \
                         {none}"
                    )
                }
                None => format!("{place} was handed to pool {pool} but has not been added yet: {standing}"),
            },
            None => format!(
                "{place} ({}) of pool {pool} is missing{}: plug it in again; if it is permanently lost, \
                 remove it from the pool: {none}{}{}",
                wish.which(),
                concerned(view, wish, pool),
                instead(view, &wish.on, pool),
                held_up(view, &wish.on, pool),
            ),
        };
        Some(Code::DiskUnusable.at(place, text).because(cause))
    };
    view.intent.disks.values().filter_map(problem).collect()
}

/// The command that takes the disk out of its pool, or what has to be done before.
fn give_up(view: &View, DiskWish { on, name, pool, .. }: &DiskWish) -> String {
    let (world, file) = (view.world(), format!("nodes/{on}/disks/{name}/pool"));
    let release = Wish::SetDiskPool(on.clone(), name.clone(), None);
    let lost = Vec::from_iter(pool.iter().flat_map(|pool| losses(&world, on, pool)));
    if lost.is_empty() || refusal(view, release.clone()).is_none() {
        return advised(view, release, format!("echo none > {file}"));
    }
    if let Some(obstacle) = lost.iter().find_map(|loss| loss.obstacle(&world)) {
        return format!("not possible yet ({obstacle})");
    }

    let named = words(&lost);
    let list = Vec::from_iter(named.iter().map(String::as_str)).join(",");
    let command = format!("echo none lose={list} > {file}, which deletes these last copies");
    advised(view, Wish::LoseDisk(on.clone(), name.clone(), named), command)
}

/// The volumes whose lost copies no other box can take, if last copies keep this box from recreating them.
fn held_up(view: &View, on: &BoxName, pool: &PoolName) -> String {
    let world = view.world();
    let waits = |volume: &&Volume| {
        let a = view.intent.assignments.get(&volume.id);
        let copy = a.and_then(|a| Replica::of(&world, a, on)).filter(|it| it.leg.pool.as_ref() == Some(pool));
        copy.filter(|it| !it.has_disk() && it.is_redundant()).zip(world.drbd(on)).is_some_and(
            |(copy, drbd)| {
                let wanted = Wanted::of(&view.intent, volume, pool, drbd);
                !drbd.is_9() && copy.is_in_use() || find_places(&world, copy.a, &wanted, 1).0.is_empty()
            },
        )
    };

    let names = Vec::from_iter(view.intent.volumes.values().filter(waits).map(|it| it.name.as_str()));
    if names.is_empty() || losses(&world, on, pool).is_empty() {
        return String::new();
    }
    format!(
        "; until then, the last copies on it keep {on} from recreating those of {}, which no other box can take",
        listed(&names)
    )
}

/// What a pool that misses disks waits for.
pub(super) fn incomplete(view: &View, on: &BoxName, report: &Report, pool: &PoolName, vg: &Vg) -> Problem {
    let world = view.world();
    let how = match (world.awaited_disk(on, report, pool), foreign_partial(vg)) {
        (Some(wish), _) if world.is_plugged_in(wish) => {
            "one is connected but unusable (see that disk's problem)".to_owned()
        }
        (None, Some(name)) => {
            let path = vg.lvm_name(&view.intent.vg_name(pool), name);
            format!(
                "LV {path} on them is not holdfast's, and blocks the repair, so run lvremove -ff {path} there"
            )
        }
        (Some(_) | None, _) => "reconnect the missing disks".to_owned(),
    };
    let text = format!(
        "{on}: pool {pool} misses {} of its disks: {how}; if there is space, lost copies are recreated from an UpToDate \
         copy after 30 seconds; for a disk that vanished while the box was off, the heal-after setting gives the delay",
        vg.missing_pvs
    );
    Code::PoolIncomplete.at(format!("nodes/{on}/pools/{pool}"), text)
}

/// An LV on a missing disk that holdfast does not remove, since it did not create it.
fn foreign_partial(vg: &Vg) -> Option<&String> {
    let copies = BTreeSet::from_iter(vg.lvs.iter().map(|lv| &lv.name));
    let is_ours = |name: &String| {
        name == THIN_LV
            || copies.contains(name)
            || vg.snapshots.contains_key(name)
            || vg.unwiped.lvs.contains_key(name)
    };
    vg.partial.iter().find(|name| !is_ours(name))
}

fn when_to_give_up(view: &View, on: &BoxName, pool: &PoolName) -> &'static str {
    let world = view.world();
    let legs = view.intent.assignments.values().filter_map(|a| Replica::of(&world, a, on));
    if legs.filter(|copy| copy.leg.pool.as_ref() == Some(pool)).all(|copy| copy.is_redundant())
        && !view.intent.removals.values().any(|removal| &removal.on == on && removal.is_linked())
        && losses(&world, on, pool).is_empty()
    {
        "other boxes have all of its data, so release it"
    } else {
        "if its data is not needed, release it"
    }
}

/// What puts a blank disk of the box into the place of one that is lost, where no policy does it.
fn instead(view: &View, on: &BoxName, pool: &PoolName) -> String {
    let disks = view.current(on).and_then(|report| report.disks.known());
    let is_wished = |disk: &Disk| view.intent.disks.values().any(|wish| wish.ident == disk.ident);
    let is_spare = |disk: &Disk| disk.standing == Standing::Blank && disk.ails.is_none() && !is_wished(disk);
    let spare = disks.into_iter().flatten().find(|(_, disk)| is_spare(disk));
    spare.map_or_else(String::new, |(name, _)| {
        format!(", and to add the blank disk {name}: echo {pool} > nodes/{on}/disks/{name}/pool")
    })
}

/// Why a blank disk cannot be taken into the box's part of the pool now.
pub fn waits_for(view: &View, on: &BoxName, pool: &PoolName, disk: &Disk) -> Option<String> {
    let (world, report) = (view.world(), view.current(on).filter(|_| disk.standing == Standing::Blank)?);
    if let Some(why) = other_blocks(&world, on, report, pool, disk) {
        return Some(why);
    }
    world.misses_disk(on, report, pool).then(|| match world.awaited_disk(on, report, pool) {
        Some(wish) if world.is_plugged_in(wish) => format!(
            "the pool cannot use {0} ({1}) here: if the data on that disk is not needed, release the disk: \
             {2}",
            wish.name,
            wish.which(),
            give_up(view, wish)
        ),
        Some(wish) => format!(
            "the pool is missing {0} ({1}) here: reconnect that disk; if it is permanently lost, remove it \
             from the pool: {2}",
            wish.name,
            wish.which(),
            give_up(view, wish)
        ),
        None => {
            "the pool is missing a disk here, and accepts no new disk until the lost copies are recreated"
                .to_owned()
        }
    })
}

/// Whose copies lie on disks that the box misses, in words.
fn concerned(view: &View, wish: &DiskWish, pool: &PoolName) -> String {
    let names: Vec<_> = view.world().lost_with(&wish.on, pool).map(|a| a.name()).collect();
    if names.is_empty() { String::new() } else { format!(" (on it: {})", names.join(", ")) }
}
