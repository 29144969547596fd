//! The files of thin pools, snapshots and schedules: what they print, and what a write into them asks for.

use std::collections::BTreeSet;

use holdfast_core::{
    leader::snapshots::is_rolling_back,
    status::words::Readiness,
    world::{
        snapshots::{lvs_on, needs_device, vg_of},
        view::View,
    },
};
use holdfast_model::{
    intent::{GroupChange, PAUSE_MAX_S, PAUSE_S, PoolKind, Rollback, Snapshot, SnapshotState, Volume},
    refusal::{Refusal, one_line, quote},
    values::{
        date::{span, span_text, utc},
        names::{BoxName, GroupName, PoolName, SnapshotName, VolumeName},
        schedule::Keep,
        size::Size,
        typed::{Number, flag},
    },
    wish::{SnapWish, Whose, Wish},
};

use super::{
    args::Args,
    row::Names,
    value::{invalid, span_or_off},
};

type Text = Option<String>;
type Wished = Result<Wish, Refusal>;

/// A schedule makes a snapshot so often at most.
const EVERY_LEAST_S: u64 = 60;

/// The volumes that a path is about: the one that it names, or those of its group.
fn volumes<'v>(view: &'v View, args: &Args<'_>) -> Vec<&'v Volume> {
    match args.group(view) {
        Some(group) => view.intent.volumes.values().filter(|volume| volume.group == group.name).collect(),
        None => args.volume(view).into_iter().collect(),
    }
}

/// The snapshots of that name which these volumes have.
fn named<'v>(view: &'v View, args: &Args<'_>) -> Vec<(&'v Volume, &'v Snapshot)> {
    let of = |volume| Some((volume, view.intent.snapshot(volume, args.snapshot)?));
    volumes(view, args).into_iter().filter_map(of).collect()
}

fn one<'v>(view: &'v View, args: &Args<'_>) -> Option<&'v Snapshot> {
    view.intent.snapshot(args.volume(view)?, args.snapshot)
}

pub const SNAPSHOTS: Names = Names {
    list: |view, args| {
        let all = volumes(view, args).into_iter().flat_map(|volume| view.intent.snapshots_of(volume));
        all.map(|snapshot| snapshot.name.to_string()).collect::<BTreeSet<_>>().into_iter().collect()
    },
    has: |view, args| !named(view, args).is_empty(),
};
pub const DEVICES: Names = Names {
    list: |view, args| {
        one(view, args).iter().flat_map(|s| s.resource.devices.keys()).map(ToString::to_string).collect()
    },
    has: |view, args| {
        one(view, args).zip(args.device_nr()).is_some_and(|(s, nr)| s.resource.devices.contains_key(&nr))
    },
};

fn whose(args: &Args<'_>) -> Result<Whose, Refusal> {
    if args.group.is_empty() {
        VolumeName::new(args.volume).map(Whose::Volume)
    } else {
        GroupName::new(args.group).map(Whose::Group)
    }
}

pub fn make(args: &Args<'_>) -> Wished {
    let name = SnapshotName::new(args.snapshot)?;
    if name.as_str().eq_ignore_ascii_case("none") {
        return Err(invalid(format!(
            "{} is not a valid snapshot name: it is a reserved word in volumes/VOL/from; choose another name",
            quote(args.snapshot)
        )));
    }
    Ok(Wish::Snap(SnapWish::Make(whose(args)?, name)))
}

pub fn remove(args: &Args<'_>) -> Wished {
    Ok(Wish::Snap(SnapWish::Remove(whose(args)?, SnapshotName::new(args.snapshot)?)))
}

pub fn state(view: &View, args: &Args<'_>) -> Text {
    readiness(view, args).map(|(_, line)| line)
}

/// Of several the one that is furthest from ready. It is not before it can be read on each box that is heard.
pub fn readiness(view: &View, args: &Args<'_>) -> Option<(Readiness, String)> {
    let partial = args.group(view).and_then(|_| why_partial(view, args));
    let least = || named(view, args).into_iter().map(|(_, snapshot)| state_of(view, snapshot)).min();
    partial.map(|why| (Readiness::Partial, format!("partial: {why}"))).or_else(least)
}

