//! `health`: one problem per line, each with what to do. Nothing to say is health too.

use std::collections::BTreeSet;

use super::{
    mounts, network, placing, room, setup, snapshots,
    state::{State, resource_state, spare, trouble_line, volume_state},
    strange,
};
use crate::core::{
    leader::{
        assign::META_REPLICAS,
        dropped::why_not_kept,
        place,
        split::{are_split, split_pair},
        trash,
        voting::voted_for_away,
    },
    model::{
        date::{span_text, utc},
        disk::{Disk, Standing},
        drbd::{DiskState, Role},
        fence::linked_disk,
        intent::{Assignment, DiskWish, Duty, Member, PoolKind, Removal, Volume},
        names::{BoxName, PoolName},
        numbers::PEER_PORT,
        peers::Peers,
        refusal::one_line,
        report::{Known, Report},
        step::lane,
        vote::majority,
    },
    world::{
        asleep::asleep,
        blocker::Blocker,
        blocks::other_blocks,
        replica::Replica,
        view::{SANDBOX, View},
    },
};

/// In place of any advice to go on without other boxes.
const EARLY: &str = "holdfast has just started here and has heard no other box yet: look again in 20 seconds";

/// How the line ends that asks for an order though no box is away.
pub const NO_MAJORITY: &str = "all boxes are there, and no copy of the cluster's own state gets a majority; writes are refused; \
    plug in what disks are missing, or: `holdfast takeover` on this box";

