//! The steps for a box's pools as a whole: repair, the thin pool, and the marker in shared storage.

use holdfast_model::{
    intent::DiskWish,
    report::Vg,
    step::{SnapStep, Step},
    storage::thin::Thin,
    values::{
        names::{PoolName, VolumeId},
        size::Size,
    },
};

use super::here::Here;

/// The next step of each pool that needs one.
pub(super) fn steps<'a>(here: &Here<'a>) -> Vec<(&'a PoolName, Step)> {
    let Some(vgs) = here.report.vgs.known() else { return Vec::new() };
    let uses = here.world.intent.members.get(here.me).into_iter().flat_map(|me| &me.uses);
    let new = uses.filter(|(pool, _)| !vgs.contains_key(*pool)).filter_map(|(pool, wanted)| {
        let found =
            here.report.candidates.iter().find(|it| it.backing.id == wanted.id && it.unfit.is_none())?;
        Some((pool, Step::Share { pool: pool.clone(), backing: Some(found.backing.clone()) }))
    });
    new.chain(vgs.iter().filter_map(|(pool, vg)| Some((pool, maintain(here, pool, vg)?)))).collect()
}

fn maintain(here: &Here<'_>, pool: &PoolName, vg: &Vg) -> Option<Step> {
    if vg.is_being_checked() {
        return None;
    }
    let remove_thin = vg.has_empty_thin().then(|| Step::Snap(SnapStep::RemoveThin(pool.clone())));
    if vg.missing_pvs > 0 {
        let repair = vg.partial.is_empty().then(|| Step::RepairVg { pool: pool.clone() });
        return repair.or(remove_thin).filter(|_| vg.shared.is_none() && here.missing.is_given_up(pool));
    }
    let is_stray = here.world.is_stray(here.me, pool, vg);
    // An empty thin pool would keep its disks from leaving.
    let wants_thin = here.world.intent.is_thin(pool) && !is_stray && !loses_disk(here, pool, vg);
    if remove_thin.is_some() && !wants_thin {
        return remove_thin;
    }
    if is_stray && vg.lvs.is_empty() && vg.snapshots.is_empty() && vg.unwiped.lvs.is_empty() {
        return Some(Step::Share { pool: pool.clone(), backing: None });
    }
    let wanted = vg.thin_wanted(Size(0));
    let creates = wants_thin && wanted.data > Size(0) && vg.unwiped.lvs.is_empty() && !vg.has_volumes();
    let needs_work = |thin: Thin| thin != wanted || thin.inactive || thin.failed || thin.autoactivates;
    (vg.manages_thin() && vg.thin.map_or(creates, needs_work))
        .then(|| Step::Snap(SnapStep::FitThin(pool.clone(), here.world.intent.rank(here.me))))
}

/// The pool of an LV in these steps, if its thin pool is being checked. The cluster store lies outside of that.
pub(super) fn being_checked(here: &Here<'_>, steps: &[Step]) -> Option<PoolName> {
    let vgs = here.report.vgs.known()?;
    let mut lvs = steps.iter().filter_map(Step::lv).filter(|lv| lv.id != VolumeId::meta());
    lvs.find(|lv| vgs.get(&lv.pool).is_some_and(Vg::is_being_checked)).map(|lv| lv.pool.clone())
}

/// One of the pool's disks was released, or assigned to another pool.
fn loses_disk(here: &Here<'_>, pool: &PoolName, vg: &Vg) -> bool {
    let disks = here.report.disks.known().into_iter().flatten().map(|(_, disk)| disk);
    disks
        .filter(|disk| vg.shared.is_none() && vg.pvs.contains_key(&disk.device))
        .filter_map(|disk| here.world.intent.disks.get(&DiskWish::key(here.me, &disk.ident)))
        .any(|wish| wish.pool.as_ref() != Some(pool))
}
