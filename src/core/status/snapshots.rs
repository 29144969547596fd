//! What `health` says of thin pools and snapshots.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{Assignment, Pool, Rollback, Snapshot, SnapshotState, Volume, transfer::pass_in},
    refusal::one_line,
    report::{Report, Vg},
    storage::{evidence, fallback},
    values::{date::span_text, names::BoxName, schedule::Keep, size::Size},
    wish::{SnapWish, Whose, Wish},
};

use super::{
    advised::advised,
    healing::balance_first,
    history,
    problem::{CLUSTER, Code, Problem},
};
use crate::{
    leader::schedule::obstacle,
    world::{
        snapshots::{fullness, is_crowded, lvs_on},
        view::View,
    },
};

/// Shows what the cluster calls each zvol and snapshot.
pub(super) const ZFS_LIST: &str = "zfs list -t all -o name,holdfast:tags";
/// A pool that will be full within so many days is spoken of.
const SOON_DAYS: u64 = 14;

/// The thin pools of the boxes that are heard.
fn parts(view: &View) -> impl Iterator<Item = (&BoxName, &Report, &Pool, &Vg)> {
    view.all_current().flat_map(move |(on, report)| {
        let vgs = report.vgs.known().into_iter().flatten().filter(|(_, vg)| vg.thin.is_some());
        vgs.filter_map(move |(pool, vg)| Some((on, report, view.intent.pools.get(pool)?, vg)))
    })
}

/// What can still be written, and for how many days that lasts at the pace of the last week. What was
/// written on one single day is somebody moving in, and no pace.
fn lasts(on: &BoxName, report: &Report, pool: &Pool, vg: &Vg) -> (Size, Option<u64>) {
    let left = vg.unwritten().bytes();
    let week = pool.filled.get(on).zip(report.setup.as_ref());
    let week: Vec<_> = week.iter().flat_map(|(filled, setup)| filled.last_week(setup.at_s)).collect();
    let bytes = week.iter().fold(0, |sum: u64, (_, size)| sum.saturating_add(size.bytes()));
    let days =
        week.first().zip(week.last()).map_or(0, |((first, _), (last, _))| last.saturating_sub(*first) + 1);
    (Size(left), left.saturating_mul(days).checked_div(bytes).filter(|_| days > 1).map(|days| days + 1))
}

/// Thin pools that are full or nearly so, and snapshots that belong to nothing.
pub fn problems(view: &View) -> Vec<Problem> {
    let line = |(on, report, pool, vg): (&BoxName, &Report, &Pool, &Vg)| {
        let (name, (data, meta)) = (&pool.name, fullness(vg)?);
        let path = format!("nodes/{on}/pools/{name}");
        let trash = match view.world().kept(vg) {
            0 => String::new(),
            bytes => format!(
                "; the trash holds up to {} there, and is purged when volumes need the space (ls trash)",
                Size(bytes).about()
            ),
        };
        let enlarge = [balance_first(view, on, name), &view.world().how_to_enlarge(on, name)].concat();
        if vg.thin?.full {
            return Some(Code::PoolFull.at(
                path,
                format!(
                    "{on}: pool {name} is full, so writes to the copies in it fail: {enlarge}, or \
                     remove snapshots{trash}"
                ),
            ));
        }
        let (left, days) = lasts(on, report, pool, vg);
        let days = days.map_or_else(String::new, |days| format!(", enough for {days}d at last week's rate"));
        let what = match meta > data {
            true => format!("the metadata of pool {name} is {meta}% full"),
            false => format!("pool {name} is {data}% full, {} can still be written{days}", left.about()),
        };
        (pool.warn_percent != Some(0) && is_crowded(pool, vg)).then(|| {
            Code::PoolNearlyFull.at(
                path,
                format!(
                    "{on}: {what}: {enlarge}, remove snapshots, or run fstrim in the pool's volumes{trash}; \
                     pools/{name}/warn sets the threshold for this warning"
                ),
            )
        })
    };
    parts(view).filter_map(line).chain(orphans(view)).collect()
}

/// Thin pools that will be full soon, forgotten thick snapshots, and schedules that keep fewer snapshots than they seem to.
pub fn advice(view: &View) -> impl Iterator<Item = Problem> {
    let snapshots = left_behind(view)
        .chain(on_replaced_copies(view))
        .chain(short_schedules(view))
        .chain(history::advice(view))
        .chain(super::differences::advice(view));
    Code::CapacityAdvice.each(CLUSTER, full_soon(view)).chain(Code::SnapshotAdvice.each(CLUSTER, snapshots))
}