/// All problems that this box knows of; none of them is "still syncing". Empty: `ok`.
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
    lines.extend(away(view));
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
    lines.extend(strange::lvs(view));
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
            "no leader: {last} led last; writes are refused until the cluster's own state is up again, which is there: {why}"
        ));
    }
    if view.is_early {
        return Some(format!("no leader: {last} led last; writes are refused for now; {EARLY}"));
    }
    let drbd = view.all_current().find_map(|(_, report)| report.drbd_version);
    if let Some((side, voters)) = view.intent.meta().and_then(|meta| voted_for_away(&view.world(), meta)) {
        return Some(format!(
            "no leader: {} voted for the copy of the cluster's own state on {side}, which is away and may have what the others \
             lack; writes are refused until {side} is back; if it is gone for good: `holdfast takeover` on a box with a copy",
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
            "no leader: {last} keeps the wishes and cannot be reached; writes are refused until it is back; if it is gone \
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

/// Why copies are not up whose disks are there, with what mends that.
fn sleeping(view: &View, assignment: &Assignment) -> Option<String> {
    let all: Vec<_> = asleep(&view.world(), assignment, None).into_iter().map(|(_, why)| why).collect();
    (!all.is_empty()).then(|| all.join("; "))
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
                "{0}: is being removed, and went away before all of it was: it goes on when it is back; if it does not come \
                 back, rmdir nodes/{0} again",
                member.name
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
            "; its copies{but} are made anew on other boxes where there is room, and it removes what it has when it is back"
        ),
        None if member.duty == Duty::Away => {
            format!(
                "; its copies are waited for, since its duty is away: echo active > nodes/{name}/duty ends that"
            )
        }
        Some(_) if anew.is_empty() && !stay.is_empty() => "; its copies are waited for".to_owned(),
        Some(at_s) => {
            format!("; if it is not back by {}, its copies{but} are made anew on other boxes", utc(*at_s))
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
                "{name}: pool {pool} misses {} of its disks: {how}; what was on it is made anew where \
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
        match disk.map(|disk| &disk.standing) {
            Some(Standing::Claimed(there)) if there == pool => None,
            Some(Standing::Unfit(why)) if disk.is_some_and(|disk| disk.standing == Standing::hidden()) => {
                let (which, concerned) = (wish.which(), concerned(view, wish, pool));
                Some(format!(
                    "{place} ({which}) of pool {pool}{concerned} cannot be used: {why}; let LVM have it again"
                ))
            }
            Some(Standing::Unfit(why)) => Some(format!(
                "{place} ({}) of pool {pool} fails: {why}{}; {}: echo none > {place}/pool{}; then put another in its place",
                wish.which(),
                concerned(view, wish, pool),
                when_to_give_up(view, &wish.on, pool),
                instead(view, &wish.on, pool),
            )),
            Some(Standing::Claimed(there)) if there != pool => Some(format!(
                "{place} was handed to pool {pool} as pool {there} took it: to leave it there, echo {there} > {place}/pool; else \
                 echo none > {place}/pool, and when its state is blank, \"{pool}\" again"
            )),
            Some(Standing::Foreign(_)) if wish.wipe.is_none() && is_zfs(pool) && !has(&wish.on, pool) => {
                Some(format!(
                    "{place} of pool {pool}{} is in no zpool that works: with all its disks plugged in, run there: modprobe zfs; \
                 zpool import {1} || zpool clear {1}; if the zpool is lost: echo none > {place}/pool",
                    concerned(view, wish, pool),
                    view.intent.vg_name(pool),
                ))
            }
            Some(standing) => Some(match disk.and_then(|disk| waits_for(view, &wish.on, pool, disk)) {
                Some(why) => format!("{place} is not in pool {pool} yet: {why}"),
                None => {
                    format!("{place} was handed to pool {pool} and is not in it yet: {standing}")
                }
            }),
            None => Some(format!(
                "{place} ({}) of pool {pool} is missing{}: plug it in again; if it is gone for good: echo none > {place}/pool{}",
                wish.which(),
                concerned(view, wish, pool),
                instead(view, &wish.on, pool),
            )),
        }
    };
    view.intent.disks.values().filter_map(line).collect()
}

fn when_to_give_up(view: &View, on: &BoxName, pool: &PoolName) -> &'static str {
    let world = view.world();
    let legs = view.intent.assignments.values().filter_map(|a| Replica::of(&world, a, on));
    if legs.filter(|copy| copy.leg.pool.as_ref() == Some(pool)).all(|copy| copy.has_another())
        && !view.intent.removals.values().any(|removal| &removal.on == on && removal.is_linked())
        && trash::last_on(&world, on, pool).is_none()
    {
        "other boxes have all that was on it, so give it up"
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
            "the pool cannot use {0} ({1}) here: if nothing on it is needed: echo none > nodes/{on}/disks/{0}/pool",
            wish.name,
            wish.which()
        ),
        Some(wish) => format!(
            "the pool misses {0} ({1}) here: plug that in again; if it is gone for good: echo none > nodes/{on}/disks/{0}/pool",
            wish.name,
            wish.which()
        ),
        None => "the pool misses a disk here, and takes no other before what was on that is made anew".to_owned(),
    })
}

/// Whose copies lie on disks that the box misses, in words.
fn concerned(view: &View, wish: &DiskWish, pool: &PoolName) -> String {
    let names: Vec<_> = view.world().lost_with(&wish.on, pool).map(|a| a.name()).collect();
    if names.is_empty() { String::new() } else { format!(" (on it: {})", names.join(", ")) }
}

