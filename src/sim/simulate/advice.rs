//! At the end of a run the operator does what `health` asks for, in the cases that no daemon can decide.

use std::collections::BTreeSet;

use holdfast_core::{
    plan::waits::WaitsFor,
    status::{
        cause::{Cause, Stop},
        problems,
    },
    world::{replica::Replica, view::View},
};
use holdfast_model::{
    drbd::{DiskState, numbers::META_NAME},
    intent::{Assignment, Record},
    report::Source,
    step::{LvRef, lane},
    values::{
        names::{BoxName, DiskName},
        size::Size,
    },
    wish::Wish,
};

use super::finish::{ANSWERED_WITHIN_MS, split};
use crate::{
    check::{assignments, knows_votes},
    command::Verb,
    drbd::BoxId,
    machine::{Machine, MetaStore, Mind},
    storage::Content,
    world::World,
};

/// The typed causes of the problems in `health`.
fn causes(view: &View) -> Vec<Cause> {
    problems(view).into_iter().filter_map(|problem| problem.cause).collect()
}

/// Why `health` says that this volume is stopped, and whether it offers `only BOX`.
fn why_stopped(view: &View, a: &Assignment) -> Option<(Stop, bool)> {
    causes(view).into_iter().find_map(|cause| {
        let Cause::Stopped { id, why, can_choose } = cause else { return None };
        (id == a.id).then_some((why, can_choose))
    })
}

/// After a fork: volumes that only the side which lost knew of are taken down and lose their files, as
/// `health` says.
pub(super) fn clear_away(world: &mut World) {
    let leader = world.leader();
    let causes = leader.and_then(|at| world.view(at)).as_ref().map(causes).unwrap_or_default();
    // The side with the newest stamp has lost if no daemon ever kept that commit.
    if let Some(Mind { store: MetaStore::Open { records, .. }, .. }) =
        leader.and_then(|at| world.boxes[at].mind.as_ref())
    {
        world.check.durable = records.clone();
    }
    for at in 0..world.boxes.len() {
        let here = world.boxes[at].name.clone();
        let up = world.kernels.look_all(at);
        let names: BTreeSet<String> = up.keys().chain(world.boxes[at].conf.keys()).cloned().collect();
        for name in names {
            let is_said = causes.iter().any(|it| matches!(it, Cause::OrphanLv { on, file: Some(file), .. } if *on == here && *file == name));
            let is_known = assignments(&world.check.durable).any(|a| a.resource == name) && !is_said;
            let minor = up.get(&name).map(|found| found.device().map_or(0, |device| device.minor));
            if !is_known && minor.is_none_or(|minor| world.kernels.down(at, &name, minor).is_ok()) {
                world.boxes[at].conf.remove(&name);
            }
        }
    }
}

/// A box joined again with the LV of a volume that is gone, and a new copy waits for its name. Or the side of a fork
/// that lost made a copy. holdfast never deletes such an LV: the operator does, if `health` says so. Whether there was one.
pub(super) fn remove_strange_lvs(world: &mut World) -> bool {
    let mut any = false;
    for at in (0..world.boxes.len())
        .filter(|at| world.boxes[*at].has_past || world.check.forked)
        .collect::<Vec<_>>()
    {
        let Some(view) = world.view(at) else { continue };
        let (causes, machine) = (causes(&view), &world.boxes[at]);
        let is_to_go = |lv: &LvRef| {
            let waits = WaitsFor::LvName(lv.name.clone()).to_string();
            let is_awaited = view.plan.iter().any(|line| line.ends_with(&waits));
            let is_orphan = |it: &Cause| matches!(it, Cause::OrphanLv { on, id, .. } if *on == machine.name && *id == lv.id);
            causes.iter().any(is_orphan)
                && (is_awaited || world.check.forked && view.intent.assignments.contains_key(&lv.id))
        };
        let lvs = machine.storage.groups.values().flatten().filter_map(|lv| lv.tags.clone());
        for lv in lvs.filter(is_to_go).collect::<Vec<_>>() {
            any |= world.boxes[at].storage.remove(&lv, true, &mut world.kernels).is_ok();
            world.ask_to_look(at, Source::Vgs, 0);
        }
    }
    any
}

/// The box that is to make a first copy has lost its shared storage, or its disk to other data. No daemon knows that the copy was not made
/// and used: the operator does without the disk, if `health` says how. Whether there was one.
pub(super) fn give_up_taken_disks(world: &mut World) -> bool {
    let Some((leader, view)) = world.leader().and_then(|at| Some((at, world.view(at)?))) else {
        return false;
    };
    let seeds = || view.intent.assignments.values().filter(|a| !a.born).filter_map(|a| a.seed.as_ref());
    let release = |cause: Cause| {
        if let Cause::AbsentStorage(on, pool) = &cause {
            return Some((Verb::Write(format!("nodes/{on}/use"), format!("{pool}=none")), on.clone()));
        }
        let Cause::ForeignDisk(on, disk) = cause else { return None };
        Some((Verb::Write(format!("nodes/{on}/disks/{disk}/pool"), "none".to_owned()), on))
    };
    let orders = causes(&view).into_iter().filter_map(release);
    let orders = Vec::from_iter(orders.filter(|(_, on)| seeds().any(|seed| seed == on)));
    for (order, _) in &orders {
        world.check.helped = true;
        drop(world.ask(leader, order));
    }
    !orders.is_empty()
}

