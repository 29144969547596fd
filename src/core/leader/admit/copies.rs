//! The copies of a volume: where they may lie, whether they can grow, and what is done where they differ.

use std::borrow::Cow;

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{
        Assignment, Change, Check, Checking, Intent, Leg, Place, Record, Round, Snapshot, SnapshotState, Txn,
        Volume,
    },
    refusal::{Errno, Refusal},
    storage::lv_sizes::lvs_size_for,
    values::{
        names::{BoxName, PoolName, VolumeName},
        size::Size,
    },
    wish::Request,
};

use super::{find_volume, put, refuse, words};
use crate::{
    leader::{
        clones, dropped,
        last_copy::{self, Left, check_has_copy},
        passed::{no_place, reasons, remedies},
        place::{Wanted, lacks_memory},
        replicas::{
            continue_alone, find_places, find_places_later, leaving_copy, removal, staying, take_leg,
        },
        split::split_pair,
        trash::is_kept,
    },
    world::{World, replica::Replica},
};

pub(super) fn check_place(
    intent: &Intent,
    old: &Volume,
    new: &Volume,
    built: Option<&Assignment>,
) -> Result<(), Refusal> {
    let Place::Boxes(boxes) = &new.place else { return Ok(()) };
    let replicas = usize::from(intent.replicas_of(new));
    // While one moves there is one more.
    let copies = built.map_or(0, |a| a.replicas().count()).min(intent.replicas_of(old).into());
    if new.replicas.is_none() && boxes.len() < copies {
        return refuse(
            Errno::Invalid,
            format!(
                "place \"{}\" would leave {} of {copies} copies of {}; if that is intended, set both \
                 values: echo replicas={} place={} > volumes/{}/spec",
                words(boxes.iter()),
                boxes.len(),
                new.name,
                boxes.len(),
                boxes.iter().map(BoxName::as_str).collect::<Vec<_>>().join(","),
                new.name
            ),
        );
    }
    if boxes.len() >= replicas {
        return Ok(());
    }
    refuse(
        Errno::Invalid,
        format!(
            "place \"{}\" names only {} {}, but replicas is {replicas}; name more boxes{}",
            words(boxes.iter()),
            boxes.len(),
            if boxes.len() == 1 { "box" } else { "boxes" },
            if built.is_some() { ", or write auto" } else { ", write auto, or lower replicas" }
        ),
    )
}

/// A label that no box has is a slip of the pen; and copies are counted in one way only.
pub(super) fn check_zones(intent: &Intent, old: &Volume, new: &Volume) -> Result<(), Refusal> {
    let Some(zones) = &new.zones else { return Ok(()) };
    let (label, replicas) = (&zones.label, intent.replicas_of(new));
    let is_known = |value| intent.members.keys().any(|on| intent.label(on, label) == Some(value));
    if let Some(value) = zones.values.keys().find(|value| old.zones != new.zones && !is_known(*value)) {
        let text = format!(
            "no box has the label {label}={value}: label a box first, with echo {label}={value} > \
                 nodes/BOX/labels"
        );
        return refuse(Errno::Invalid, text);
    }
    match zones.copies().filter(|copies| new.replicas != Some(*copies)) {
        Some(copies) => refuse(
            Errno::Invalid,
            format!(
                "place \"{}\" sets replicas to {copies}: for {replicas} copies, change the counts in \
                 volumes/{}/place",
                new.place_text(" "),
                new.name
            ),
        ),
        None => Ok(()),
    }
}

