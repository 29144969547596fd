//! PURE: what the leader does about snapshots by itself: it makes those that are due, and removes those
//! that a schedule does not keep.

use std::collections::BTreeSet;

use holdfast_model::{
    intent::{Change, Round, Snapshot, SnapshotState, Txn, Volume, set::TOGETHER_MAX},
    values::{
        date::stamp,
        names::{PoolName, SnapshotName},
        schedule::Schedule,
    },
};

use super::{
    rounds::in_turn,
    snapshots::{Begin, begin, remove},
};
use crate::world::{
    World,
    snapshots::{is_crowded, vg_of},
};

/// The volumes whose group has a schedule, or has had one.
fn scheduled<'a>(world: &World<'a>) -> impl Iterator<Item = (&'a Volume, &'a Schedule)> + use<'a> {
    let intent = world.intent;
    let any = intent.groups.values().any(|group| !group.schedule.is_none());
    let volumes = intent.volumes.values().take_while(move |_| any);
    volumes
        .filter_map(|volume| Some((volume, &intent.group_of(volume)?.schedule)))
        .filter(|(_, s)| !s.is_none())
}

/// The next snapshot that is due at this time, in seconds since 1970, and can be taken: one in each span,
/// and never two rounds at once in a pool. One that has failed is tried again after `AGAIN_S`.
///
/// It is taken of the volume's whole set, so that the newest of each span, which stays, is from one instant.
pub fn next(world: &World<'_>, now_s: u64, round: &Round) -> Option<Txn> {
    const AGAIN_S: u64 = 300;
    let intent = world.intent;
    let name = SnapshotName::new(format!("auto-{}", stamp(now_s))).ok()?;
    let what = Begin { name: &name, round, at_s: now_s, near: None };

    let of_this_span = |volume, schedule: &Schedule| {
        let every_s = schedule.every_s;
        intent.snapshots_of(volume).filter(move |s| s.scheduled && s.at_s / every_s == now_s / every_s)
    };
    let serves = |s: &Snapshot| s.is_kept() || now_s.abs_diff(s.at_s) < AGAIN_S;
    let mut due = scheduled(world)
        .filter(|(volume, schedule)| schedule.every_s > 0 && !of_this_span(volume, schedule).any(serves));

    let busy: BTreeSet<&PoolName> = intent.taking().flat_map(|s| s.on.values()).collect();
    let is_free = |s: &Snapshot| s.on.values().all(|pool| !busy.contains(pool));
    let possible = |volume: &Volume| {
        let snapshot = begin(world, volume, &what).ok()?;
        snapshot
            .on
            .values()
            .all(|pool| intent.is_thin(pool))
            .then_some(Snapshot { scheduled: true, ..snapshot })
    };
    due.find_map(|(volume, schedule)| {
        let mut round = vec![possible(volume).filter(is_free)?];
        // A set whose round has failed gets separate snapshots rather than none.
        let last = intent.snapshots_of(volume).filter(|s| s.scheduled).max_by_key(|s| s.at_s);
        if last.is_none_or(Snapshot::is_kept) {
            round.extend(partners(world, volume, schedule).into_iter().filter_map(possible));
        }
        round.iter().all(is_free).then(|| in_turn(world, round))
    })
}

/// The other volumes of its set that have the same schedule. A set that is too large for one round has several parts.
fn partners<'a>(world: &World<'a>, volume: &Volume, schedule: &Schedule) -> Vec<&'a Volume> {
    let Some(set) = volume.set() else { return Vec::new() };
    let alike =
        scheduled(world).filter(|(other, its)| *its == schedule && other.set().as_ref() == Some(&set));
    let members = Vec::from_iter(alike.map(|(other, _)| other));

    let part = members.chunks(TOGETHER_MAX).find(|part| part.iter().any(|it| it.id == volume.id));
    part.into_iter().flatten().copied().filter(|it| it.id != volume.id).collect()
}

