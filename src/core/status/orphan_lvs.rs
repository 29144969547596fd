//! What `health` says of LVs that holdfast made and that this cluster has no record of: of another cluster, of a
//! volume that was removed while the box was no member, or made by a leader whose commits a takeover has lost.
//! Nothing removes them, and they keep their names.

use holdfast_model::{
    intent::Assignment,
    report::Lv,
    values::names::{BoxName, PoolName},
};

use super::{
    cause::Cause,
    problem::{Code, Problem},
    snapshots::ZFS_LIST,
};
use crate::world::view::View;

/// A line for each, with the commands that remove it.
pub fn lvs(view: &View) -> Vec<Problem> {
    let mut lines = Vec::new();
    // A box that is not up to date knows less than what it sees.
    for (name, report) in view.all_current().filter(|_| view.leader.is_some()) {
        for (pool, vg) in report.vgs.known().into_iter().flatten() {
            lines.extend(vg.lvs.iter().filter_map(|lv| {
                let what = what_it_is(view, name, lv)?;
                let resource = own_resource(view, name, pool, lv);
                let file =
                    resource.filter(|it| report.conf.known().is_some_and(|files| files.contains_key(*it)));
                let down = resource
                    .filter(|it| report.resource(it).is_some())
                    .map(|it| format!("drbdsetup down {it}; "));
                let first: String =
                    down.into_iter().chain(file.map(|it| format!("rm /etc/drbd.d/{it}.res; "))).collect();
                let path = vg.lvm_name(&view.intent.vg_name(pool), &lv.name);
                let remove = match vg.zpool {
                    true => format!("find it with `{ZFS_LIST}` and zfs destroy it"),
                    false => format!("lvremove {path}"),
                };
                let id = &lv.id;
                let text = format!(
                    "{name}: LV {path} is {what} (id {id}); if its data is not needed, remove it on that \
                     box: {first}{remove}"
                );
                let cause =
                    Cause::OrphanLv { on: name.clone(), id: id.clone(), file: file.map(str::to_owned) };
                Some(Code::OrphanLv.at(format!("nodes/{name}/pools/{pool}"), text).because(cause))
            }));
        }
    }
    lines
}

/// None: it is wanted, or the leader sees to it.
fn what_it_is(view: &View, on: &BoxName, lv: &Lv) -> Option<String> {
    let mut orders = view.intent.removals_of(&lv.id).map(|(_, order)| order);
    let Some(a) = view.intent.assignments.get(&lv.id) else {
        let is_kept = || view.intent.trash.values().any(|removed| removed.assignment.id == lv.id);
        return (orders.next().is_none() && !is_kept())
            .then(|| "not part of any volume of this cluster".to_owned());
    };
    let is_known = a.is_meta() || lv.life <= a.lives || a.legs.get(on).is_some_and(|leg| leg.life == lv.life);
    (!is_known && !orders.any(|order| &order.on == on)).then(|| {
        format!(
            "a copy of volumes/{} that this cluster has no record of, and may be the newest: to save its \
             data, dd it to a new volume",
            a.name()
        )
    })
}

/// The DRBD resource to remove with the LV, unless a volume on this box uses that name with another LV.
fn own_resource<'a>(view: &View, on: &BoxName, pool: &PoolName, lv: &'a Lv) -> Option<&'a str> {
    let lies_elsewhere =
        |a: &Assignment| a.legs.get(on).is_some_and(|leg| a.id != lv.id || leg.pool.as_ref() != Some(pool));
    let is_free = |name: &&str| !view.intent.assignment_of(name).is_some_and(lies_elsewhere);
    lv.name.strip_suffix(".0").filter(is_free)
}