/// How close to ready it is, and its line.
pub fn state_of(view: &View, snapshot: &Snapshot) -> (Readiness, String) {
    let lvs = || snapshot.on.keys().filter_map(|on| lvs_on(&view.world(), snapshot, on));
    let has_devices = || !needs_device(&view.world(), snapshot) || lvs().flatten().all(|lv| lv.active);
    // As after the daemon's start. Its `device` may not be there.
    let mine = view.me.as_ref().filter(|me| snapshot.on.contains_key(*me));
    let is_unseen = mine.is_some_and(|me| view.world().current(me).is_none_or(|r| r.vgs.known().is_none()));
    match &snapshot.state {
        SnapshotState::Failed(why) => (Readiness::Failed, format!("failed: {}", one_line(why))),
        SnapshotState::Ready if is_unseen => {
            (Readiness::Away, "away: this box has not seen the snapshot's LVs yet".to_owned())
        }
        SnapshotState::Ready if lvs().next().is_none() => match view.world().snapshot_lost_on(snapshot) {
            Some(on) => (Readiness::Away, format!("away: it is lost with a disk of {on}")),
            None => (Readiness::Away, "away: no reachable box can read the snapshot".to_owned()),
        },
        SnapshotState::Ready if has_devices() => (Readiness::Ready, "ready".to_owned()),
        SnapshotState::Ready | SnapshotState::Taking | SnapshotState::Removed => {
            match snapshot.is_queued().then(|| view.world().snapshot_awaits_wipe(snapshot)).flatten() {
                Some((on, pool)) => (
                    Readiness::Taking,
                    format!("taking ({on} waits for freed space in pool {pool} to be wiped)"),
                ),
                None => (Readiness::Taking, "taking".to_owned()),
            }
        }
    }
}

/// Why a group's snapshots only share their name. Volumes that came later do not count.
fn why_partial(view: &View, args: &Args<'_>) -> Option<String> {
    let all = named(view, args);
    let (_, first) = all.first()?;
    if all.iter().any(|(_, s)| s.round != first.round) {
        return Some("its volumes' snapshots were not taken at the same instant".to_owned());
    }
    let is_whole = first.group_size.map_or(all.len() > 1, |size| size == all.len());
    let lacks = |v: &&Volume| view.intent.is_deployed(v) && view.intent.snapshot(v, args.snapshot).is_none();
    let lacking = volumes(view, args).into_iter().find(lacks).filter(|_| !is_whole)?;
    Some(format!("{} has no snapshot of this name", lacking.name))
}

pub fn of_volumes(view: &View, args: &Args<'_>) -> Text {
    Some(named(view, args).iter().map(|(volume, _)| volume.name.as_str()).collect::<Vec<_>>().join(" "))
}

pub fn created(view: &View, args: &Args<'_>) -> Text {
    Some(utc(one(view, args)?.at_s))
}

/// Copies that differ have different ids, so that no incremental stream or backup builds on other bytes.
pub fn id(view: &View, args: &Args<'_>) -> Text {
    let snapshot = one(view, args)?;
    let own_copy =
        view.me.as_ref().filter(|me| snapshot.on.contains_key(*me) && !snapshot.copies.are_identical());
    Some(format!(
        "{}+{}{}",
        snapshot.of,
        snapshot.round,
        own_copy.map(|me| format!("@{}", snapshot.following.origin(me))).unwrap_or_default()
    ))
}

pub fn identical(view: &View, args: &Args<'_>) -> Text {
    Some(u8::from(one(view, args)?.copies.are_identical()).to_string())
}

pub fn on(view: &View, args: &Args<'_>) -> Text {
    let snapshot = one(view, args)?;
    let boxes: Vec<_> = snapshot
        .on
        .keys()
        .filter(|on| snapshot.is_kept() && view.intent.members.contains_key(*on))
        .map(BoxName::as_str)
        .collect();
    Some(if boxes.is_empty() { "-".to_owned() } else { boxes.join(" ") })
}

/// On the box where it costs most.
pub fn cost(view: &View, args: &Args<'_>) -> Text {
    let snapshot = one(view, args)?;
    let boxes = snapshot.on.keys().filter_map(|on| lvs_on(&view.world(), snapshot, on));
    let costs = boxes
        .filter_map(|lvs| lvs.iter().try_fold(0, |sum: u64, lv| Some(sum.saturating_add(lv.cost?.bytes()))));
    Some(costs.max().map_or_else(|| "-".to_owned(), |bytes| Size(bytes).to_string()))
}

