//! The steps that zero freed space. Each disk wipes one LV at a time, in the disk's lane.

use holdfast_model::{
    report::Vg,
    step::Step,
    storage::wipe::{Wipe, WipeStep},
    values::{names::PoolName, size::Size},
};

use super::here::Here;

/// Steps with their lanes. Of several in one lane, the first is next.
pub(super) fn steps(here: &Here<'_>, pool: &PoolName, vg: &Vg) -> Vec<(String, Step)> {
    let in_lane = |(device, act): (Option<&String>, WipeStep)| {
        let lane = match device.and_then(|device| device.rsplit('/').next()) {
            Some(disk) => format!("nodes/{}/disks/{disk}", here.me),
            None => format!("nodes/{}/pools/{pool}", here.me),
        };
        (lane, Step::Wipe { pool: pool.clone(), act })
    };
    acts(here, pool, vg).into_iter().map(in_lane).collect()
}

/// Each with the device that it works on.
fn acts<'v>(here: &Here<'_>, pool: &PoolName, vg: &'v Vg) -> Vec<(Option<&'v String>, WipeStep)> {
    let (world, unwiped) = (&here.world, &vg.unwiped);
    let setting = world.intent.pools.get(pool).map_or(Wipe::Freed, |pool| pool.wipe);
    let is_thick = !vg.zpool && !world.intent.is_thin(pool);
    let wipes = is_thick && setting != Wipe::None;
    // LVM neither creates nor shrinks LVs in a group that misses a disk.
    let is_whole = vg.missing_pvs == 0;
    let leaving = world.given_back(here.me, here.report, pool);
    let mut acts = Vec::new();
    if is_thick && is_whole && here.current {
        let act = match setting {
            Wipe::All => unwiped.unknown.then_some(WipeStep::MarkAll),
            Wipe::None => (!unwiped.unknown || !unwiped.dirty.is_empty()).then_some(WipeStep::Forget),
            Wipe::Freed => None,
        };
        acts.extend(act.map(|act| (None, act)));
    }
    // A new daemon may know LVM before it knows which disks are leaving.
    let collects = wipes && is_whole && here.report.disks.known().is_some();
    let dirty = unwiped.dirty.iter().filter(|device| collects && !leaving.contains(device.as_str()));
    acts.extend(dirty.map(|device| (Some(device), WipeStep::Collect(device.clone()))));
    for (lv, parts) in &unwiped.lvs {
        let is_lost = vg.partial.contains(lv) && here.missing.is_given_up(pool);
        let device = parts.keys().next();
        if !wipes || is_lost || parts.keys().any(|device| leaving.contains(device.as_str())) {
            acts.insert(0, (device, WipeStep::Abandon(lv.clone())));
        } else if is_whole {
            let left = parts.values().copied().fold(Size(0), Size::plus);
            let is_urgent = world.is_wipe_urgent(here.me, here.report, pool) || !leaving.is_empty();
            acts.push((device, WipeStep::Zero { lv: lv.clone(), left, is_urgent }));
        }
    }
    acts
}