/// The volumes that have no ready snapshot of their schedule's present span: each with its schedule, and the time
/// of its newest one. Times are seconds since 1970.
pub fn due<'a>(
    world: &World<'a>,
    now_s: u64,
) -> impl Iterator<Item = (&'a Volume, &'a Schedule, Option<u64>)> + use<'a> {
    let intent = world.intent;
    let active =
        scheduled(world).filter(|(volume, schedule)| schedule.every_s > 0 && intent.is_deployed(volume));
    active.filter_map(move |(volume, schedule)| {
        let own = intent.snapshots_of(volume).filter(|s| s.scheduled && s.state == SnapshotState::Ready);
        let is_served = own.clone().any(|s| s.at_s / schedule.every_s == now_s / schedule.every_s);
        (!is_served).then(|| (volume, schedule, own.map(|s| s.at_s).max()))
    })
}

/// What keeps the schedule from taking a snapshot of this volume now, with what to do.
pub fn obstacle(world: &World<'_>, volume: &Volume) -> Option<String> {
    let name = SnapshotName::new(format!("auto-{}", stamp(0))).ok()?;
    match begin(world, volume, &Begin { name: &name, round: volume.first_id(), at_s: 0, near: None }) {
        Ok(snapshot) => {
            let thick = snapshot.on.values().find(|pool| !world.intent.is_thin(pool))?;
            Some(format!("its copies are still in the thick pool {thick}; see volumes/{}/state", volume.name))
        }
        Err((_, why)) => Some(why.trim_end_matches(", then try again").to_owned()),
    }
}

/// Those of a schedule that it does not keep; and failed ones, once there is a newer one. Nothing goes of a
/// schedule that is off. Those of a clock that was ahead count when their time has come.
pub fn expired(world: &World<'_>, now_s: u64) -> Txn {
    let mut txn = Txn::new();
    for (volume, schedule) in scheduled(world).filter(|(_, schedule)| schedule.every_s > 0) {
        let own = || world.intent.snapshots_of(volume).filter(|s| s.scheduled && s.at_s <= now_s);
        let stay =
            schedule.keep.of(&own().filter(|s| s.state == SnapshotState::Ready).map(|s| s.at_s).collect());
        let newest = own().map(|s| s.at_s).max();
        let goes = |s: &&Snapshot| match s.state {
            SnapshotState::Ready => !stay.contains(&s.at_s) && world.intent.user_of(volume, s).is_none(),
            SnapshotState::Failed(_) => Some(s.at_s) < newest,
            SnapshotState::Taking | SnapshotState::Removed => false,
        };
        txn.extend(own().filter(goes).map(remove));
    }
    txn
}

/// The oldest of a schedule that lies in a crowded pool and may go for room; never a volume's newest. What
/// that frees is seen before the next goes.
pub fn yielding(world: &World<'_>) -> Option<Change> {
    let intent = world.intent;
    let goes =
        |s: &Snapshot| s.state == SnapshotState::Removed && s.on.keys().any(|on| world.alive.contains(on));
    let is_in_the_way = |s: &&Snapshot| {
        let mut places = s.on.iter().filter_map(|(on, pool)| intent.pools.get(pool).zip(vg_of(world, s, on)));
        places.any(|(pool, vg)| is_crowded(pool, vg))
    };
    let spare = scheduled(world).filter(|(_, schedule)| schedule.yields).flat_map(|(volume, _)| {
        let own = intent.snapshots_of(volume).filter(|s| s.scheduled && s.state == SnapshotState::Ready);
        let newest = own.clone().map(|s| s.at_s).max();
        own.filter(move |s| Some(s.at_s) < newest && intent.user_of(volume, s).is_none())
    });
    let oldest = spare.filter(is_in_the_way).min_by_key(|s| s.at_s);
    oldest.filter(|_| !intent.unready.values().any(goes)).map(remove)
}
