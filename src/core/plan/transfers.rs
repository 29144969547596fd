//! This box's part in transfers: what it may send, what it fetches, and what it removes afterwards.
//!
//! All of one volume shares a lane, so nothing is reported as removed while a fetch may still create it.

mod preloads;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::res_file::max_rate,
    intent::{
        Assignment, Snapshot, Volume,
        transfer::{Following, Transfer, incoming_name, pass_in, volume_in},
    },
    mutant,
    report::Vg,
    step::{
        Job, SnapRef, SnapStep, Step,
        transfer::{Base, Fetch, Permit, TransferStep},
    },
    values::{
        names::{BoxName, PoolName, VolumeId},
        size::Size,
    },
};

use super::here::{Here, RoundPart};
use crate::world::snapshots::lvs_on;
use preloads::Preloading;
pub(super) use preloads::preloaded;

/// See the module.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TransferPlan {
    /// One for each volume about which there is something to do or to say.
    pub parts: Vec<RoundPart>,
    /// What may be sent and received now.
    pub permits: BTreeSet<Permit>,
    /// The first ids of the volumes whose records name this box as one end.
    pub involved: BTreeSet<VolumeId>,
}

/// What the records ask of this box for one volume.
#[derive(Default)]
struct Work {
    permits: Vec<Permit>,
    /// The incoming LVs and the snapshots of passes that stay.
    kept: BTreeSet<String>,
    /// The first is taken.
    steps: Vec<Step>,
    cleared: Vec<String>,
    is_involved: bool,
}

pub(super) fn plan(here: &Here<'_>) -> TransferPlan {
    let intent = here.world.intent;
    let mut all: BTreeMap<VolumeId, Work> = BTreeMap::new();
    for (a, it) in intent.assignments.values().filter_map(|a| Some((a, a.preload.as_deref()?))) {
        if let Some(volume) = intent.volume_of(a).filter(|_| [&it.from, &it.to].contains(&here.me)) {
            Preloading { here, volume, a, it }.plan(all.entry(volume.first_id().clone()).or_default());
        }
    }
    let busy = Vec::from_iter(intent.snapshots.iter().filter(|(_, it)| it.following.is_busy()));
    for (snapshot, it) in busy.iter().filter_map(|(_, it)| Some((it, it.following.transfer.as_deref()?))) {
        if [&it.from, &it.to].contains(&here.me) {
            carry(here, snapshot, it, all.entry(snapshot.of.clone()).or_default());
        }
    }
    for (key, snapshot) in busy {
        if let Some(pool) = snapshot.following.dropped.get(here.me) {
            drop_lvs(here, key, snapshot, pool, all.entry(snapshot.of.clone()).or_default());
        }
    }
    sweep(here, &mut all);

    let mut plan = TransferPlan::default();
    for (of, Work { permits, steps, cleared, is_involved, .. }) in all {
        plan.permits.extend(permits.into_iter().filter(|it| here.world.alive.contains(&it.peer)));
        let job = Job { lane: format!("transfers/{of}"), steps: steps.into_iter().take(1).collect() };
        plan.parts.extend(here.current.then_some(RoundPart { job, cleared }));
        plan.involved.extend(is_involved.then_some(of));
    }
    plan
}

/// A pool of this box on which LVM can work now.
fn own_vg<'a>(here: &Here<'a>, pool: &PoolName) -> Option<&'a Vg> {
    here.report.vgs.known()?.get(pool).filter(|vg| !vg.is_being_checked())
}

/// What no record needs any more goes first, since it takes space.
fn sweep(here: &Here<'_>, all: &mut BTreeMap<VolumeId, Work>) {
    for (pool, vg) in here.report.vgs.known().into_iter().flatten().filter(|(_, vg)| !vg.is_being_checked()) {
        let incoming = vg
            .incoming
            .keys()
            .map(|name| (name, Step::transfer(TransferStep::Discard(pool.clone(), name.clone()))));
        let passes = vg.snapshots.keys().filter_map(|name| {
            let lv = SnapRef { round: pass_in(name)?, pool: pool.clone(), name: name.clone() };
            Some((name, Step::Snap(SnapStep::Remove(lv))))
        });
        for (name, step) in incoming.chain(passes) {
            let work = volume_in(name).map(|of| all.entry(of).or_default());
            work.filter(|work| !work.kept.contains(name))
                .into_iter()
                .for_each(|work| work.steps.insert(0, step.clone()));
        }
    }
}