pub(super) fn check_growth(
    world: &World<'_>,
    a: &Assignment,
    later: &Assignment,
    new: &Volume,
    drbd: DrbdVersion,
) -> Result<(), Refusal> {
    let grown = a.devices().zip(later.devices()).find(|(now, then)| now != then);
    let Some((_, (nr, size))) = grown else { return Ok(()) };
    // It waits for a box that is away. A size that does not fit there could never be taken back.
    let legs = a.legs.iter().filter_map(|(name, leg)| Some((name, leg.pool.as_ref()?)));
    if let Some((name, _)) = legs.clone().find(|(name, pool)| world.last_room(name, pool).is_none()) {
        let cause = match world.alive.contains(name) {
            true => "or a disk of its pool is missing; see health, then try again",
            false => "because that box is away; try again when it is back, or its copy has been replaced",
        };
        return refuse(
            Errno::Failed,
            format!("{} cannot grow now: the free space on {name} is unknown, {cause}", a.name()),
        );
    }
    let what = if nr == 0 { a.name().to_owned() } else { format!("device {nr} of {}", a.name()) };
    let pool = world.intent.pool_of(new);
    let fits = |a: &Assignment| {
        let wanted = pool.as_ref().map(|pool| Wanted::of(world.intent, new, pool, drbd));
        wanted.is_some_and(|wanted| !find_places(world, a, &wanted, 1).0.is_empty())
    };
    if let Some((name, _)) = legs.clone().find(|(name, _)| world.current(name).is_none())
        && (fits(a) || world.is_evicted(name))
        && !fits(later)
    {
        return refuse(
            Errno::NoSpace,
            format!(
                "{what} cannot grow to \"{size}\" while {name} is away: no other box would have space to \
                 replace its copy; bring {name} back first, or provide a box with space that `place` \
                 allows, or lower replicas"
            ),
        );
    }
    let sizes = [later, a].map(|a| lvs_size_for(a, drbd).bytes());
    let more = Size(sizes[0].saturating_sub(sizes[1]));
    let short = |(name, pool): (&BoxName, &PoolName)| {
        let room = world.last_room(name, pool)?;
        (room < more).then(|| {
            format!("{name}: pool {pool} has {} free, {} more needed", room.beside(more), more.beside(room))
        })
    };
    let lacking: Vec<_> = legs.filter_map(short).collect();
    if !lacking.is_empty() {
        let text = format!("{what} cannot grow to \"{size}\": {}; add disks there", lacking.join("; "));
        return refuse(Errno::NoSpace, text);
    }

    let bitmaps = Size(later.bitmap_bytes(drbd.is_9()).saturating_sub(a.bitmap_bytes(drbd.is_9())));
    a.replicas().find_map(|on| lacks_memory(world, on, bitmaps, drbd)).map_or(Ok(()), |why| {
        refuse(
            Errno::NoSpace,
            format!("{what} cannot grow to \"{size}\": {why}; choose a smaller size, or add memory"),
        )
    })
}

/// Replicas are wanted that there are not: more, or elsewhere.
pub(super) fn asks_for_places(before: &Intent, old: &Volume, after: &Intent, new: &Volume) -> bool {
    let lies = |intent: &Intent, v: &Volume| {
        (v.named().cloned(), v.zones.clone(), intent.pool_of(v), intent.spread_of(v).cloned())
    };
    lies(before, old) != lies(after, new) || before.replicas_of(old) < after.replicas_of(new)
}