/// Thick snapshots that have returned with their disk, after their copy was replaced.
fn on_replaced_copies(view: &View) -> impl Iterator<Item = String> {
    view.intent.removals.values().filter_map(|removal| {
        let (world, on) = (view.world(), &removal.on);
        let snapshot = &world.snapshot_keeping(removal).filter(|it| lvs_on(&world, it, on).is_some())?.name;
        let name = view.intent.assignments.get(&removal.id)?.name();
        Some(format!(
            "volumes/{name}: {on} keeps an old copy for snapshot {snapshot}, and cannot take a new one; to free it: rmdir \
             volumes/{name}/snapshots/{snapshot}"
        ))
    })
}

fn short_schedules(view: &View) -> impl Iterator<Item = String> {
    view.intent.groups.values().filter_map(|group| {
        let (name, schedule, span_s) = (&group.name, &group.schedule, group.schedule.replaces_within_s()?);
        let keep =
            Keep::parse(&format!("{} {}", span_s.div_ceil(schedule.every_s).min(60), schedule.keep)).ok()?;
        Some(format!(
            "groups/{name}: a snapshot is taken every {}, but only one per {} is kept; to keep the newest \
             ones too: echo {keep} > groups/{name}/snapshot-keep",
            span_text(schedule.every_s),
            span_text(span_s)
        ))
    })
}

/// The snapshots that can be read on no other box than this one: a line for each volume.
pub(super) fn only_on<'a>(view: &'a View, on: &'a BoxName) -> impl Iterator<Item = String> {
    view.intent.volumes.values().filter_map(move |volume| {
        let is_only = |s: &&Snapshot| {
            s.state == SnapshotState::Ready
                && s.on.keys().filter(|on| lvs_on(&view.world(), s, on).is_some()).eq([on])
        };
        let mut only = view.intent.snapshots_of(volume).filter(is_only);
        let first = &only.next()?.name;
        let more = match only.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Some(format!(
            "volumes/{}: no other box besides {on} has a readable copy of snapshot {first}{more}",
            volume.name
        ))
    })
}

/// That a volume misses its schedule, and why.
fn missed(view: &View, volume: &Volume) -> Option<String> {
    view.missed.get(volume.first_id())?;
    let has_failed = |s: &Snapshot| s.scheduled && matches!(s.state, SnapshotState::Failed(_));
    let why = match obstacle(&view.world(), volume) {
        _ if view.leader.is_none() => "there is no leader; see health".to_owned(),
        Some(why) => why,
        None if view.intent.snapshots_of(volume).any(has_failed) => {
            "the last attempt failed, and will be retried".to_owned()
        }
        None => format!(
            "its snapshot is queued behind those of other volumes in the pool; if this persists, write a \
             longer interval into groups/{}/snapshot-every",
            volume.group
        ),
    };
    Some(format!("it misses its snapshot schedule: {why}"))
}

/// Snapshots in a thick pool that have outlasted a backup.
fn left_behind(view: &View) -> impl Iterator<Item = String> {
    const OLD_S: u64 = 86_400;
    let is_old = |s: &&Snapshot| {
        let thick = s.on.iter().find(|(_, pool)| s.is_kept() && !view.intent.is_thin(pool));
        let setup = thick.and_then(|(on, _)| view.current(on)?.setup.as_ref());
        setup.is_some_and(|setup| setup.at_s.saturating_sub(s.at_s) >= OLD_S)
    };
    view.intent.volumes.values().filter_map(move |volume| {
        let (name, old) = (&volume.name, &view.intent.snapshots_of(volume).find(is_old)?.name);
        Some(format!(
            "volumes/{name}: snapshot {old} in a thick pool is over a day old; it slows writes, and blocks \
             growing, moving and snapshotting the volume; to remove it: rmdir \
             volumes/{name}/snapshots/{old}"
        ))
    })
}

fn full_soon(view: &View) -> impl Iterator<Item = String> {
    let quiet = parts(view).filter(|(_, _, pool, vg)| pool.warn_percent != Some(0) && !is_crowded(pool, vg));
    quiet.filter_map(|(on, report, pool, vg)| {
        let (left, days) = lasts(on, report, pool, vg);
        let days = days.filter(|days| *days <= SOON_DAYS)?;
        Some(format!(
            "{on}: pool {} will be full within {days}d at last week's rate, {} can still be written; add a \
             disk",
            pool.name,
            left.about()
        ))
    })
}

