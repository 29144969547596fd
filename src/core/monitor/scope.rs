//! Which healthy volumes a new view can say anything new about. The monitor skips the others.
//!
//! Only differences that are known to concern single volumes are traced. Any other concerns them all, so a new field
//! in a view or a report is safe by default.

use std::{collections::BTreeSet, mem::take, sync::Arc};

use holdfast_model::{
    intent::Intent,
    report::{Report, Vg},
    values::names::{VolumeId, VolumeName},
};

use crate::world::view::View;

/// None: any volume may be affected.
pub(super) fn affected(old: &View, new: &View) -> Option<BTreeSet<VolumeName>> {
    // A copy that has to leave its disk depends on the free space of every box.
    if untraced(old) != untraced(new) || new.reports.values().any(|report| !report.homeless.is_empty()) {
        return None;
    }
    let intent = &new.intent;
    let mut ids: Vec<_> = old.intent.assignments.changes(&intent.assignments).map(|(id, ..)| id).collect();
    ids.extend(old.linking.changes(&new.linking).map(|(id, ..)| id));
    ids.extend(old.new.changes(&new.new).map(|(id, ..)| id));
    ids.extend(old.joining.symmetric_difference(&new.joining).map(|(id, _)| id));
    for (old, new) in old.reports.values().zip(new.reports.values()) {
        ids.extend(in_report(intent, old, new)?);
    }
    let volumes = ids.into_iter().filter_map(|id| Some(&intent.volume_of(intent.assignments.get(id)?)?.name));
    Some(old.intent.volumes.changes(&intent.volumes).map(|(name, ..)| name).chain(volumes).cloned().collect())
}

fn in_report<'a>(intent: &'a Intent, old: &'a Report, new: &'a Report) -> Option<Vec<&'a VolumeId>> {
    let resources = old.drbd.known()?.changes(new.drbd.known()?).map(|(name, ..)| name);
    let files = old.conf.known()?.changes(new.conf.known()?).map(|(name, ..)| name);
    let mut ids: Vec<_> =
        resources.chain(files).filter_map(|name| Some(&intent.assignment_of(name)?.id)).collect();
    ids.extend(old.fences.changes(&new.fences).map(|(id, ..)| id));
    let is_sound =
        |vg: &&Vg| vg.missing_pvs == 0 && vg.partial.is_empty() && !vg.thin.is_some_and(|it| it.full);
    for (_, old, new) in old.vgs.known()?.changes(new.vgs.known()?) {
        ids.extend(old.filter(is_sound)?.lvs.changes(&new.filter(is_sound)?.lvs).map(|lv| &lv.id));
    }
    Some(ids)
}

/// The view without the traced parts, and without the bookkeeping that changes with each request.
fn untraced(view: &View) -> View {
    let mut view = View { plan: Vec::new(), counters: Vec::new(), ..view.clone() };
    drop((take(&mut view.linking), take(&mut view.joining), take(&mut view.new)));
    let Intent { stamp, done, staged, volumes, assignments, .. } = Arc::make_mut(&mut view.intent);
    drop((take(stamp), take(done), take(staged), take(volumes), take(assignments)));
    for Report { drbd, conf, fences, vgs, answered, .. } in view.reports.values_mut().map(Arc::make_mut) {
        drop((take(drbd), take(conf), take(fences), take(vgs), take(answered)));
    }
    view
}