/// A wish for replicas that find no room, more or elsewhere, is refused, not kept for later. They join one
/// after the other. The boxes that take one, in the end.
pub(super) fn check_places(
    world: &World<'_>,
    a: &Assignment,
    new: &Volume,
    drbd: DrbdVersion,
    by_mv: bool,
) -> Result<Vec<BoxName>, Refusal> {
    let Some(pool) = world.intent.pool_of(new) else { return Ok(Vec::new()) };
    // A box that keeps its old LV during a move is free again when the next move begins.
    let mut intent = Cow::Borrowed(world.intent);
    for (key, _) in
        world.intent.removals_of(&a.id).filter(|(_, order)| order.reserve && (!drbd.is_9() || new.in_place))
    {
        intent.to_mut().apply(&[Change::Delete(key.clone())]);
    }
    let world = &World { intent: &intent, ..*world };
    let wanted = Wanted::of(world.intent, new, &pool, drbd);
    let lacking = wanted.replicas.saturating_sub(staying(world, a, &wanted).len());
    let (boxes, mut passed) = find_places(world, a, &wanted, lacking);
    if boxes.len() == lacking {
        return Ok(boxes);
    }
    // One has to be free to begin with.
    let (later, _) = find_places_later(world, a, &wanted, lacking);
    let fits_in_place = later.len() == lacking && a.replicas().count() > 1;
    if !boxes.is_empty() && later.len() == lacking || fits_in_place && new.in_place {
        return Ok(later);
    }
    // Who names a box is not told of the others.
    passed.retain(|one| !by_mv || new.named().is_none_or(|named| named.contains(&one.on)));
    let (mut why, mut next) = (reasons(&passed), remedies(world.intent, new, &passed, 0));
    let moves = a.legs.values().any(|leg| leg.pool.as_ref().is_some_and(|there| there != &pool));
    if moves {
        why += "; moving a copy between pools requires another box with a disk in the target pool";
    }
    if moves && fits_in_place {
        next += &format!(
            ", or change pools within each box, with one usable copy fewer until each sync ends (echo {pool} \
             in-place=yes > volumes/{}/pool)",
            new.name
        );
    }
    let text = format!(
        "\"{}\" replicas of {} do not fit{}: it has a copy on {}; {why}; {next}",
        wanted.replicas,
        new.name,
        if moves { format!(" in pool {pool}") } else { String::new() },
        words(a.replicas())
    );
    Err(no_place(&passed, text))
}

/// The copies are to be compared, or one is to replace the others where they differ.
pub(super) fn check(
    world: &World<'_>,
    name: &VolumeName,
    what: &Checking,
    request: &Request,
) -> Result<Txn, Refusal> {
    let volume = find_volume(world.intent, name)?;
    let a = world.intent.assignments.get(&volume.id);
    let (what, force) =
        if let Checking::Force(on) = what { (&Checking::Only(on.clone()), true) } else { (what, false) };
    if a.and_then(Assignment::to_check).is_some_and(|(check, _)| (&check.what, check.force) == (what, force))
    {
        return Ok(Txn::new());
    }
    if let Some((a, on)) = a.and_then(|a| Some((a, a.goes_on_with()?))) {
        last_copy::check_not_chosen(world, a)?;
        if !matches!(what, Checking::Only(_)) {
            return refuse(
                Errno::Invalid,
                format!(
                    "{name} was to be recovered from the copy on {on}, which is incomplete: choose another \
                     with echo only BOX > volumes/{name}/check"
                ),
            );
        }
    }
    if *what == Checking::None {
        // When that was is kept: the group may have it done again and again. So are known differences.
        let none = a.and_then(|a| {
            let requested = a.to_check().map(|(check, _)| (check.number, check.at_s));
            let (number, at_s) = requested.or(a.pass.map(|pass| (pass.number, pass.at_s)))?;
            let cancelled = Check { differs_kib: Some(0), ..Check::new(Checking::None, number, at_s) };
            let known = a.check.clone().filter(Check::differs);
            let check = known.map_or(cancelled, |known| Check { what: Checking::None, at_s, ..known });
            Some(Assignment { check: Some(check), unverified: [].into(), ..a.clone() })
        });
        return Ok(none.into_iter().map(|a| Change::Put(Record::Assignment(a))).collect());
    }
    let number = u32::from_str_radix(request.seed.get(..8).unwrap_or_default(), 16).unwrap_or_default();
    let check = Some(Check { force, ..Check::new(what.clone(), number, request.at_s) });
    if let Checking::Only(on) = what {
        return Ok(
            [go_on_with(world, volume, on, check, request)?, fail_snapshots(world.intent, volume)].concat()
        );
    }
    let Some(a) = a.filter(|a| a.born && a.replicas().count() > 1) else {
        let remedy = match a.is_some_and(|a| a.replicas().count() > 1) {
            true => format!("it is being created: holdfast wait --synced {name}"),
            false => "increase replicas".to_owned(),
        };
        return refuse(Errno::Invalid, format!("{name} has no second copy to verify against; {remedy}"));
    };
    if let Some((one, other)) = split_pair(world, a) {
        let stays = if let Checking::From(on) = what { on.as_str() } else { "BOX" };
        return refuse(
            Errno::Invalid,
            format!(
                "{name} is in split brain between {one} and {other}; to keep the data on {stays} and \
                 discard the other copy's changes: echo only {stays} > volumes/{name}/check"
            ),
        );
    }
    if let Checking::From(on) = what {
        check_has_copy(a, on)?;
        if a.check.as_ref().and_then(|check| check.differs_kib).unwrap_or_default() == 0 {
            return refuse(
                Errno::Invalid,
                format!(
                    "no difference between the copies of {name} is known: echo verify > \
                     volumes/{name}/check first, to compare them"
                ),
            );
        }
        let mut others = Replica::all(world, a).filter(|leg| leg.on != on);
        if let Some(Replica { on: other, .. }) = others.find(Replica::is_in_use) {
            return refuse(
                Errno::Busy,
                format!(
                    "{name} is in use on {other}, and the repair would change its data: unmount it there \
                     first"
                ),
            );
        }
    }
    Ok(put(Record::Assignment(Assignment { check, ..a.clone() })))
}

