//! What `status` and `state` say about space that may hold old data.

use holdfast_model::{
    intent::{Assignment, Pool},
    report::{Report, Vg},
    storage::wipe::Wipe,
    values::{names::BoxName, size::Size},
};

use crate::world::{replica::Replica, view::View};

/// A pool's volume group on each reachable box, if it is wiped at all.
fn groups<'v>(view: &'v View, pool: &'v Pool) -> impl Iterator<Item = (&'v BoxName, &'v Report, &'v Vg)> {
    let boxes = view.all_current().filter(|_| !pool.kind.is_thin() && pool.wipe != Wipe::None);
    boxes.filter_map(|(on, report)| Some((on, report, report.vgs.known()?.get(&pool.name)?)))
}

/// A line of `status` for each running wipe.
pub(super) fn progress(view: &View) -> impl Iterator<Item = String> {
    view.intent.pools.values().flat_map(move |pool| {
        groups(view, pool).filter_map(move |(on, report, vg)| {
            let (world, name) = (view.world(), &pool.name);
            let (ready, leaving) = (vg.unwiped.ready(&vg.pvs), world.given_back(on, report, name));
            let staying = vg.pvs.iter().filter(|(device, _)| !leaving.contains(device.as_str()));
            let left =
                staying.map(|(device, free)| free.minus(ready.get(device).copied().unwrap_or_default()));
            let left = Some(left.fold(Size(0), Size::plus)).filter(|left| left.bytes() > 0)?;
            let waits = if world.is_wipe_urgent(on, report, name) { "; a request waits for it" } else { "" };
            Some(format!("wiping: pool {name} on {on}, {} left{waits}", left.about()))
        })
    })
}

/// Why a volume is still being created, if a box is zeroing its copy.
pub(super) fn clearing(view: &View, a: &Assignment) -> Option<String> {
    let world = view.world();
    let left = |copy: Replica<'_>| {
        let pool = copy
            .leg
            .pool
            .clone()
            .filter(|pool| copy.vg().is_some_and(|vg| world.clears_first(a, pool, vg)))?;
        let fresh = copy.lvs().filter(|lv| lv.fresh);
        let left = fresh.map(|lv| lv.size.minus(lv.tail.zeroed)).fold(Size(0), Size::plus);
        (left > Size(0)).then(|| (left, copy.on.clone(), pool))
    };

    let (left, on, pool) = Replica::copies(&world, a).filter_map(left).max()?;
    Some(format!(
        "{on} has {} left to zero, since that space may hold deleted data; to skip this: echo none > pools/{pool}/wipe",
        left.about()
    ))
}
