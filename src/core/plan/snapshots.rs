//! This box's part in snapshots: it holds I/O and takes them in step with the others, makes them readable,
//! and removes them.

use std::collections::BTreeMap;

use holdfast_model::{
    intent::{PAUSE_S, Round, Snapshot, SnapshotState},
    mutant,
    report::hold::{Held, Hold},
    step::{Job, LvRef, SnapStep, Step, Take},
    storage::lv::snapshot_room,
    util::hex,
    values::names::BoxName,
};

use super::{
    here::{Here, RoundPart},
    lvs::snap_ref,
};
use crate::world::{
    holds::held_by,
    replica::Replica,
    snapshots::{lvs_on, needs_device, vg_of},
};

/// All rounds about which there is something to do or to say.
pub(super) fn plan(here: &Here<'_>) -> Vec<RoundPart> {
    let mut rounds: BTreeMap<&Round, Vec<(&String, &Snapshot)>> =
        here.report.holds.keys().map(|round| (round, Vec::new())).collect();
    let concerns = |s: &Snapshot| s.state == SnapshotState::Taking || s.on.contains_key(here.me);
    for (key, snapshot) in here.world.intent.snapshots.iter().filter(|(_, s)| concerns(s)) {
        rounds.entry(&snapshot.round).or_default().push((key, snapshot));
    }
    let part = |(round, all): (&Round, Vec<(&String, &Snapshot)>)| {
        let taking: Vec<_> =
            all.iter().map(|(_, s)| *s).filter(|s| s.state == SnapshotState::Taking).collect();
        let (mut steps, mut cleared) = (Vec::from_iter(take_part(here, round, &taking)), Vec::new());
        if steps.is_empty() && !here.report.holds.get(round).is_some_and(Hold::is_on) {
            steps.extend(all.iter().flat_map(|(_, snapshot)| tend(here, snapshot)));
            cleared.extend(all.iter().filter(|(_, s)| is_cleared(here, s)).map(|(key, _)| (*key).clone()));
        }
        let is_due = !steps.is_empty() || !cleared.is_empty();
        let job =
            || Job { lane: format!("snapshots/{round}"), steps: steps.into_iter().map(Step::Snap).collect() };
        is_due.then(|| RoundPart { job: job(), cleared })
    };
    rounds.into_iter().filter_map(part).collect()
}

/// The next step of a round, once all others are as far as this box. `taking`: its snapshots, if it goes on.
fn take_part(here: &Here<'_>, round: &Round, taking: &[&Snapshot]) -> Option<SnapStep> {
    let own = here.report.holds.get(round);
    let mut boxes: Vec<&BoxName> = taking.iter().flat_map(|s| &s.holders).collect();
    boxes.sort();
    boxes.dedup();
    let heard: Vec<_> = boxes.iter().filter_map(|on| here.world.current(on)).map(|r| r.hold(round)).collect();
    let heard: Vec<_> = heard.iter().map(Option::as_ref).collect();
    let has_failed = |hold: &Option<&Hold>| matches!(hold, Some(Hold::Failed(_)));
    let round = round.clone();
    if !boxes.contains(&here.me) || heard.len() < boxes.len() || heard.iter().any(has_failed) {
        return own.is_some_and(Hold::is_on).then_some(SnapStep::LetGo { round, all_taken: false });
    }
    let mine = taking.iter().filter(|s| s.holders.contains(here.me));
    let held = || mine.clone().map(|s| held_by(&here.world, s, here.me)).collect::<Option<Vec<Held>>>();
    let takes = || Some(mine.clone().map(|s| takes_of(here, s)).collect::<Option<Vec<_>>>()?.concat());
    let hurries = mutant::is("take snapshots without waiting");
    match own {
        None if here.current => Some(SnapStep::Prepare { round, held: held()?, takes: takes()? }),
        Some(Hold::Prepared)
            if heard.iter().all(|h| matches!(h, Some(Hold::Prepared | Hold::Holds(_))) || hurries) =>
        {
            let limit_s = here.world.intent.cluster.as_ref().map_or(PAUSE_S, |cluster| cluster.pause_s());
            let limit_s = if mutant::is("hold until told") { u64::MAX } else { limit_s };
            Some(SnapStep::Hold { round, held: held()?, limit_s })
        }
        // This daemon is new, and the one before it took part.
        Some(Hold::Prepared) if heard.iter().any(|h| matches!(h, Some(Hold::Taken(..) | Hold::Done(_)))) => {
            Some(SnapStep::LetGo { round, all_taken: false })
        }
        Some(Hold::Holds(_)) => {
            let number = |hold: &Option<&Hold>| match hold {
                Some(Hold::Holds(number) | Hold::Taken(number, _)) => Some(*number),
                Some(Hold::Prepared | Hold::Done(_) | Hold::Failed(_)) | None => hurries.then_some(0),
            };
            let numbers: Vec<u32> = heard.iter().map(number).collect::<Option<_>>()?;
            Some(SnapStep::Take { round, takes: takes()?, holds: hex::crc(&format!("{numbers:?}")) })
        }
        Some(Hold::Taken(_, holds)) => {
            let is_same =
                |h: &Option<&Hold>| matches!(h, Some(Hold::Taken(_, all) | Hold::Done(all)) if all == holds);
            let may_follow = |h: &Option<&Hold>| is_same(h) || matches!(h, Some(Hold::Holds(_)));
            let all_taken = heard.iter().all(is_same) || hurries;
            (all_taken || !heard.iter().all(may_follow)).then_some(SnapStep::LetGo { round, all_taken })
        }
        Some(Hold::Prepared | Hold::Done(_) | Hold::Failed(_)) | None => None,
    }
}