/// A volume that is stopped or in split brain goes on with what this box has: the rest is given up, by the
/// operator's word.
fn go_on_with(
    world: &World<'_>,
    volume: &Volume,
    on: &BoxName,
    check: Option<Check>,
    request: &Request,
) -> Result<Txn, Refusal> {
    let name = &volume.name;
    let Some(a) = world.intent.assignments.get(&volume.id).filter(|a| a.born) else {
        return refuse(Errno::Invalid, format!("{name} has no data yet: there is no copy to choose"));
    };
    let left = last_copy::left_on(world, a, on)?;
    let (all, split) = (world.intent.with_leaving(a), last_copy::is_split(world, a, on));
    let stays = leaving_copy(world.intent, a, on).filter(|_| split);
    let a = if split { &*all } else { a };
    if let Some(user) = last_copy::user(world, a, on) {
        let role = volume.primary.as_ref().filter(|primary| *primary == user);
        let role = role.map(|_| format!(", and echo secondary > volumes/{name}/on/{user}/role"));
        return refuse(
            Errno::Busy,
            format!(
                "{name} is in use on {user}: unmount it there first{}",
                role.as_deref().unwrap_or("; if you already did, try again in a moment")
            ),
        );
    }
    let snapshot = last_copy::snapshot(world, volume, on, request.at_s);
    if left == Left::Inconsistent && !check.as_ref().is_some_and(|check| check.force) {
        let Some(snapshot) = snapshot else {
            let advice = last_copy::force_advice(name.as_str(), on);
            return refuse(
                Errno::Invalid,
                format!("the copy of {name} on {on} is Inconsistent (incomplete); {advice}"),
            );
        };
        let mut txn = roll_back(world, volume, a, snapshot, request)?;
        txn.extend(keep_others(world, &txn, volume, a, on, request));
        return Ok(txn);
    }
    let (mut alone, mut txn) = continue_alone(a, on);
    if let Some((key, order)) = stays {
        alone.gone.remove(&order.leg.node_id);
        txn.push(Change::Delete(key.clone()));
    }
    let left_behind = last_copy::left_behind(world, a, on);
    let is_fallback = left_behind.as_ref().is_some_and(|(_, order, _)| order.reserve);
    if let Some((key, removal, leg)) = left_behind {
        txn.extend(dropped::forget(world.intent, removal));
        if alone.replicas().any(|it| it == on) {
            txn.extend(take_leg(&mut alone, on).map(|new| Change::Put(Record::Removal(new.unlinked()))));
        }
        alone.gone.remove(&leg.node_id);
        alone.legs.insert(on.clone(), leg);
        alone.seed = Some(on.clone());
        txn.push(Change::Delete(key.clone()));
    }
    let waited_for = last_copy::waited_for(world, a);
    txn.extend(waited_for.into_iter().map(|l| Change::Put(Record::Removal(l.clone().unlinked()))));
    if split {
        txn.extend(dropped::keep(world, volume, a, on, request));
    } else if left == Left::Inconsistent {
        txn.extend(keep_others(world, &txn, volume, a, on, request));
        txn.extend(snapshot.map(|snapshot| Change::Put(Record::Snapshot(snapshot))));
    } else if is_fallback || Replica::copies(world, a).any(|copy| !copy.is_heard()) {
        txn.extend(keep_others(world, &txn, volume, a, on, request));
    }
    txn.push(Change::Put(Record::Assignment(Assignment { check, ..alone })));
    // 8.4: the role may have been given to the other side while this one went on.
    let has_role = |copy: &Replica<'_>| !world.drbd(on).is_some_and(DrbdVersion::is_9) && copy.is_in_use();
    let primary = Replica::of(world, a, on).filter(has_role).map(|_| on.clone());
    if volume.primary != primary {
        txn.push(Change::Put(Record::Volume(Volume { primary, ..volume.clone() })));
    }
    Ok(txn)
}