/// The size of the device, in bytes. Its LV is larger.
pub fn length(view: &View, args: &Args<'_>) -> Text {
    let snapshot = one(view, args)?;
    let nr = args.device_nr().unwrap_or(0);
    let name = snapshot.lv_name(nr);
    let lvs = snapshot.on.keys().filter_map(|on| vg_of(&view.world(), snapshot, on)?.snapshots.get(&name));
    let least = lvs.map(|lv| snapshot.resource.data_in(nr, lv.size).bytes()).min();
    Some(least.map_or_else(|| "-".to_owned(), |bytes| bytes.to_string()))
}

/// Its LV on this box; on another, the path that it has on the first of its boxes.
pub fn device(view: &View, args: &Args<'_>) -> Text {
    let snapshot = one(view, args).filter(|snapshot| snapshot.state == SnapshotState::Ready)?;
    let pool = view.me.as_ref().and_then(|me| snapshot.on.get(me)).or(snapshot.on.values().next())?;
    let dir = if view.is_sandbox() { "/nonexistent" } else { "/dev" };
    Some(format!("{dir}/{}/{}", view.intent.vg_name(pool), snapshot.lv_name(args.device_nr().unwrap_or(0))))
}

/// What is still to be done: once it is done, what is read must not ask for it again.
pub fn from(view: &View, args: &Args<'_>) -> Text {
    let (intent, volume) = (&view.intent, args.volume(view)?);
    if let Some(of) = volume.live_clone.as_ref().and_then(|clone| intent.volume_with(&clone.of)) {
        return Some(format!("{}@", of.name));
    }
    let source = match volume.rollback.as_deref() {
        Some(Rollback::Waits { to, .. }) => intent.snapshots.get(&Snapshot::key(volume.first_id(), to)),
        Some(Rollback::Failed(_)) | None => args.assignment(view).and_then(|a| intent.source_of(a)),
    };
    let Some(source) = source else { return Some("none".to_owned()) };
    let of = intent.volume_with(&source.of).filter(|of| of.id != volume.id);
    Some(of.map_or_else(|| source.name.to_string(), |of| format!("{}@{}", of.name, source.name)))
}

pub fn set_from(view: &View, args: &Args<'_>, value: &str) -> Wished {
    let name = VolumeName::new(args.volume)?;
    let is_made = args.assignment(view).is_some_and(|a| a.from.is_some());
    if value == "none" && is_made && !args.volume(view).is_some_and(is_rolling_back) {
        return Err(invalid(format!(
            "\"none\" comes too late: {name} is already being created from its snapshot; to wait for the \
             result, run holdfast wait {name}"
        )));
    }
    if let Some(of) = value.strip_suffix('@') {
        return Ok(Wish::Snap(SnapWish::Clone(name, VolumeName::new(of)?)));
    }
    let (value, has_undo) = without_option(value)?;
    // As a shell completes it.
    let path = value.trim_end_matches('/').rsplit_once("/snapshots/");
    let path = path.map(|(of, snapshot)| (of.rsplit('/').next().unwrap_or(of), snapshot));
    let (of, snapshot) = path.or(value.split_once('@')).unwrap_or((args.volume, value));
    let source =
        if value == "none" { None } else { Some((VolumeName::new(of)?, SnapshotName::new(snapshot)?)) };
    match source {
        _ if has_undo => Ok(Wish::Snap(SnapWish::SetFrom(name, source))),
        Some((of, to)) if of == name => Ok(Wish::Snap(SnapWish::RollBackWithoutUndo(name, to))),
        Some(_) | None => Err(invalid(format!(
            "{} is not a snapshot of {name}, and undo=no is only for a rollback: to clone, leave out undo=no",
            quote(value)
        ))),
    }
}

/// What stands before `undo=`, and whether an undo snapshot is wanted.
fn without_option(value: &str) -> Result<(&str, bool), Refusal> {
    let Some((source, option)) = value.rsplit_once([' ', '\t']).filter(|(_, last)| !last.contains('/'))
    else {
        return Ok((value, true));
    };
    let has_undo = option.to_ascii_lowercase().strip_prefix("undo=").and_then(flag);
    has_undo.map(|has_undo| (source.trim_end(), has_undo)).ok_or_else(|| {
        invalid(format!(
            "{} is not of the form SNAP, SNAP undo=no or VOLUME@SNAP: write one of these",
            quote(value)
        ))
    })
}