/// The resource that the wishes lie on: its copies are the cluster's memory.
fn meta(view: &View) -> Vec<String> {
    let Some(meta) = view.intent.meta() else { return Vec::new() };
    let mut lines = Vec::new();
    let replicas: BTreeSet<_> = meta.replicas().collect();
    let pools: BTreeSet<_> = meta.legs.values().filter_map(|leg| leg.pool.as_ref()).collect();
    let others = view.all_current().filter(|(name, report)| {
        let vgs = report.vgs.known();
        let stays = |member: &Member| !member.leaving && member.duty == Duty::Active;
        let stays = view.intent.members.get(*name).is_some_and(stays);
        let has_disk = |pool: &&PoolName| {
            let avoided = view.world().avoided(name, report, pool);
            let vg = vgs.and_then(|vgs| vgs.get(*pool));
            vg.is_some_and(|vg| vg.pvs.keys().any(|pv| !avoided.contains(pv.as_str())))
        };
        stays && !replicas.contains(name) && pools.iter().any(has_disk)
    });
    let others: Vec<_> = others.map(|(name, _)| name.to_string()).collect();
    let drbd = view.all_current().find_map(|(_, report)| report.drbd_version);
    let wanted = drbd.map_or(1, |drbd| META_REPLICAS.min(place::replicas_max(drbd, Peers::USUAL)));
    if replicas.len() < wanted && !others.is_empty() {
        lines.push(format!(
            "the cluster's own state has {} of {wanted} copies, and {} can hold another: it is made by itself, one after \
             the other; if this stays, see `errors`",
            replicas.len(),
            others.join(" ")
        ));
    }
    lines.extend(match resource_state(view, meta, &lane(&meta.resource)) {
        // Whether it can be used is said by the line about the leader.
        State::Degraded(why) => Some(format!(
            "the cluster's own state: degraded: {why}; it has fewer copies than asked: {}",
            network::closed_port(view, meta).as_deref().unwrap_or("bring what is missing back")
        )),
        state @ (State::Unsized
        | State::Creating
        | State::Ready
        | State::Syncing(_)
        | State::Moving(_)
        | State::Waiting
        | State::Growing
        | State::Stopped(_)
        | State::Wedged(_)
        | State::Failed(_)) => sentence(view, Some(meta), "the cluster's own state", &state),
    });
    lines.extend(network::without_link(view, meta, "the cluster's own state"));
    lines.extend(kept(view, meta, "the cluster's own state"));
    lines.extend(frozen(view, meta, "the cluster's own state"));
    lines.extend(unsure(view, meta, "the cluster's own state"));
    lines.extend(split_meta(view, meta).or_else(|| split(view, meta, "the cluster's own state")));
    lines
}

fn replication(view: &View, volume: &Volume) -> Vec<String> {
    let about = lane(volume.name.as_str());
    let assignment = view.intent.assignments.get(&volume.id);
    let state = volume_state(view, volume);
    let mut lines: Vec<_> = sentence(view, assignment, &about, &state).into_iter().collect();
    if let Some(assignment) = assignment {
        lines.extend(waits_for_close(view, volume, assignment, &about));
        lines.extend(placing::problems(view, volume, assignment, &about));
        lines.extend(held_by_away(view, volume, &about));
        lines.extend(unborn(view, assignment, &about));
        lines.extend(network::without_link(view, assignment, &about));
        lines.extend(perhaps_old(view, assignment, &about));
        lines.extend(differ(assignment, &about));
        lines.extend(waited_for(view, assignment, &about));
        lines.extend(kept(view, assignment, &about));
        lines.extend(frozen(view, assignment, &about));
        lines.extend(unsure(view, assignment, &about));
        lines.extend(split(view, &view.intent.with_leaving(assignment), &about));
        lines.extend(mounts::stopped(view, assignment, &about));
    }
    lines
}

/// 8.4: the role is where nobody can be asked.
fn held_by_away(view: &View, volume: &Volume, about: &str) -> Option<String> {
    let on = volume.primary.as_ref().filter(|on| !view.alive.contains(*on))?;
    Some(format!(
        "{about}: {on}, which is away, was made Primary: to use it on another box, see that {on} is off, then echo secondary > \
         {about}/on/{on}/role"
    ))
}

/// It is being made, and a box that is to have a copy has gone or is not reached.
fn unborn(view: &View, assignment: &Assignment, about: &str) -> Option<String> {
    let stands = || view.all_current().any(|(_, report)| report.waits.contains_key(&assignment.resource));
    if !assignment.born
        && stands()
        && let Some(how) = network::closed_port(view, assignment)
    {
        return Some(format!("{about}: is not made yet, since its copies do not connect: {how}"));
    }
    let on = assignment.replicas().find(|on| !assignment.born && !view.alive.contains(*on))?;
    Some(format!(
        "{about}: is not made yet, since {on} went away: bring {on} back, or rmdir {about} and make it again"
    ))
}