/// Nothing removes them: they may be all that is left after `holdfast rebuild`.
fn orphans(view: &View) -> Vec<Problem> {
    let mut lines = Vec::new();
    for (on, report) in view.all_current().filter(|_| view.leader.is_some()) {
        for (pool, vg) in report.vgs.known().into_iter().flatten().filter(|(_, vg)| !vg.snapshots.is_empty())
        {
            let here = view.intent.snapshots.values().filter(|snapshot| snapshot.may_be_on(on));
            let known: BTreeSet<String> = here.flat_map(Snapshot::lv_names).collect();
            let group = view.intent.vg_name(pool);
            lines.extend(
                vg.snapshots
                    .keys()
                    .filter(|name| {
                        !known.contains(*name)
                            && fallback::round_in(name).is_none()
                            && pass_in(name).is_none()
                            && evidence::named(name).is_none()
                    })
                    .map(|name| {
                        let path = vg.lvm_name(&group, name);
                        let (look, remove) = match vg.zpool {
                            true => (ZFS_LIST, "zfs destroy it".to_owned()),
                            false => ("lvs -o +lv_tags", format!("lvremove {path}")),
                        };
                        let text = format!(
                            "{on}: LV {path} is not a snapshot of this cluster; inspect it there with \
                     `{look}`, and if it is not needed: {remove}"
                        );
                        Code::OrphanLv.at(format!("nodes/{on}/pools/{pool}"), text)
                    }),
            );
        }
    }
    lines
}

/// Why a volume did not go back, where it was asked to.
pub fn stayed(volume: &Volume) -> Option<String> {
    rollback_failure(volume).map(|why| format!("it did not go back: {why}"))
}

/// The cause of a failed rollback, and what to do.
pub fn rollback_failure(volume: &Volume) -> Option<String> {
    let Some(Rollback::Failed(why)) = volume.rollback.as_deref() else { return None };
    Some(format!(
        "{}; write the snapshot's name into the volume's `from` file to retry the rollback, or \
         none to cancel it",
        one_line(why)
    ))
}

/// What is wrong with one volume's snapshots.
pub fn of_volume(view: &View, volume: &Volume) -> Vec<Problem> {
    let (world, name) = (view.world(), &volume.name);
    let line = |snapshot: &Snapshot| {
        let rmdir = || {
            let wish = Wish::Snap(SnapWish::Remove(Whose::Volume(name.clone()), snapshot.name.clone()));
            advised(view, wish, format!("rmdir volumes/{name}/snapshots/{}", snapshot.name))
        };
        match &snapshot.state {
            SnapshotState::Failed(why) => {
                Some(format!("snapshot {} has failed: {}; {}", snapshot.name, one_line(why), rmdir()))
            }
            SnapshotState::Ready => world.snapshot_lost_on(snapshot).map(|on| {
                format!(
                    "snapshot {} is lost with a disk of {on}, and no other box can read it: it returns with that disk; \
                     if it is not needed, {}",
                    snapshot.name,
                    rmdir()
                )
            }),
            SnapshotState::Taking | SnapshotState::Removed => None,
        }
    };
    let is_scheduled = view.intent.group_of(volume).is_some_and(|group| group.schedule.every_s > 0);
    let thick = view
        .intent
        .pool_of(volume)
        .filter(|pool| is_scheduled && view.intent.is_deployed(volume) && !view.intent.is_thin(pool));
    let thick = thick.map(|pool| {
        format!(
            "it gets no snapshots from its group's schedule, since pool {pool} is thick: move the volume \
             to a thin pool or to another group"
        )
    });
    let missed = thick.or_else(|| missed(view, volume).filter(|_| is_scheduled));
    let is_lost =
        |a: &&Assignment| a.from.is_some() && !view.intent.source_of(a).is_some_and(Snapshot::is_kept);
    let orphan = view.intent.assignments.get(&volume.id).filter(is_lost).map(|_| {
        let remove = advised(view, Wish::RemoveVolume(name.clone()), format!("rmdir volumes/{name}"));
        format!(
            "the snapshot that it is being cloned from is lost: write another VOLUME@SNAPSHOT into \
             volumes/{name}/from, or remove the volume: {remove}"
        )
    });
    let failed = view.intent.snapshots_of(volume).map(|snapshot| (Code::SnapshotFailed, line(snapshot)));
    let others = [
        (Code::RollbackFailed, stayed(volume)),
        (Code::ScheduleMissed, missed),
        (Code::RollbackFailed, orphan),
    ];
    let found = failed.chain(others).filter_map(|(code, line)| Some((code, line?)));
    let found =
        found.map(|(code, line)| code.at(format!("volumes/{name}"), format!("volumes/{name}: {line}")));
    found.chain(history::problems(view, volume)).collect()
}
