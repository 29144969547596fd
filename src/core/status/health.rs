//! `health`: one problem per line, each with what to do. Nothing to say is health too.

use std::collections::BTreeSet;

use super::{
    advised::advised,
    copies::{EARLY, meta, replication, sleeping},
    mounts, network, orphan_lvs, placing, room, setup, snapshots,
    state::trouble_line,
};
use crate::core::{
    leader::{trash, voting::voted_for_away},
    model::{
        drbd::{numbers::PEER_PORT, vote::majority},
        intent::{Assignment, DiskWish, Duty, Member, PoolKind, Volume},
        refusal::one_line,
        report::{Known, Report},
        step::lane,
        storage::disk::{Disk, Standing},
        values::{
            date::utc,
            names::{BoxName, PoolName},
        },
        wish::Wish,
    },
    world::{
        blocks::other_blocks,
        replica::Replica,
        view::{SANDBOX, View},
    },
};

/// How the line ends that asks for an order though no box is away.
pub const NO_MAJORITY: &str = "all boxes are there, and no copy of the cluster store gets a majority; writes are refused; \
    plug in what disks are missing, or: `holdfast takeover` on this box";

/// All problems that this box knows of. A sync is one only while a single copy is usable. Empty: `ok`.
pub fn health(view: &View) -> Vec<String> {
    if let Some(removed) = &view.removed {
        return vec![removed.clone()]; // whatever else it sees follows from that
    }
    let mut lines = Vec::new();
    if view.intent.cluster.is_none() {
        lines.push(
            "this box belongs to no cluster: start one with `holdfast init`, or join one with `holdfast join TOKEN`"
                .to_owned(),
        );
    } else {
        lines.extend(leader(view));
    }
    lines.extend(away(view).chain(not_emptied(view)));
    for (name, report) in view.all_current() {
        box_problems(view, name, report, &mut lines);
        lines.extend(mounts::never_mounted(view, name, report));
    }
    lines.extend(setup::problems(view));
    lines.extend(room::problems(view));
    lines.extend(view.intent.why_full());
    lines.extend(snapshots::problems(view));
    lines.extend(handed_over(view));
    lines.extend(mixed_drbd(view));
    lines.extend(orphan_lvs::lvs(view));
    lines.extend(meta(view));
    lines.extend(view.intent.volumes.values().flat_map(|volume| replication(view, volume)));
    lines.extend(view.intent.volumes.values().flat_map(|volume| snapshots::of_volume(view, volume)));
    for (name, report) in view.all_current() {
        let failed = report.trouble.iter();
        lines.extend(failed.map(|(about, text)| format!("{name}: {about}: {}", trouble_line(text))));
    }
    lines.extend(view.notes.iter().filter(|note| *note != SANDBOX).map(|note| one_line(note)));
    lines
}

/// What is no problem yet, and may become one if nothing is done.
pub fn advice(view: &View) -> Vec<String> {
    let boots = view.all_current().flat_map(|(name, report)| mounts::better_options(view, name, report));
    third_box(view)
        .into_iter()
        .chain(network::changes_family(view))
        .chain(boots)
        .chain(without_vote(view))
        .chain(setup::advice(view))
        .chain(room::advice(view))
        .chain(snapshots::advice(view))
        .collect()
}

/// DRBD 9: see [`Leg::had_copy`](crate::core::model::intent::Leg).
fn without_vote(view: &View) -> impl Iterator<Item = String> {
    let even = view.intent.assignments.values().filter(|a| a.replicas().count().is_multiple_of(2));
    let legs = even.filter(|a| !a.is_meta()).flat_map(|a| Replica::all(&view.world(), a));
    legs.filter(|leg| leg.leg.had_copy && leg.is_in_use()).map(|leg| {
        format!(
            "volumes/{}: {1} has used it since its copy left, and breaks no tie, so the volume stops if a copy is lost: unmount it there for a minute, or mv a copy back to {1}",
            leg.a.name(),
            leg.on
        )
    })
}