fn drop_lvs(here: &Here<'_>, key: &str, snapshot: &Snapshot, pool: &PoolName, work: &mut Work) {
    let Some(vg) = own_vg(here, pool) else {
        let is_gone = here.world.pool_is_gone(here.me, here.report, pool);
        return work.cleared.extend(is_gone.then(|| Following::dropped_key(key)));
    };
    match snapshot.lv_names().find(|name| vg.snapshots.contains_key(name)) {
        Some(name) => {
            let lv = SnapRef { pool: pool.clone(), name, round: snapshot.round.clone() };
            work.steps.push(Step::Snap(SnapStep::Remove(lv)));
        }
        None => work.cleared.push(Following::dropped_key(key)),
    }
}

/// The size of a snapshot's LV that its box can send now.
fn offered(here: &Here<'_>, on: &BoxName, pool: &PoolName, name: &str) -> Option<Size> {
    here.world.vg(on, pool)?.snapshots.get(name).filter(|lv| lv.active).map(|lv| lv.size)
}

/// Either end of a snapshot's transfer.
fn carry(here: &Here<'_>, snapshot: &Snapshot, it: &Transfer, work: &mut Work) {
    work.is_involved = true;
    let intent = here.world.intent;
    let Some((volume, its_pool)) = intent.volume_with(&snapshot.of).zip(snapshot.on.get(&it.from)) else {
        return;
    };
    let Some(a) = intent.assignments.get(&volume.id) else { return };
    let may_run = snapshot.is_kept() && !it.is_paused;

    for nr in snapshot.resource.devices.keys().copied() {
        let name = snapshot.lv_name(nr);
        let permit = |peer: &BoxName, pool: &PoolName, is_source| Permit {
            peer: peer.clone(),
            pool: pool.clone(),
            lv: name.clone(),
            is_source,
        };
        work.permits.extend((may_run && &it.from == here.me).then(|| permit(&it.to, its_pool, true)));
        work.permits.extend((may_run && &it.to == here.me).then(|| permit(&it.from, &it.pool, false)));
        let Some(vg) = own_vg(here, &it.pool).filter(|_| &it.to == here.me) else { continue };

        let base = base_for(here, volume, a, snapshot, it, nr);
        let content = format!("{name} {} {:?}", snapshot.following.origin(&it.from), base.same());
        let preload = a.preload.as_ref().filter(|preload| preload.takes_history(here.me));
        let incoming = preload
            .map_or_else(|| incoming_name(&snapshot.of, &content, nr), |it| it.zvol_name(&snapshot.of, nr));
        work.kept.insert(incoming.clone());

        let is_due = may_run && !vg.snapshots.contains_key(&name) && vg.zpool == preload.is_some();
        let Some(size) = offered(here, &it.from, its_pool, &name).filter(|_| is_due) else { continue };
        work.steps.push(Step::transfer(TransferStep::Fetch(Box::new(Fetch {
            from: it.from.clone(),
            lv: SnapRef { pool: it.pool.clone(), name, round: snapshot.round.clone() },
            called: format!("{}/{}", volume.name, snapshot.name),
            size,
            // A larger LV would have that metadata in the space into which a clone grows.
            length: (!vg.zpool).then(|| snapshot.resource.data_in(nr, size)),
            incoming,
            base,
            room: vg.history_room(),
            rate: max_rate(a),
        }))));
    }
}

/// The next newer snapshot that this box has, or else its copy.
fn base_for(
    here: &Here<'_>,
    volume: &Volume,
    a: &Assignment,
    snapshot: &Snapshot,
    it: &Transfer,
    nr: u16,
) -> Base {
    let age = |one: &Snapshot| (one.at_s, one.round.clone());
    let is_here = |one: &&Snapshot| {
        one.is_kept() && one.on.get(here.me) == Some(&it.pool) && lvs_on(&here.world, one, here.me).is_some()
    };
    let newer = here.world.intent.snapshots_of(volume).filter(|one| age(one) > age(snapshot));
    let Some(next) =
        newer.filter(is_here).filter(|one| one.resource.devices.contains_key(&nr)).min_by_key(|one| age(one))
    else {
        let copy = a
            .legs
            .get(here.me)
            .and_then(|leg| here.report.lvs(&it.pool, &a.id, leg.life).find(|lv| lv.device_nr == nr));
        return copy.map_or(Base::None, |lv| Base::Similar(lv.name.clone()));
    };

    let length = |one: &Snapshot| {
        let size = offered(here, &it.from, one.on.get(&it.from)?, &one.lv_name(nr))?;
        Some(one.resource.data_in(nr, size))
    };
    // Two boxes' own snapshots can differ even if they count as identical, as a guest's swap space does.
    let is_same = next.on.get(&it.from) == snapshot.on.get(&it.from)
        && next.following.origin(&it.from) == next.following.origin(here.me)
        && length(next) >= length(snapshot);
    if is_same || mutant::is("take any snapshot for a common base") {
        Base::Same(next.lv_name(nr))
    } else {
        Base::Similar(next.lv_name(nr))
    }
}