/// The LVs that this box makes of a snapshot. None: its copy is not seen.
fn takes_of(here: &Here<'_>, snapshot: &Snapshot) -> Option<Vec<Take>> {
    let Some(pool) = snapshot.on.get(here.me) else { return Some(Vec::new()) };
    let a = here.world.intent.assignments.get(&snapshot.resource.id)?;
    let life = Replica::of(&here.world, a, here.me)?.leg.life;
    let take = |nr: &u16| {
        let of = here.report.lvs(pool, &a.id, life).find(|lv| lv.device_nr == *nr)?;
        Some(Take {
            of: LvRef::of(pool, of),
            lv: snap_ref(snapshot, pool, *nr),
            called: format!("{}/{}", a.name(), snapshot.name),
            size: of.size,
            room: (!here.world.intent.is_thin(pool)).then(|| snapshot_room(of.size)),
        })
    };
    snapshot.resource.devices.keys().map(take).collect()
}

/// What the LVs of a snapshot need that is not being taken. Those on a missing disk are in the way of the
/// group's repair: they go when its copies have gone, and another box has the snapshot.
fn tend(here: &Here<'_>, snapshot: &Snapshot) -> Vec<SnapStep> {
    let Some((pool, vg)) = snapshot.on.get(here.me).zip(vg_of(&here.world, snapshot, here.me)) else {
        return Vec::new();
    };
    if vg.is_being_checked() {
        return Vec::new();
    }
    let is_partial = snapshot.lv_names().any(|name| vg.partial.contains(&name));
    let is_given_up = || {
        here.missing.is_given_up(pool)
            && !vg.lvs.iter().any(|lv| vg.partial.contains(&lv.name))
            && snapshot.on.keys().any(|on| lvs_on(&here.world, snapshot, on).is_some())
    };
    let goes = here.current && (!snapshot.is_kept() || is_partial && is_given_up());
    let is_read = snapshot.state == SnapshotState::Ready && needs_device(&here.world, snapshot);
    let step = |nr: &u16| {
        let lv = snap_ref(snapshot, pool, *nr);
        let there = vg.snapshots.get(&lv.name)?;
        let is_inactive = is_read && !there.active && !there.invalid && !is_partial;
        if goes { Some(SnapStep::Remove(lv)) } else { is_inactive.then_some(SnapStep::Activate(lv)) }
    };
    snapshot.resource.devices.keys().filter_map(step).collect()
}

fn is_cleared(here: &Here<'_>, snapshot: &Snapshot) -> bool {
    let Some(pool) = snapshot.on.get(here.me).filter(|_| here.current && !snapshot.is_kept()) else {
        return false;
    };
    match vg_of(&here.world, snapshot, here.me) {
        Some(vg) => !snapshot.lv_names().any(|name| vg.snapshots.contains_key(&name)),
        None => here.world.pool_is_gone(here.me, here.report, pool),
    }
}