/// What keeps a box that is being removed, and may need the operator.
fn not_emptied(view: &View) -> impl Iterator<Item = String> {
    let intent = &view.intent;
    let leaving = intent.members.values().filter(|it| it.leaving && view.alive.contains(&it.name));
    leaving.filter_map(move |Member { name, .. }| {
        let what = match intent.trash.iter().find(|(_, it)| it.assignment.legs.contains_key(name)) {
            Some((label, _)) => format!("trash/{label}: restore that, or rmdir trash/{label}"),
            None => {
                let mut there = intent.assignments.values().filter(|a| a.legs.contains_key(name));
                let volume = &there.find_map(|a| intent.volume_of(a))?.name;
                format!("volumes/{volume}: if this stays, unmount it there, or make room on another box")
            }
        };
        Some(format!("{name}: is being removed, and has a copy of {what}"))
    })
}

fn third_box(view: &View) -> Option<String> {
    let two = view.intent.members.values().filter(|member| !member.leaving).count() == 2;
    let copies = view.intent.meta().map_or(0, |meta| meta.replicas().count());
    (two && view.removed.is_none()).then(|| match copies {
        1 => "only one of the two boxes has a disk in a pool, and with it all that the cluster knows: give the other one, too, and \
              add a third box: cat /cluster/token, and holdfast join TOKEN there"
            .to_owned(),
        _ => "two boxes have no majority: when one is gone, no other leads by itself. A third needs no disks: \
              cat /cluster/token, and holdfast join TOKEN there"
            .to_owned(),
    })
}

/// The problems of one volume.
pub fn volume_health(view: &View, volume: &Volume) -> Vec<String> {
    let about = lane(volume.name.as_str());
    let mut lines = replication(view, volume);
    lines.extend(snapshots::of_volume(view, volume));
    let lane = view.intent.assignments.get(&volume.id).map(|a| lane(&a.resource));
    let failed = lane.iter().flat_map(|lane| view.troubles(lane));
    lines.extend(failed.map(|(name, text)| format!("{name}: {about}: {}", trouble_line(text))));
    lines
}

fn leader(view: &View) -> Option<String> {
    let last = &view.intent.cluster.as_ref()?.leader;
    if view.leader.is_some() {
        return None;
    }
    if let Some(why) = view.intent.meta().and_then(|meta| sleeping(view, meta)) {
        return Some(format!(
            "no leader: {last} led last; writes are refused until the cluster store is up again; its state there: {why}"
        ));
    }
    if view.is_early {
        return Some(format!("no leader: {last} led last; writes are refused for now; {EARLY}"));
    }
    let drbd = view.all_current().find_map(|(_, report)| report.drbd_version);
    if let Some((side, voters)) = view.intent.meta().and_then(|meta| voted_for_away(&view.world(), meta)) {
        return Some(format!(
            "no leader: {} voted for the copy of the cluster store on {side}, which is away and may have commits that the others \
             lack; writes are refused until {side} is back; if it is permanently lost: `holdfast takeover` on a box with a copy",
            voters.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(" ")
        ));
    }
    if view.intent.meta().is_some_and(|meta| meta.elects(&view.intent.members, drbd)) {
        // Votes are divided (8.4), or too many copies lack their disks.
        let all_there = view.intent.members.keys().all(|name| view.alive.contains(name));
        if all_there && view.takeover.first().is_some_and(|line| !line.starts_with("no: ")) {
            return Some(format!("no leader: {last} led last; {NO_MAJORITY}"));
        }
        if is_elected_now(view) {
            return Some(format!(
                "no leader: {last} led last; writes are refused until the boxes have made one of them the leader, which takes some \
                 seconds; if this stays, see health on each box"
            ));
        }
        let boxes = if view.intent.meta().is_some_and(|meta| meta.fenced) {
            "boxes"
        } else {
            "boxes with the cluster's own store"
        };
        return Some(format!(
            "no leader: {last} led last; writes are refused until most of the {boxes} reach each other"
        ));
    }
    Some(if view.me.as_ref() == Some(last) {
        format!(
            "no leader: {last}, this box, has not opened the cluster's state yet; writes are refused until it has; without \
             the other copy it waits half a minute; if this stays, see `journalctl -u holdfast`, and `holdfast takeover` on a box \
             that can"
        )
    } else if view.alive.contains(last) {
        format!(
            "no leader: {last} led last or is to lead, and does not; writes are refused until it does; if this stays: `holdfast \
             takeover` on a box that can"
        )
    } else {
        format!(
            "no leader: {last} holds the cluster store and is unreachable; writes are refused until it is back; if it is gone \
             for good: `holdfast takeover` on a box that is left"
        )
    })
}