/// Nobody decides which of two copies counts, and this box has not seen the other since it started.
fn perhaps_old(view: &View, assignment: &Assignment, about: &str) -> Option<String> {
    let me = view.me.as_ref().filter(|me| assignment.replicas().any(|name| name == *me))?;
    let nine = view.current(me)?.drbd_version?.is_9();
    let decided = if nine { assignment.legs.len() != 2 } else { assignment.fenced };
    let other = assignment.replicas().find(|name| *name != me && !view.reports.contains_key(*name))?;
    (!decided && assignment.born).then(|| {
        format!(
            "{about}: {other} was not heard since holdfast started on {me}: if it was used on {other} after {me} went off, the copy \
             here is OLD, and must not be used before {other} is back"
        )
    })
}

/// A comparison found that copies differ which DRBD took for equal: a disk has changed, or lost, what it was
/// given.
fn differ(assignment: &Assignment, about: &str) -> Option<String> {
    let check = assignment.check.as_ref()?;
    let differs_kib = check.differs_kib.filter(|differs_kib| *differs_kib > 0)?;
    let names: Vec<_> = assignment.replicas().map(BoxName::as_str).collect();
    Some(format!(
        "{about}: {differs_kib}K differ between the copies on {}, though each was written without an error: look for a disk that \
         fails; the others get what differs from the box that you write into {about}/check",
        names.join(" ")
    ))
}

/// A box is given up, and its copy is not made anew all the same.
fn waited_for(view: &View, assignment: &Assignment, about: &str) -> Option<String> {
    let world = view.world();
    let mut given_up = Replica::copies(&world, assignment).filter(|copy| world.is_given_up(copy.on));
    given_up.find_map(|copy| {
        let name = copy.on;
        let undecided = assignment.legs.len() == 2 && !assignment.fenced && view.intent.members.len() > 2;
        if undecided && copy.blocker().is_none() {
            return Some(format!(
                "{about}: its copy on {name} is not made anew: no third box had a vote, so it may have been used there; bring \
                 {name} back; if it is gone for good: rmdir nodes/{name}"
            ));
        }
        let why = match copy.blocker()? {
            Blocker::InUse => format!(
                "it counts as used there; if {name} is off for good: echo secondary > {about}/on/{name}/role"
            ),
            Blocker::Last | Blocker::Voted => format!("the others may lack what is in it; bring {name} back"),
            Blocker::RunsOn | Blocker::Unborn | Blocker::Broken => return None,
        };
        Some(format!("{about}: its copy on {name} is not made anew: {why}"))
    })
}

/// 8.4: nobody can use the device without a copy on the same box.
fn waits_for_close(view: &View, volume: &Volume, assignment: &Assignment, about: &str) -> Option<String> {
    let on = volume.primary.as_ref()?;
    if Replica::of(&view.world(), assignment, on)
        .is_some_and(|copy| copy.is_homeless() && !copy.has_disk() && copy.has_another())
    {
        return Some(format!(
            "{about}: its lost copy is made anew on {on} only, since it is in use there: plug a blank disk into {on}; or unmount it, \
             then echo secondary > {about}/on/{on}/role"
        ));
    }
    let waits = assignment.replicas().count() > 1 && spare(view, volume, assignment).all(|name| name == on);
    let waits = waits && spare(view, volume, assignment).next().is_some();
    waits.then(|| {
        format!(
            "{about}: its copy on {on} is to go, and is in use there: unmount it, then echo secondary > {about}/on/{on}/role"
        )
    })
}

