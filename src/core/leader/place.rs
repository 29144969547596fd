//! Which boxes a resource's replicas go to: filter, then [rate](Layout::rate). Every refusal is kept, as a sentence for the
//! operator.

use std::{cmp::Reverse, collections::BTreeSet};

use holdfast_model::{
    drbd::{
        DrbdVersion,
        bitmaps::{NODE_IDS, Peers},
    },
    intent::{Assignment, Duty, Intent, Removal, Volume},
    layout::{Layout, Usage},
    report::Vg,
    values::{
        labels::Zones,
        names::{BoxName, LabelName, PoolName, VolumeId},
        sector_size::SectorSize,
        size::Size,
    },
};

use super::{
    passed::{Cause, Passed},
    sectors,
    taken::clash,
    vote_places::risk_with_vote,
};
use crate::world::{World, layouts::site};

/// What is looked for.
pub struct Want<'a> {
    /// For which resource: its present legs are not candidates.
    pub id: &'a VolumeId,
    /// Boxes that have a leg already.
    pub taken: &'a BTreeSet<BoxName>,
    /// Only these, where the operator named them.
    pub only: Option<&'a BTreeSet<BoxName>>,
    /// Only on boxes with these labels.
    pub zones: Option<&'a Zones>,
    /// What the LVs of a replica take.
    pub size: Size,
    /// The memory for its bitmaps.
    pub bitmaps: Size,
    /// How much of that is used once it is synced.
    pub data: Size,
    /// [`Assignment::block_bytes`]
    pub block_bytes: u32,
    /// [`Wanted::mixed_sectors`]
    pub mixed_sectors: bool,
    /// The pool that the LV goes to.
    pub pool: &'a PoolName,
    /// The DRBD that the resource's other boxes run.
    pub drbd: DrbdVersion,
    /// The label that no two replicas have in common.
    pub spread: Option<&'a LabelName>,
    /// The boxes whose replicas stay.
    pub beside: &'a BTreeSet<BoxName>,
    /// The layout of the replicas that stay, to which each candidate is added.
    pub layout: Layout<'a>,
    /// [`Volume::in_place`]
    pub in_place: bool,
    /// [`Wanted::served`]
    pub served: Option<&'a str>,
}

type Filter = fn(&World<'_>, &BoxName, &Want<'_>) -> Result<(), String>;

/// In this order: the first that refuses is the reason given.
const FILTERS: [(Filter, Cause); 16] = [
    (stays, Cause::Leaves),
    (is_named, Cause::Place),
    (is_in_a_zone, Cause::Place),
    (is_active, Cause::Duty),
    (is_alive, Cause::Away),
    (has_label, Cause::Spread),
    (is_not_leaving, Cause::Busy),
    (has_same_drbd, Cause::Unwell),
    (has_free_numbers, Cause::Foreign),
    (has_all_disks, Cause::Unwell),
    (sees_disks, Cause::Unwell),
    (has_pool, Cause::NoDisk),
    (has_sector_size, Cause::Blocks),
    (has_room, Cause::Room),
    (holds_data, Cause::Room),
    (has_memory, Cause::Memory),
];

fn stays(world: &World<'_>, name: &BoxName, _: &Want<'_>) -> Result<(), String> {
    let leaving = world.intent.members.get(name).is_some_and(|member| member.leaving);
    (!leaving).then_some(()).ok_or_else(|| format!("{name} is being removed"))
}

fn is_active(world: &World<'_>, name: &BoxName, _: &Want<'_>) -> Result<(), String> {
    match world.duty(name) {
        Duty::Active => Ok(()),
        duty @ (Duty::Drain | Duty::Away) => Err(format!("the duty of {name} is set to {}", duty.as_str())),
    }
}

fn is_alive(world: &World<'_>, name: &BoxName, _: &Want<'_>) -> Result<(), String> {
    world.current(name).map(drop).ok_or_else(|| format!("{name} is away"))
}

fn is_named(_: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    let named = want.only.is_none_or(|only| only.contains(name));
    named.then_some(()).ok_or_else(|| format!("{name} is not listed in the volume's `place` file"))
}

fn is_in_a_zone(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    let is = fits_zone(world.intent, want.zones, name, std::iter::empty());
    is.then_some(())
        .ok_or_else(|| format!("{name} has none of the labels listed in the volume's `place` file"))
}

fn has_label(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    match want.spread {
        Some(label) if world.intent.label(name, label).is_none() => {
            Err(format!("{name} lacks the label {label}, which the `spread` setting requires"))
        }
        Some(_) | None => Ok(()),
    }
}