/// Most of those that elect a leader are there.
fn is_elected_now(view: &View) -> bool {
    let Some(meta) = view.intent.meta() else { return false };
    let voters: Vec<_> =
        if meta.fenced { view.intent.members.keys().collect() } else { meta.legs.keys().collect() };
    voters.iter().filter(|name| view.alive.contains(**name)).count() >= majority(voters.len())
}

fn away(view: &View) -> impl Iterator<Item = String> {
    view.intent.members.values().filter(|member| !view.alive.contains(&member.name)).map(|member| {
        if member.public_key.is_empty() {
            return format!(
                "{}: has to join again, since the stores were lost: `holdfast join TOKEN --rebuild` there (cat /cluster/token)",
                member.name
            );
        }
        if member.leaving {
            return format!(
                "{0}: is being removed, but is unreachable: the removal resumes when it is back; if it does not come \
                 back, {1}",
                member.name,
                advised(view, Wish::RemoveBox(member.name.clone()), format!("rmdir nodes/{} again", member.name))
            );
        }
        format!(
            "{}: away; see that it has power, that holdfast runs there and that {} answers on port {PEER_PORT}{}",
            member.name,
            member.address,
            what_follows(view, member)
        )
    })
}

/// What becomes of the copies on a box that is away, where another box could have them.
fn what_follows(view: &View, member: &Member) -> String {
    let (world, name) = (view.world(), &member.name);
    let volumes = view.intent.assignments.values().filter(|a| !a.is_meta());
    let copies = volumes.filter_map(|a| Replica::of(&world, a, name)).filter(Replica::has_copy);
    let (anew, stay): (Vec<_>, Vec<_>) =
        copies.partition(|copy| copy.is_dispensable() && placing::is_free(view, copy.a, name));
    let removes = view.intent.removals.values().any(|removal| &removal.on == name);
    if view.intent.members.len() < 3 || anew.is_empty() && stay.is_empty() && !removes {
        return String::new();
    }
    let names: Vec<_> = stay.iter().map(|copy| copy.a.name()).collect();
    let but = if stay.is_empty() { String::new() } else { format!(" (but not of {})", names.join(", ")) };
    match view.gives_up_s.get(name) {
        _ if member.given_up && (removes || !anew.is_empty()) => format!(
            "; its copies{but} are recreated on other boxes where there is room, and it deletes its old copies when it is back"
        ),
        None if member.duty == Duty::Away => {
            format!(
                "; its copies are not replaced meanwhile, since its duty is away: echo active > nodes/{name}/duty ends that"
            )
        }
        Some(_) if anew.is_empty() && !stay.is_empty() => {
            "; its copies are not replaced meanwhile".to_owned()
        }
        Some(at_s) => {
            format!("; if it is not back by {}, its copies{but} are recreated on other boxes", utc(*at_s))
        }
        None => String::new(),
    }
}