/// Failed and wedged ones are shown by the boxes' own lines; work that goes on is no problem.
fn sentence(view: &View, assignment: Option<&Assignment>, about: &str, state: &State) -> Option<String> {
    match state {
        State::Unsized | State::Creating | State::Ready | State::Syncing(_) => None,
        State::Moving(_) | State::Waiting | State::Growing => None,
        State::Wedged(_) | State::Failed(_) => None,
        State::Degraded(why) if assignment.is_some_and(|a| split_pair(&view.world(), a).is_some()) => {
            Some(format!("{about}: degraded: {why}; it can be used, and is not mirrored between them"))
        }
        State::Degraded(why) => Some(format!(
            "{about}: degraded: {why}; it can be used, with fewer copies than asked: {}",
            assignment
                .and_then(|a| network::closed_port(view, a))
                .as_deref()
                .unwrap_or("bring back what is missing, or see that another box has room for it")
        )),
        State::Stopped(why) => {
            if let Some(asleep) = assignment.and_then(|assignment| sleeping(view, assignment)) {
                return Some(format!(
                    "{about}: stopped: {why}; a copy is there, and is to be brought up: {asleep}"
                ));
            }
            if view.is_early {
                return Some(format!("{about}: stopped: {why}; {EARLY}"));
            }
            let way_out = if about.starts_with("volumes/") {
                format!(
                    "echo only BOX > {about}/check goes on with what BOX has; if no box has any of it, rmdir {about} says what to do"
                )
            } else {
                "holdfast takeover on a box that is left".to_owned()
            };
            Some(format!(
                "{about}: stopped: {why}; it cannot be used before what is missing is back; if that is gone for good: {way_out}"
            ))
        }
    }
}

/// A box keeps what it is to remove, since no other copy is known to be good: see
/// [`plan`](crate::core::plan::plan).
fn kept(view: &View, assignment: &Assignment, about: &str) -> Vec<String> {
    let world = view.world();
    if !assignment.born || Replica::copies(&world, assignment).any(|copy| copy.is_up_to_date()) {
        return Vec::new();
    }
    let removals = view.intent.removals_of(&assignment.id).map(|(_, removal)| removal);
    let has = |removal: &&Removal| Replica::new(&world, assignment, &removal.on, &removal.leg).lv().is_some();
    let others = || assignment.replicas().map(BoxName::as_str).collect::<Vec<_>>().join(", ");
    let line = |removal: &Removal| {
        let on = &removal.on;
        let order = world.left_behind(assignment, removal);
        let order = order
            .map(|_| format!(", or go on with this one, which may be old: echo only {on} > {about}/check"));
        format!(
            "{about}: {on} keeps the copy that it is to remove, which may be the last: no other is known to be UpToDate; bring \
             that on {} back{}",
            others(),
            order.unwrap_or_default()
        )
    };
    removals.filter(has).map(line).collect()
}

/// 8.4: a Primary that lost its peer waits for the boxes' votes, or has lost them.
fn frozen(view: &View, assignment: &Assignment, about: &str) -> Vec<String> {
    let members = view.intent.members.len();
    let line = |(name, report): (&BoxName, &Report)| {
        let other = assignment.replicas().find(|other| *other != name)?;
        let resource = report.resource(&assignment.resource).filter(|r| r.role == Role::Primary)?;
        let device = resource.device_of(assignment.minor)?;
        let for_other = |report: &Report| report.votes.get(&assignment.id).is_some_and(|g| &g.side == other);
        let lost = view.all_current().filter(|(_, report)| for_other(report)).count() >= majority(members);
        if resource.is_frozen_by("fencing") && lost {
            return Some(format!(
                "{about}: frozen on {name}: most boxes take the copy on {other} for the one that counts; what was on its way \
                 on {name} fails"
            ));
        }
        if resource.is_frozen_by("fencing") && !assignment.fenced {
            let how = match assignment.is_meta() {
                true if view.alive.contains(other) => format!("the copy on {other} is up again"),
                true => format!("{other} is back; if it is gone for good: holdfast takeover on {name}"),
                false => format!("{name} hears of a leader, or {other} is back"),
            };
            return Some(format!(
                "{about}: frozen on {name}, since {other} is lost and the boxes do not vote about it yet: it goes on as soon as \
                 {how}"
            ));
        }
        if resource.is_frozen_by("fencing") {
            let order = match assignment.is_meta() && !view.alive.contains(other) {
                true => format!("; if it is gone for good: holdfast takeover on {name}"),
                false => String::new(),
            };
            return Some(format!(
                "{about}: frozen on {name}, since {other} is lost: it goes on as soon as {} of the {members} boxes are there \
                 and agree, or {other} is back{order}",
                majority(members)
            ));
        }
        let apart =
            assignment.fenced && device.disk == DiskState::Diskless && linked_disk(resource).is_none();
        apart.then(|| {
            format!(
                "{about}: {name} has let go of its copy, which may lack what was written on {other}: whoever has the device \
                 open on {name} gets errors; close it there (unmount it), then the copy comes back by itself"
            )
        })
    };
    view.all_current().filter_map(line).collect()
}

