//! What `status` and `health` say about free space that may hold old data.

use holdfast_model::{
    intent::Pool,
    report::{Report, Vg},
    storage::wipe::Wipe,
    values::{names::BoxName, size::Size},
};

use super::problem::{Code, Problem};
use crate::world::view::View;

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

/// One for each pool whose free space has an unknown history.
pub(super) fn advice(view: &View) -> impl Iterator<Item = Problem> {
    view.intent.pools.values().filter(|pool| pool.wipe == Wipe::Freed).filter_map(|pool| {
        let unknown = groups(view, pool).filter(|(_, _, vg)| vg.unwiped.unknown);
        let boxes = Vec::from_iter(unknown.map(|(on, ..)| on.as_str())).join(" ");
        let path = format!("pools/{}", pool.name);
        (!boxes.is_empty()).then(|| {
            let text = format!(
                "{path}: new volumes may expose deleted data, because the free space on {boxes} is not known \
                 to be zeroed; to wipe it in the background: echo all > {path}/wipe"
            );
            Code::WipeAdvice.at(&path, text)
        })
    })
}