fn is_not_leaving(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    let mut there = world.intent.removals_of(want.id).map(|(_, it)| it).filter(|it| &it.on == name);
    let leaving = there.any(|it| !(want.in_place && it.is_reserve_beside(want.pool)));
    (!leaving).then_some(()).ok_or_else(|| format!("{name} is still removing its old replica of this volume"))
}

fn has_same_drbd(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    match world.drbd(name) {
        None => Err(format!("{name} has no DRBD module loaded")),
        Some(v) if v.is_9() == want.drbd.is_9() => Ok(()),
        Some(v) => Err(format!("{name} runs DRBD {v}, the others {}", want.drbd)),
    }
}

fn has_free_numbers(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    let a = world.intent.assignments.get(want.id);
    if a.is_some_and(|a| a.forced_blocks) && sectors::lacks_block_size(world, name) {
        return Err(format!("{name} needs drbd-utils 9.24 or newer for this volume's sector size"));
    }
    let what = a.and_then(|a| clash(world, a, name));
    what.map_or(Ok(()), |what| {
        Err(format!("something else on {name} uses its {what}, which this volume needs"))
    })
}

fn has_all_disks(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    let vgs = world.current(name).map(|r| &r.vgs);
    match vgs.and_then(|v| v.known()) {
        None => Err(format!("{name}'s volume groups could not be read")),
        Some(vgs) if vgs.get(want.pool).is_some_and(|vg| vg.missing_pvs > 0) => Err(format!(
            "{name}: pool {} is missing a disk, and accepts no new copy until that disk is back or released",
            want.pool
        )),
        Some(_) => Ok(()),
    }
}

/// Its room may be on a disk that is being emptied.
fn sees_disks(world: &World<'_>, name: &BoxName, _: &Want<'_>) -> Result<(), String> {
    let sees = world.current(name).is_some_and(|report| report.disks.known().is_some())
        || !world.intent.disks.values().any(|wish| &wish.on == name && wish.pool.is_none());
    sees.then_some(()).ok_or_else(|| format!("{name}'s disks could not be read"))
}

fn has_pool(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    let vg = world.current(name).and_then(|report| report.vgs.known()?.get(want.pool));
    match (vg, world.intent.backing(name, want.pool)) {
        (Some(vg), _) => world.why_closed(name, want.pool, vg).map_or(Ok(()), Err),
        (None, Some(backing)) => Err(format!("{name}: pool {} waits for {backing}", want.pool)),
        (None, None) => Err(format!("{name} has no disk in pool {}", want.pool)),
    }
}

fn has_sector_size(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    world.wrong_blocks(name, want.pool, want.block_bytes, !want.mixed_sectors).map_or(Ok(()), Err)
}

fn has_room(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    let for_store = world.current(name).and_then(|report| world.store_room(name, report, want.pool, want.id));
    let room = for_store.or_else(|| world.room(name, want.pool)).unwrap_or_default();
    if room >= want.size {
        return Ok(());
    }
    let (free, wanted) = (room.beside(want.size), want.size.beside(room));
    Err(format!("{name}: pool {} has {free} free, {wanted} needed", want.pool))
}

fn holds_data(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    let short = world.intent.assignments.get(want.id).and_then(|a| world.sync_may_fill(a, name, want.pool));
    short.map_or(Ok(()), |(free, data)| {
        let (pool, free, data) = (want.pool, free.beside(data), data.beside(free));
        Err(format!(
            "{name}: pool {pool} has {free} free, and the sync may write {data} (if the volume holds less, \
             set a ratio below 100 in pools/{pool}/overcommit)"
        ))
    })
}