fn box_problems(view: &View, name: &BoxName, report: &Report, lines: &mut Vec<String>) {
    if report.drbd_version.is_none() {
        lines.push(format!("{name}: the DRBD module is not loaded: try `modprobe drbd` there"));
    } else if let Known::Unknown(why) = &report.drbd {
        lines.push(format!("{name}: its DRBD resources cannot be read: {}", one_line(why)));
    }
    lines.extend(network::lacking(view, name, report));
    lines.extend(network::only_small(view, name, report));
    if let Known::Unknown(why) = &report.disks {
        lines.push(format!("{name}: its disks cannot be read: {}", one_line(why)));
    }
    let claimed = |disk: &&Disk| matches!(disk.standing, Standing::Claimed(_));
    for (disk, facts) in report.disks.known().into_iter().flatten() {
        let Some(why) = Some(facts).filter(claimed).and_then(|disk| disk.ails.as_ref()) else { continue };
        let place = format!("nodes/{name}/disks/{disk}");
        lines.push(format!(
            "{place} ({}) is about to fail: {why}{}; nothing new is put on it; plug another into {name}, then echo none > \
             {place}/pool moves what is on it",
            DiskWish::of(name.clone(), disk.clone(), facts, None).which(),
            lying_on(view, report, &facts.device)
        ));
    }
    match &report.vgs {
        Known::Unknown(why) => {
            lines.push(format!("{name}: its volume groups cannot be read: {}", one_line(why)));
        }
        Known::Known(vgs) => lines.extend(vgs.iter().filter(|(_, vg)| vg.missing_pvs > 0).map(|(pool, vg)| {
            let is_there = view.world().awaited_disk(name, report, pool).is_some_and(|wish| view.world().is_plugged_in(wish));
            let how = if is_there { "one is plugged in and cannot be used, see its line" } else { "put what was pulled out back in" };
            format!(
                "{name}: pool {pool} misses {} of its disks: {how}; the lost copies are recreated where \
                 another copy has all of it and there is room: after half a minute, or after heal-after if it went while the box was off",
                vg.missing_pvs
            )
        })),
    }
}

/// The volumes whose copies lie on a disk of the box, in words.
fn lying_on(view: &View, report: &Report, device: &str) -> String {
    let vgs = report.vgs.known().into_iter().flatten().map(|(_, vg)| vg);
    let lvs = vgs.flat_map(|vg| {
        let names = vg.lying.get(device);
        vg.lvs.iter().filter(move |lv| names.is_some_and(|names| names.contains(&lv.name)))
    });
    let assignments = lvs.filter_map(|lv| view.intent.assignments.get(&lv.id));
    let names: BTreeSet<_> = assignments.map(Assignment::name).collect();
    let names: Vec<_> = names.into_iter().collect();
    if names.is_empty() { String::new() } else { format!(" (on it: {})", names.join(", ")) }
}

/// 8.4 and 9 understand each other for two replicas at best, and promise different things.
fn mixed_drbd(view: &View) -> Option<String> {
    let has = |nine: bool| {
        view.all_current()
            .filter(|(_, report)| report.drbd_version.is_some_and(|v| v.is_9() == nine))
            .map(|(name, _)| name.to_string())
            .collect::<Vec<_>>()
    };
    let (old, new) = (has(false), has(true));
    (!old.is_empty() && !new.is_empty()).then(|| {
        format!(
            "two generations of DRBD: 8.4 on {}, 9 on {}; install the same module on all boxes",
            old.join(" "),
            new.join(" ")
        )
    })
}