/// A volume went on without a copy, and then the disk of the one that stayed was wiped. Or it was restored without
/// a box that had gone on using it. Or a Primary came back as it was given up, and outdated the others. Or a
/// third copy joined or a disk came back, and the copy that was to be met first was wiped. No daemon knows that this
/// copy has everything: the operator chooses it, if `health` says how. Whether there was one.
pub(super) fn choose_last_copies(world: &mut World) -> bool {
    let Some((leader, view)) = world.leader().and_then(|at| Some((at, world.view(at)?))) else {
        return false;
    };
    let is_wiped =
        |a: &Assignment| a.replicas().any(|on| world.check.wiped.contains(&(a.id.clone(), on.clone())));
    let orders = view.intent.removals.values().filter_map(|removal| {
        let is_left_out = removal.becomes.is_some() && world.check.was_removed(&removal.id);
        let came_back = |a: &Assignment| {
            world.check.unheard.contains(&Record::Removal(removal.clone()).key())
                && Replica::copies(&view.world(), a).all(|copy| copy.disk() == Some(DiskState::Outdated))
        };
        let a = view
            .intent
            .assignments
            .get(&removal.id)
            .filter(|a| is_wiped(a) || is_left_out || came_back(a))?;
        let (path, value) = (format!("volumes/{}/check", a.name()), format!("only {}", removal.on));
        let mut copies = world.replicas(&a.id).filter(|(at, _)| world.boxes[*at].name == removal.on);
        let is_said = || causes(&view).contains(&Cause::KeptCopy(a.id.clone(), removal.on.clone()));
        (copies.any(|(_, lv)| world.is_good(&a.id, lv.backing)) && is_said())
            .then_some(Verb::Write(path, value))
    });
    let others = view.intent.assignments.values().filter(|a| is_wiped(a)).filter_map(|a| {
        let (why, can_choose) = why_stopped(&view, a)?;
        let awaits_wiped = why == Stop::NoQuorum && a.legs.values().any(|leg| leg.joins)
            || matches!(why, Stop::MissedWrites { is_inconsistent: true, .. });
        if !awaits_wiped || !can_choose {
            return None;
        }
        let (at, _) = world.replicas(&a.id).find(|(_, lv)| world.is_good(&a.id, lv.backing))?;
        Some(Verb::Write(format!("volumes/{}/check", a.name()), format!("only {}", world.boxes[at].name)))
    });
    let orders: Vec<_> = orders.chain(others).collect();
    for order in &orders {
        world.check.helped = true;
        drop(world.ask(leader, order));
    }
    !orders.is_empty()
}

/// A copy lost its quorum just as the other one's box was removed, and `health` says that this may have the newest. The
/// operator switches that box on; if that does not help, chooses a copy, a good one if there is any. Whether there was
/// such a volume.
pub(super) fn meet_left_out(world: &mut World) -> bool {
    let stopped = |world: &World| {
        let view = world.view(world.leader()?)?;
        view.intent.assignments.values().find_map(|a| {
            let (Stop::Evicted(on), _) = why_stopped(&view, a)? else { return None };
            Some((a.clone(), world.find(on.as_str())?))
        })
    };
    let mut helped = BTreeSet::new();
    while let Some((a, at)) = stopped(world).filter(|(a, _)| helped.insert(a.id.clone())) {
        world.check.helped = true;
        world.power_on(at);
        world.run(2 * ANSWERED_WITHIN_MS);
        let is_good = world.replicas(&a.id).any(|(on, lv)| on == at && world.is_good(&a.id, lv.backing));
        let is_member = !world.is_stranger(at);
        let on = if is_good && is_member {
            Some(world.boxes[at].name.clone())
        } else {
            a.replicas().next().cloned()
        };
        if !is_member {
            world.power_off(at);
        }
        let is_stopped = stopped(world).is_some_and(|(still, _)| still.id == a.id);
        if let Some((leader, on)) = world.leader().zip(on).filter(|_| is_stopped) {
            drop(
                world.ask(leader, &Verb::Write(format!("volumes/{}/check", a.name()), format!("only {on}"))),
            );
            world.run(ANSWERED_WITHIN_MS);
        }
    }
    !helped.is_empty()
}