fn has_memory(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> Result<(), String> {
    // A copy that changes pools within its box has its bitmaps already.
    let has_copy = world.intent.assignments.get(want.id).is_some_and(|a| a.replicas().any(|on| on == name));
    lacks_memory(world, name, want.bitmaps, want.drbd).filter(|_| !has_copy).map_or(Ok(()), Err)
}

/// Why the box cannot hold so many `more` bytes of DRBD's bitmaps, which are never swapped out. They may take three quarters of
/// its memory.
pub fn lacks_memory(world: &World<'_>, name: &BoxName, more: Size, drbd: DrbdVersion) -> Option<String> {
    let memory = world.reports.get(name)?.setup.as_ref()?.memory?;
    let needed = world.intent.bitmaps_on(name, drbd).plus(more);
    (needed.bytes() > memory.bytes() / 4 * 3).then(|| {
        format!(
            "{name} has {} of memory, and DRBD's bitmaps would take {} of it",
            memory.about(),
            needed.about()
        )
    })
}

/// The box passes the filters that depend on neither its free space nor the operator's rules, and that time does not change.
pub fn suits(world: &World<'_>, name: &BoxName, want: &Want<'_>) -> bool {
    [stays as Filter, has_same_drbd, has_free_numbers, has_pool, has_sector_size]
        .iter()
        .all(|filter| filter(world, name, want).is_ok())
}

/// Up to `count` boxes for further replicas, best first; and why each other box was not taken.
pub fn place(world: &World<'_>, want: &Want<'_>, count: usize) -> (Vec<BoxName>, Vec<Passed>) {
    let mut fit = Vec::new();
    let mut refusals = Vec::new();
    for name in world.intent.members.keys().filter(|name| !want.taken.contains(*name)) {
        match FILTERS.iter().find_map(|(filter, cause)| Some((filter(world, name, want).err()?, *cause))) {
            None => fit.push((
                name,
                world.usage(name, want.pool).unwrap_or_default().with_copy(want.size, want.data),
            )),
            Some((text, cause)) => refusals.push(Passed { on: name.clone(), cause, text }),
        }
    }
    fit.sort_by_cached_key(|(name, usage)| (usage.load(), world.intent.legs_on(name)));
    let (taken, why) = of_one_kind(world, want, count, &fit);
    refusals.extend(why);
    (taken, refusals)
}

/// A box that could take a copy, and its usage with that.
type Candidate<'a> = (&'a BoxName, Usage);

/// A volume without a sector size gets the one with which most of its copies fit.
fn of_one_kind(
    world: &World<'_>,
    want: &Want<'_>,
    count: usize,
    fit: &[Candidate<'_>],
) -> (Vec<BoxName>, Vec<Passed>) {
    let blocks = |name: &BoxName| world.block_bytes(name, want.pool);
    let is_of = |name: &BoxName, kind: u32| [0, kind].contains(&blocks(name));
    let mut kinds: BTreeSet<u32> = fit.iter().map(|(name, _)| *name).chain(want.beside).map(blocks).collect();
    kinds.retain(|kind| want.block_bytes == 0 && *kind > 0 && want.beside.iter().all(|on| is_of(on, *kind)));
    let of_kind = |kind: u32| {
        let (taken, mut passed) =
            choose(world, want, count, fit.iter().filter(|(name, _)| is_of(name, kind)));
        passed.extend(fit.iter().filter_map(|&(on, _)| {
            let text = world.wrong_blocks(on, want.pool, kind, true)?;
            Some(Passed { on: on.clone(), cause: Cause::Blocks, text })
        }));
        (taken, passed)
    };
    // Of two kinds the one with the best box.
    let rank =
        |taken: &[BoxName]| (Reverse(taken.len()), fit.iter().position(|(name, _)| taken.contains(name)));
    let best = kinds.into_iter().map(of_kind).min_by_key(|(taken, _)| rank(taken));
    best.filter(|(taken, _)| taken.len() == count || !want.mixed_sectors)
        .unwrap_or_else(|| choose(world, want, count, fit.iter()))
}

/// The boxes that make the best layout, one after the other, and are not too near to each other; and why others were
/// passed over. Those that can run the volume's service come first. Among equals, the first wins.
fn choose<'a>(
    world: &World<'_>,
    want: &Want<'_>,
    count: usize,
    fit: impl Iterator<Item = &'a Candidate<'a>>,
) -> (Vec<BoxName>, Vec<Passed>) {
    let (mut taken, mut refusals, mut layout) = (Vec::new(), Vec::new(), want.layout.clone());
    let mut left =
        Vec::from_iter(fit.filter_map(|&(name, usage)| Some((name, (site(world.intent, name)?, usage)))));
    while taken.len() < count
        && let Some(best) = (0..left.len())
            .min_by_key(|at| (world.fitness(want.served, left[*at].0), layout.rate_with(left[*at].1)))
    {
        let (name, copy) = left.remove(best);
        if !fits_zone(world.intent, want.zones, name, want.beside.iter().chain(&taken)) {
            let text = format!(
                "the boxes with the same label as {name} already have all the copies that the volume's \
                     `place` file allows"
            );
            refusals.push(Passed { on: name.clone(), cause: Cause::Place, text });
            continue;
        }
        let near = |other: &&BoxName| are_near(world.intent, want.spread, name, other);
        let same = want.beside.iter().chain(&taken).find(near).zip(want.spread);
        match same.and_then(|(other, label)| Some((other, label, world.intent.label(other, label)?))) {
            Some((other, label, value)) => {
                let text = format!(
                    "{name} shares the label {label}={value} with {other}, which is already assigned a copy"
                );
                refusals.push(Passed { on: name.clone(), cause: Cause::Spread, text });
            }
            None => {
                taken.push(name.clone());
                layout.copies.push(copy);
            }
        }
    }
    (taken, refusals)
}