/// Disks that the operator gave to a pool and that are not in it. A disk that is away with its box is not
/// named again.
fn handed_over(view: &View) -> Vec<String> {
    let is_zfs = |pool: &PoolName| view.intent.pools.get(pool).is_some_and(|pool| pool.kind == PoolKind::Zfs);
    let has =
        |on: &BoxName, pool: &PoolName| view.current(on).and_then(|r| r.vgs.known()?.get(pool)).is_some();
    let line = |wish: &DiskWish| {
        let (disks, pool) = (view.current(&wish.on)?.disks.known()?, wish.pool.as_ref()?);
        let place = format!("nodes/{}/disks/{}", wish.on, wish.name);
        let disk = disks.values().find(|disk| disk.ident == wish.ident);
        if disk.is_some_and(|disk| matches!(&disk.standing, Standing::Claimed(there) if there == pool)) {
            return None;
        }
        let none = give_up(view, wish);
        match disk.map(|disk| &disk.standing) {
            Some(Standing::Unfit(why)) if disk.is_some_and(|disk| disk.standing == Standing::hidden()) => {
                let (which, concerned) = (wish.which(), concerned(view, wish, pool));
                Some(format!(
                    "{place} ({which}) of pool {pool}{concerned} cannot be used: {why}; let LVM have it again"
                ))
            }
            Some(Standing::Unfit(why)) => Some(format!(
                "{place} ({}) of pool {pool} fails: {why}{}; {}: {none}{}; then put another in its place",
                wish.which(),
                concerned(view, wish, pool),
                when_to_give_up(view, &wish.on, pool),
                instead(view, &wish.on, pool),
            )),
            Some(Standing::Claimed(there)) if there != pool => Some(format!(
                "{place} was handed to pool {pool} as pool {there} took it: to leave it there, echo {there} > {place}/pool; else \
                 {none}, and when its state is blank, \"{pool}\" again"
            )),
            Some(Standing::Foreign(_)) if wish.wipe.is_none() && is_zfs(pool) && !has(&wish.on, pool) => {
                Some(format!(
                    "{place} of pool {pool}{} is in no zpool that works: with all its disks plugged in, run there: modprobe zfs; \
                 zpool import {1} || zpool clear {1}; if the zpool is lost: {none}",
                    concerned(view, wish, pool),
                    view.intent.vg_name(pool),
                ))
            }
            Some(standing) => Some(match disk.and_then(|disk| waits_for(view, &wish.on, pool, disk)) {
                Some(why) => format!("{place} is not in pool {pool} yet: {why}"),
                None if matches!(standing, Standing::Foreign(_)) && wish.wipe.is_none() => format!(
                    "{place} was handed to pool {pool} and is not in it yet: {standing}; to do without it: {none}"
                ),
                None => format!("{place} was handed to pool {pool} and is not in it yet: {standing}"),
            }),
            None => Some(format!(
                "{place} ({}) of pool {pool} is missing{}: plug it in again; if it is permanently lost: {none}{}",
                wish.which(),
                concerned(view, wish, pool),
                instead(view, &wish.on, pool),
            )),
        }
    };
    view.intent.disks.values().filter_map(line).collect()
}

/// The command that takes the disk out of its pool.
fn give_up(view: &View, DiskWish { on, name, .. }: &DiskWish) -> String {
    advised(
        view,
        Wish::SetDiskPool(on.clone(), name.clone(), None),
        format!("echo none > nodes/{on}/disks/{name}/pool"),
    )
}

fn when_to_give_up(view: &View, on: &BoxName, pool: &PoolName) -> &'static str {
    let world = view.world();
    let legs = view.intent.assignments.values().filter_map(|a| Replica::of(&world, a, on));
    if legs.filter(|copy| copy.leg.pool.as_ref() == Some(pool)).all(|copy| copy.has_another())
        && !view.intent.removals.values().any(|removal| &removal.on == on && removal.is_linked())
        && trash::last_on(&world, on, pool).is_none()
    {
        "other boxes have all of its data, so release it"
    } else {
        "if nothing on it is needed"
    }
}

/// What puts a blank disk of the box into the place of one that is lost, where no policy does it.
fn instead(view: &View, on: &BoxName, pool: &PoolName) -> String {
    let disks = view.current(on).and_then(|report| report.disks.known());
    let is_wished = |disk: &Disk| view.intent.disks.values().any(|wish| wish.ident == disk.ident);
    let is_spare = |disk: &Disk| disk.standing == Standing::Blank && disk.ails.is_none() && !is_wished(disk);
    let spare = disks.into_iter().flatten().find(|(_, disk)| is_spare(disk));
    spare.map_or_else(String::new, |(name, _)| {
        format!(", and for {name}, which is blank: echo {pool} > nodes/{on}/disks/{name}/pool")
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
            "the pool cannot use {0} ({1}) here: if nothing on it is needed: {2}",
            wish.name,
            wish.which(),
            give_up(view, wish)
        ),
        Some(wish) => format!(
            "the pool misses {0} ({1}) here: plug that in again; if it is permanently lost: {2}",
            wish.name,
            wish.which(),
            give_up(view, wish)
        ),
        None => "the pool misses a disk here, and accepts no new disk until the lost copies are recreated"
            .to_owned(),
    })
}

/// Whose copies lie on disks that the box misses, in words.
fn concerned(view: &View, wish: &DiskWish, pool: &PoolName) -> String {
    let names: Vec<_> = view.world().lost_with(&wish.on, pool).map(|a| a.name()).collect();
    if names.is_empty() { String::new() } else { format!(" (on it: {})", names.join(", ")) }
}