/// A stopped volume cannot finish the snapshots that were requested of it, and its recovery does not wait for them.
fn fail_snapshots(intent: &Intent, volume: &Volume) -> Txn {
    let is_hit =
        |s: &&Snapshot| intent.taking().any(|own| own.round == s.round && own.resource.id == volume.id);
    let failed =
        SnapshotState::Failed(format!("{} lost copies while the snapshot was being taken", volume.name));
    intent
        .taking()
        .filter(is_hit)
        .map(|s| Change::Put(Record::Snapshot(s.in_state(failed.clone()))))
        .collect()
}

/// The fallback snapshot becomes an ordinary one, and the volume rolls back to it.
fn roll_back(
    world: &World<'_>,
    volume: &Volume,
    a: &Assignment,
    to: Snapshot,
    request: &Request,
) -> Result<Txn, Refusal> {
    // The copies that go to the trash get the same digits, with their node ids at the end.
    let Some(id) = Round::parse(&format!("{:.14}ff", request.id_digits())) else {
        return refuse(Errno::Invalid, "the request carries no id");
    };
    let idle = Volume { primary: None, ..volume.clone() };
    let replaced = clones::replace_unused(world, &idle, a, &to, &id, request.at_s, to.resource.drbd);
    let txn = replaced.map_err(|why| Refusal::new(Errno::Busy, why))?;
    Ok([put(Record::Snapshot(to)), txn].concat())
}

/// To follow `txn`, which chooses a box whose copy is Inconsistent or a fallback, or gives up a box that is away.
/// Any other copy may be better, should it come back: it goes to the trash instead of being deleted.
fn keep_others(
    world: &World<'_>,
    txn: &[Change],
    volume: &Volume,
    a: &Assignment,
    on: &BoxName,
    request: &Request,
) -> Txn {
    let mut intent = world.intent.clone();
    intent.apply(txn);
    let orders = intent
        .removals_of(&a.id)
        .map(|(_, order)| order)
        .filter(|order| is_kept(&intent, a) && &order.on != on && !order.keep && order.becomes.is_none());
    let copies = orders.filter_map(|order| {
        Some(removal(a, &order.on, Leg { node_id: order.node_id_of_copy()?, ..order.leg.clone() }))
    });
    dropped::to_trash(&World { intent: &intent, ..*world }, volume, a, copies, true, request)
}