/// The box can get a leg without a replica now. What it still has to remove may be on a disk that is away
/// or stay for a snapshot, and be down.
pub fn may_join(world: &World<'_>, a: &Assignment, name: &BoxName, drbd: DrbdVersion) -> bool {
    let is_away = |removal: &Removal| {
        let Some(report) = world.current(name) else { return false };
        let misses = |vg: &Vg| vg.missing_pvs > 0;
        let vgs = report.vgs.known().zip(removal.leg.pool.as_ref());
        let gone = vgs.is_some_and(|(vgs, pool)| vgs.get(pool).is_none_or(misses));
        (gone || removal.for_snapshot) && !removal.is_linked() && report.resource(&removal.resource).is_none()
    };
    !a.legs.contains_key(name)
        && can_have_leg(world, a, name, drbd)
        && !world.intent.removals_of(&a.id).any(|(_, l)| &l.on == name && !is_away(l))
        && has_node_id(world.intent, a)
}

/// The box is there, and nothing in its system keeps it from having a leg.
pub fn can_have_leg(world: &World<'_>, a: &Assignment, name: &BoxName, drbd: DrbdVersion) -> bool {
    world.alive.contains(name)
        && clash(world, a, name).is_none()
        && !(a.forced_blocks && sectors::lacks_block_size(world, name))
        && world.drbd(name).is_some_and(|v| v.is_9() == drbd.is_9())
}

/// The box that votes without a replica: of those that could, the safest, and then the one with the fewest legs.
pub fn place_tie_breaker(world: &World<'_>, a: &Assignment, wanted: &Wanted<'_>) -> Option<BoxName> {
    let labels = wanted.labels();
    let boxes = world.intent.staying().map(|member| &member.name);
    let could = boxes.filter(|name| may_join(world, a, name, wanted.drbd));
    let rank = |name: &&BoxName| {
        let risk = risk_with_vote(world.intent, a, &labels, name);
        (world.duty(name) != Duty::Active, risk, world.intent.legs_on(name), (*name).clone())
    };
    could.min_by_key(rank).cloned()
}

/// Replicas under DRBD 8.4 at most.
const REPLICAS_84: usize = 2;

/// How many replicas a resource may have under this DRBD, with metadata for so many peers.
pub fn replicas_max(drbd: DrbdVersion, peers: Peers) -> usize {
    if drbd.is_9() { u8::from(peers).into() } else { REPLICAS_84 }
}

/// The node ids of its legs, and of those that leave.
pub fn node_ids(intent: &Intent, a: &Assignment) -> BTreeSet<u8> {
    let leaving = intent.removals_of(&a.id).map(|(_, l)| l.leg.node_id);
    a.legs.values().map(|l| l.node_id).chain(leaving).collect()
}

/// A node id is left for a further leg.
pub fn has_node_id(intent: &Intent, a: &Assignment) -> bool {
    node_ids(intent, a).range(..NODE_IDS).count() < NODE_IDS.into()
}

/// What is wanted of a resource's replicas.
#[derive(Clone, Copy)]
pub struct Wanted<'a> {
    /// How many.
    pub replicas: usize,
    /// Only on these boxes, where the operator named them.
    pub only: Option<&'a BTreeSet<BoxName>>,
    /// Only on boxes with these labels.
    pub zones: Option<&'a Zones>,
    /// The pool that their LVs go to.
    pub pool: &'a PoolName,
    /// The DRBD that the boxes run.
    pub drbd: DrbdVersion,
    /// The label that no two of them have in common.
    pub spread: Option<&'a LabelName>,
    /// Of the cluster store: the label over which they are spread as far as possible.
    pub rooms: Option<&'a LabelName>,
    /// [`Volume::in_place`]
    pub in_place: bool,
    /// Boxes that are to have a leg, with a replica or without.
    pub clients: &'a Clients,
    /// Their disks may have smaller sectors than the resource.
    pub mixed_sectors: bool,
    /// If the volume has a service: the resource name under which the boxes report what they lack for it.
    pub served: Option<&'a str>,
}