/// The same of the wishes, where one of the two leads: whose writes count is decided.
fn split_meta(view: &View, meta: &Assignment) -> Option<String> {
    let leader = view.leader.as_ref()?;
    let mut others = meta.replicas().filter(|name| *name != leader);
    let other = others.find(|other| are_split(&view.world(), meta, leader, other))?;
    Some(format!(
        "the cluster's own state: split brain: {leader} leads, and {other} was told things that {leader} may not have; its copy is made \
         anew: if this stays, see `errors`"
    ))
}

/// 8.4: boxes that do not know what they have voted, while it is needed.
fn unsure(view: &View, assignment: &Assignment, about: &str) -> Option<String> {
    let is_there = |name: &BoxName| view.all_current().any(|(there, _)| there == name);
    let away = assignment.fenced && assignment.replicas().any(|name| !is_there(name));
    let unsure = view.all_current().filter(|(_, report)| away && report.unsure.contains(&assignment.id));
    let unsure: Vec<_> = unsure.map(|(name, _)| name.as_str()).collect();
    (!unsure.is_empty()).then(|| {
        format!(
            "{about}: whom these boxes have voted for is not known, since their own store is new: {}; they vote again when both \
             copies are there and connected",
            unsure.join(", ")
        )
    })
}

/// Two copies that each have writes that the other lacks. It stays while DRBD connects and gives up again and
/// again.
fn split(view: &View, assignment: &Assignment, about: &str) -> Option<String> {
    let (one, other) = split_pair(&view.world(), assignment)?;
    if !assignment.is_meta() {
        let keep = span_text(view.intent.cluster.as_ref()?.trash_keep_s);
        let drops = |on| match Replica::of(&view.world(), assignment, on).and_then(|copy| why_not_kept(&copy))
        {
            Some(why) => format!("drops for good what was written on {on} ({why})"),
            None => format!("puts the copy on {on} into the trash for {keep}"),
        };
        let nine = view.world().drbd(one).is_some_and(|drbd| drbd.is_9());
        let role =
            if nine { String::new() } else { format!(", and echo secondary > {about}/on/BOX/role for it") };
        return Some(format!(
            "{about}: split brain: {one} and {other} each have writes that the other lacks; choose whose to drop, save what you \
             need from there and unmount it{role}: `echo only {one} > {about}/check` {}, `echo only {other} > {about}/check` {}",
            drops(other),
            drops(one)
        ));
    }
    Some(format!(
        "{about}: split brain: {one} and {other} each have writes that the other lacks; choose whose to drop, and there run \
         `systemctl stop holdfast; drbdadm disconnect {res}; drbdadm secondary {res}; drbdadm connect --discard-my-data {res}`, \
         on the other `drbdadm connect {res}`, and start holdfast again when it is connected; docs/troubleshooting.md has it step by step",
        res = assignment.resource
    ))
}