/// 8.4: the cluster's own state lost its other copy for good before the boxes voted about it; 9: one
/// of its two, and then its quorum; or it has forked.
/// No majority can say which copy counts, so `health` asks for an order, and gets it.
pub(super) fn take_over(world: &mut World) {
    let needs = |a: &&Assignment| {
        a.is_meta() && (a.asks() && !a.is_fenced() || world.version.is_9() || world.check.forked)
    };
    let meta = assignments(&world.check.durable).find(needs);
    let Some(meta) = meta.filter(|_| world.leader().is_none()) else { return };
    let is_leg = |at: &BoxId| meta.replicas().any(|on| *on == world.boxes[*at].name);
    let is_whole = |lv| !world.check.forked || world.kernels.replica(lv).is_some_and(|r| r.up_to_date);
    let left: Vec<_> = world
        .replicas(&meta.id)
        .filter(|(_, lv)| !lv.fresh && is_whole(lv.backing))
        .map(|(at, _)| at)
        .filter(is_leg)
        .collect();
    if let [at] = left[..] {
        world.run(ANSWERED_WITHIN_MS);
        order_takeover(world, at);
    }
}

/// A copy of the cluster's own state has lost its disk, or (8.4) a box its votes, or the state has forked, or its
/// copies have split, or were all outdated after a disk went or gave errors; and `health` asks for an order.
pub(super) fn end_tie(world: &mut World) {
    let Some(meta) = assignments(&world.check.durable).find(|a| a.is_meta()) else { return };
    let has_copy = |on: &BoxName| world.replicas(&meta.id).any(|(at, _)| world.boxes[at].name == *on);
    let has_votes = |machine: &Machine| machine.mind.is_none() || knows_votes(machine, &meta.id);
    let is_whole = meta.replicas().all(has_copy) && (!meta.is_fenced() || world.boxes.iter().all(has_votes));
    let copies = || world.replicas(&meta.id);
    let was_detached = |at: BoxId| world.check.may_return.contains(&at) || world.check.weakened.contains(&at);
    let is_outdated = copies().any(|(at, _)| was_detached(at))
        && copies().filter_map(|(_, lv)| world.kernels.replica(lv.backing)).all(|r| !r.up_to_date);
    let is_split = split(world).any(|name| name == META_NAME);
    let is_wiped = meta.replicas().any(|on| world.check.wiped.contains(&(meta.id.clone(), on.clone())));
    let of_members = copies().filter(|(at, _)| !world.is_stranger(*at));
    let is_empty = of_members.filter_map(|(_, lv)| world.kernels.replica(lv.backing)).all(|r| !r.consistent);
    let is_lost = is_split || is_wiped && (meta.replicas().count() == 1 || is_empty);
    if is_whole && !is_outdated && !world.check.forked && !is_lost {
        return;
    }
    let asks = |at: &BoxId| {
        let is_asked = |cause: &Cause| *cause == Cause::NoMajority || is_lost && *cause == Cause::LeaderLost;
        world.view(*at).is_some_and(|view| view.can_take_over() && causes(&view).iter().any(is_asked))
    };
    if let Some(at) = (0..world.boxes.len()).filter(|_| world.leader().is_none()).find(asks) {
        order_takeover(world, at);
    }
}

fn order_takeover(world: &mut World, at: BoxId) {
    world.check.helped = true;
    world.wish(at, "takeover", Wish::TakeOver(world.boxes[at].name.clone()));
    world.run(ANSWERED_WITHIN_MS);
}

/// A volume was removed before it had grown, and restored when others had that room. Its boxes get another disk, if
/// `health` says that they lack one. Whether there was one.
pub(super) fn add_disks(world: &mut World) -> bool {
    let Some((leader, view)) = world.leader().and_then(|at| Some((at, world.view(at)?))) else {
        return false;
    };
    let restored = view.intent.assignments.values().filter(|a| world.check.was_removed(&a.id));
    let copies =
        restored.flat_map(|a| a.legs.iter().filter_map(move |(on, leg)| Some((a, on, leg.pool.as_ref()?))));
    let full = copies.filter(|(a, on, _)| {
        // This text is LVM's error, not a message of holdfast.
        view.troubles(&lane(&a.resource))
            .any(|(by, error)| by == *on && error.contains("insufficient free space"))
            && Replica::of(&view.world(), a, on).is_some_and(|copy| copy.lv().is_some())
    });
    let full: BTreeSet<_> =
        full.filter_map(|(_, on, pool)| Some((world.find(on.as_str())?, on, pool))).collect();
    let Ok(slot) = DiskName::new("sdz") else { return false };
    for (at, on, pool) in &full {
        world.check.helped = true;
        drop(world.plug(*at, &slot, Size(2 << 30), Content::Blank));
        world.run(ANSWERED_WITHIN_MS);
        drop(world.ask(leader, &Verb::Write(format!("nodes/{on}/disks/{slot}/pool"), pool.to_string())));
    }
    !full.is_empty()
}
