//! What `health` says of room before a write is refused for the lack of it.

use std::{collections::BTreeSet, ops::RangeBounds};

use holdfast_model::{
    intent::{Pool, PoolKind},
    report::Vg,
    storage::thin::Thin,
    values::{names::BoxName, size::Size},
};

use super::{
    healing::balance_first,
    problem::{Code, Problem},
};
use crate::world::view::View;

/// So full a box's part of a pool may be, in percent, where `warn` says nothing else.
const FULL_PERCENT: u8 = 90;
/// What will be full within so many days is said.
const SOON_DAYS: u64 = 14;
/// LVM's metadata area is advice from this many percent on: emptying a disk needs room in it, too.
const METADATA_ADVICE_PERCENT: u8 = 50;
/// From this many percent on it is a problem.
const METADATA_PROBLEM_PERCENT: u8 = 80;

/// A box's part of a pool.
struct Part<'a> {
    on: &'a BoxName,
    pool: &'a Pool,
    vg: &'a Vg,
    /// Free on disks that fail or are to go: neither used nor room.
    idle: Size,
    /// What the trash has counts as room.
    room: Size,
}

fn parts<'a>(view: &'a View, pools: impl Iterator<Item = &'a Pool>) -> impl Iterator<Item = Part<'a>> {
    pools.flat_map(move |pool| {
        view.all_current().filter_map(move |(on, report)| {
            let vg = report.vgs.known()?.get(&pool.name)?;
            let avoided = view.world().avoided(on, report, &pool.name);
            let idle = avoided.iter().filter_map(|device| vg.pvs.get(*device)).map(|free| free.bytes());
            let idle = Size(idle.fold(0, u64::saturating_add));
            Some(Part { on, pool, vg, idle, room: view.world().room(on, &pool.name)? })
        })
    })
}

/// Pools that are fuller than their operator wrote into `warn`, or can soon take no more LVs.
pub fn problems(view: &View) -> impl Iterator<Item = Problem> {
    let watched = view.intent.pools.values().filter(|pool| pool.warn_percent.is_some());
    parts(view, watched)
        .filter_map(|part| {
            Some(
                Code::PoolNearlyFull
                    .at(format!("nodes/{}/pools/{}", part.on, part.pool.name), full(view, &part)?),
            )
        })
        .chain(metadata_areas(view, METADATA_PROBLEM_PERCENT..))
}

/// Other pools that are full or will be.
pub fn advice(view: &View) -> Vec<String> {
    let parts: Vec<_> = parts(view, view.intent.pools.values()).collect();
    let line = |part: &Part<'_>| match (part.pool.warn_percent, full(view, part)) {
        (None, Some(line)) => Some(line),
        (Some(0), _) | (_, Some(_)) => None,
        (_, None) => fills(view, part),
    };
    parts
        .iter()
        .filter_map(line)
        .chain(parts.iter().filter_map(oversized))
        .chain(metadata_areas(view, METADATA_ADVICE_PERCENT..METADATA_PROBLEM_PERCENT).map(|it| it.text))
        .collect()
}

/// Volume groups whose metadata area is this many percent full.
fn metadata_areas(view: &View, percents: impl RangeBounds<u8>) -> impl Iterator<Item = Problem> {
    let vgs = view
        .all_current()
        .flat_map(|(on, report)| report.vgs.known().into_iter().flatten().map(move |vg| (on, vg)));
    vgs.filter_map(move |(on, (pool, vg))| {
        let percent = vg.metadata_percent.filter(|percent| percents.contains(percent))?;
        let consequence = if vg.shared.is_some() {
            "from 80% on it gets no snapshots, which leaves the rest to the group's other LVs: remove snapshots, \
             and lower snapshot-keep"
        } else {
            "at 100% no copy or snapshot can be created: remove snapshots, or enlarge the area by removing and \
             re-adding each disk that shows 1020k in `pvs -o +pv_mda_size`"
        };
        let text = format!("{on}: LVM's metadata area of pool {pool} is {percent}% used, and {consequence}");
        Some(Code::LvmMetadataFull.at(format!("nodes/{on}/pools/{pool}"), text))
    })
}

/// A thin pool that cannot use all of its disks.
fn oversized(Part { on, pool, vg, .. }: &Part<'_>) -> Option<String> {
    let is_capped = pool.kind == PoolKind::Thin
        && vg.manages_thin()
        && vg.thin.unwrap_or_default().room(vg.size_for_thin(), vg.free_for_thin(), 0) >= Thin::DATA_MOST;
    (is_capped && pool.warn_percent != Some(0)).then(|| {
        format!(
            "{on}: pool {} can use only {} of its {}, the limit of a thin pool: put further disks into another pool",
            pool.name, vg.thin_room().about(), vg.size.about()
        )
    })
}

fn full(view: &View, Part { on, pool, vg, idle, room }: &Part<'_>) -> Option<String> {
    // A thin one is as full as it is written: see `snapshots`.
    let limit = Some(pool.warn_percent.unwrap_or(FULL_PERCENT))
        .filter(|limit| *limit > 0 && pool.kind == PoolKind::Lvm)?;
    let used = u128::from(vg.size.bytes().saturating_sub(room.bytes()).saturating_sub(idle.bytes()));
    let percent =
        (used * 100).checked_div(vg.size.bytes().into()).filter(|percent| *percent >= limit.into())?;
    Some(format!(
        "{on}: pool {0} is {percent}% full, {1} are left: {2}add a disk, or move a copy away; pools/{0}/warn \
         sets the limit",
        pool.name,
        room.about(),
        balance_first(view, on, &pool.name)
    ))
}

/// What was asked on one single day is somebody moving in, and no trend.
fn fills(view: &View, Part { on, pool, room, .. }: &Part<'_>) -> Option<String> {
    let now_s = view.current(on)?.setup.as_ref()?.at_s;
    let here = view.intent.volumes.values().filter(|volume| {
        let leg = view.intent.assignments.get(&volume.id).and_then(|a| a.legs.get(*on));
        leg.is_some_and(|leg| leg.pool.as_ref() == Some(&pool.name))
    });
    let (mut days, mut bytes) = (BTreeSet::new(), 0_u64);
    for (day, size) in here.flat_map(|volume| volume.growth.last_week(now_s)) {
        days.insert(day);
        bytes = bytes.saturating_add(size.bytes());
    }
    let left_days = room.bytes().saturating_mul(7).checked_div(bytes)?.saturating_add(1);
    (days.len() > 1 && left_days <= SOON_DAYS).then(|| {
        format!(
            "{on}: pool {} will be full within {left_days}d: its volumes grew by {} in the last week, and \
             {} are left; add a disk",
            pool.name,
            Size(bytes).about(),
            room.about()
        )
    })
}