/// Boxes that are to have a leg of a resource, with a replica or without.
pub type Clients = BTreeSet<BoxName>;

impl<'a> Wanted<'a> {
    /// Of a volume.
    pub fn of(intent: &'a Intent, volume: &'a Volume, pool: &'a PoolName, drbd: DrbdVersion) -> Self {
        let replicas = usize::from(intent.replicas_of(volume)).min(replicas_max(drbd, volume.peers));
        let (only, spread) = (volume.named(), intent.spread_of(volume));
        let (zones, mixed_sectors) = (volume.zones.as_deref(), volume.sector_size == SectorSize::Mixed);
        let (clients, in_place) = (&volume.clients, volume.in_place);
        let served =
            volume.service.as_ref().and_then(|_| Some(intent.assignments.get(&volume.id)?.resource.as_str()));
        Self {
            replicas,
            only,
            zones,
            pool,
            drbd,
            spread,
            rooms: None,
            in_place,
            clients,
            mixed_sectors,
            served,
        }
    }

    /// Of the meta resource, whose file system does not depend on the sector size.
    pub fn of_meta(intent: &'a Intent, replicas: usize, pool: &'a PoolName, drbd: DrbdVersion) -> Self {
        let clients = const { &Clients::new() };
        let rooms = intent.groups.get("default").and_then(|group| group.spread.label());
        let (only, zones, spread) = (None, None, None);
        Self {
            replicas,
            only,
            zones,
            pool,
            drbd,
            spread,
            rooms,
            in_place: false,
            clients,
            mixed_sectors: true,
            served: None,
        }
    }

    /// The labels whose values are failure domains for this resource.
    pub fn labels(&self) -> Vec<&'a LabelName> {
        let zone = self.zones.filter(|zones| zones.values.len() > 1).map(|zones| &zones.label);
        [zone, self.spread, self.rooms].into_iter().flatten().collect()
    }

    /// Copies on these boxes, with the present usage of their pools.
    pub fn layout<'n>(&self, world: &World<'a>, boxes: impl IntoIterator<Item = &'n BoxName>) -> Layout<'a> {
        let copy = |on| Some((site(world.intent, on)?, world.usage(on, self.pool).unwrap_or_default()));
        Layout {
            copies: boxes.into_iter().filter_map(copy).collect(),
            labels: self.labels(),
            ..Layout::default()
        }
    }
}

/// They have the label in common over which copies are to be spread.
pub fn are_near(intent: &Intent, spread: Option<&LabelName>, one: &BoxName, other: &BoxName) -> bool {
    let value = |name| intent.label(name, spread?);
    value(one).is_some_and(|same| value(other) == Some(same))
}

/// The box has a label that `zones` names, and the copies `beside` it leave a place in its zone. It may be
/// among these itself.
pub fn fits_zone<'a>(
    intent: &Intent,
    zones: Option<&Zones>,
    name: &BoxName,
    beside: impl Iterator<Item = &'a BoxName>,
) -> bool {
    let Some(zones) = zones else { return true };
    let Some(value) = intent.label(name, &zones.label) else { return false };
    let there = beside.filter(|other| *other != name && intent.label(other, &zones.label) == Some(value));
    there.count() < zones.most(value)
}

/// Whether the labels in `place` or in `spread` keep a copy off this box, with others `beside` it.
pub fn labels_forbid<'a>(
    intent: &Intent,
    volume: &Volume,
    name: &BoxName,
    mut beside: impl Iterator<Item = &'a BoxName> + Clone,
) -> Option<Cause> {
    if !fits_zone(intent, volume.zones.as_deref(), name, beside.clone()) {
        return Some(Cause::Place);
    }
    let label = intent.spread_of(volume)?;
    let near = beside.any(|other| other != name && are_near(intent, Some(label), name, other));
    (near || intent.label(name, label).is_none()).then_some(Cause::Spread)
}

/// The boxes with a copy that `place` or a move wants elsewhere; of a zone with too many, all.
pub fn misplaced<'a>(
    intent: &'a Intent,
    volume: &'a Volume,
    a: &'a Assignment,
) -> impl Iterator<Item = &'a BoxName> {
    a.replicas().filter(move |name| {
        volume.named().is_some_and(|named| !named.contains(*name))
            || !fits_zone(intent, volume.zones.as_deref(), name, a.replicas())
    })
}