pub fn follow(view: &View, _: &Args<'_>) -> Text {
    let all = view.intent.cluster.as_ref().is_some_and(|cluster| cluster.all_snapshots_follow);
    Some(if all { "all" } else { "new" }.to_owned())
}

pub fn set_follow(_: &View, _: &Args<'_>, value: &str) -> Wished {
    match value.to_ascii_lowercase().as_str() {
        "all" => Ok(Wish::Snap(SnapWish::SetAllFollow(true))),
        "new" => Ok(Wish::Snap(SnapWish::SetAllFollow(false))),
        _ => Err(invalid(format!("{} is not a choice of snapshots: write all or new", quote(value)))),
    }
}

pub fn pause(view: &View, _: &Args<'_>) -> Text {
    Some(span_text(view.intent.cluster.as_ref().map_or(PAUSE_S, |cluster| cluster.pause_s())))
}

pub fn set_pause(_: &View, _: &Args<'_>, value: &str) -> Wished {
    match span(value) {
        Ok(pause_s @ 1..=PAUSE_MAX_S) => Ok(Wish::Snap(SnapWish::SetPause(pause_s))),
        Ok(_) | Err(_) => {
            Err(invalid(format!("{} is not a valid pause: write 1s to {PAUSE_MAX_S}s", quote(value))))
        }
    }
}

pub fn set_kind(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let kind = match value.to_ascii_lowercase().as_str() {
        "lvm" | "thick" => PoolKind::Lvm,
        "thin" | "lvmthin" | "lvm-thin" | "lvm_thin" => PoolKind::Thin,
        "zfs" | "zfsthin" | "zfs-thin" | "zfs_thin" | "zfspool" => PoolKind::Zfs,
        _ => {
            return Err(invalid(format!("{} is not a pool kind: write lvm, thin or zfs", quote(value))));
        }
    };
    Ok(Wish::Snap(SnapWish::SetKind(PoolName::new(args.pool)?, kind)))
}

pub fn overcommit(view: &View, args: &Args<'_>) -> Text {
    let percent = args.pool(view)?.overcommit();
    Some(
        format!("{}.{:02}", percent / 100, percent % 100)
            .trim_end_matches('0')
            .trim_end_matches('.')
            .to_owned(),
    )
}

pub fn set_overcommit(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let number = Number::leading(value).filter(|(number, _)| number.as_thousands().is_none());
    let percent = number.and_then(|(number, unit)| match unit {
        "" | "x" | "X" => number.times(100),
        "%" => number.times(1),
        _ => None,
    });
    match percent.and_then(|(percent, _)| u16::try_from(percent).ok()) {
        Some(percent @ 100..=10_000) => {
            Ok(Wish::Snap(SnapWish::SetOvercommit(PoolName::new(args.pool)?, percent)))
        }
        Some(_) | None => {
            Err(invalid(format!("{} is not a factor from 1 to 100: write one like 1.5", quote(value))))
        }
    }
}

fn change_group(args: &Args<'_>, change: GroupChange) -> Wished {
    Ok(Wish::ChangeGroup(GroupName::new(args.group)?, change))
}

pub fn every(view: &View, args: &Args<'_>) -> Text {
    let every_s = args.group(view)?.schedule.every_s;
    Some(if every_s == 0 { "never".to_owned() } else { span_text(every_s) })
}

pub fn set_every(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let every_s = span_or_off(value, "never")?;
    if every_s.is_some_and(|every_s| every_s < EVERY_LEAST_S) {
        return Err(invalid(format!(
            "{} is too often: each snapshot briefly suspends I/O; write 1m or more",
            quote(value)
        )));
    }
    change_group(args, GroupChange { snapshot_every_s: Some(every_s.unwrap_or(0)), ..GroupChange::default() })
}

pub fn keep(view: &View, args: &Args<'_>) -> Text {
    Some(args.group(view)?.schedule.keep.to_string())
}

pub fn set_keep(_: &View, args: &Args<'_>, value: &str) -> Wished {
    change_group(args, GroupChange { snapshot_keep: Some(Keep::parse(value)?), ..GroupChange::default() })
}

pub fn yields(view: &View, args: &Args<'_>) -> Text {
    Some(u8::from(args.group(view)?.schedule.yields).to_string())
}

pub fn set_yields(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let yields = flag(value).ok_or_else(|| invalid(format!("{} is neither 1 nor 0", quote(value))))?;
    change_group(args, GroupChange { snapshot_yields: Some(yields), ..GroupChange::default() })
}
