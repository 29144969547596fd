//! DRBD 9: a link that gets other addresses is ended, and a copy that leaves a Primary is outdated. These rules keep
//! that from the last good copy, where the Primary has none of its own.

use holdfast_model::drbd::{
    DiskState, Role,
    res_file::{self, ConfFile},
};

use crate::{
    plan::{
        here::{Here, Own, can_attach, needs_new_file},
        lvs::by_old_file,
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

/// Only addresses have changed since the file was written.
pub(in crate::plan) fn is_moved(text: &str, file: &ConfFile) -> bool {
    res_file::crc(text) != file.crc && res_file::crc_but_addresses(text) == file.crc_but_addresses
}

/// While a Primary's own copy is being filled, it and its source keep their old addresses. DRBD 9 outdates a copy that
/// leaves a Primary, if that seems to have another good one, such as an old copy that has just come back.
///
/// Prevents: an address changes while the Primary's copy resyncs. Its source disconnects and is outdated, and no
/// UpToDate copy is left.
pub(in crate::plan) fn keep_source(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, drbd, .. } = *own;
    let file = own.file.filter(|file| drbd.is_9() && file.majority && needs_new_file(own))?;
    let is_filled = |copy: &Replica<'_>| {
        let is_empty = matches!(copy.disk(), Some(DiskState::Diskless | DiskState::Inconsistent));
        is_empty && copy.has_disk() && copy.resource().is_some_and(|r| r.role == Role::Primary)
    };
    let primary = Replica::copies(&here.world, a).find(is_filled)?;
    let is_mine = primary.on == here.me;
    let mut sources = Replica::copies(&here.world, a).filter(|copy| is_mine || copy.on == here.me);
    let is_fed = sources.any(|copy| primary.sees_good(&copy));
    let waits = || Next::Wait(WaitsFor::InStep(primary.on.clone()));
    (is_fed && is_moved(&here.conf(a, drbd), file))
        .then(|| if can_attach(own) { Next::Do(by_old_file(own)) } else { waits() })
}

/// A Primary that ends a link checks only at the start that another good copy is left, and that one may be dead
/// without its knowing (`change_cluster_wide_state` in drbd_state.c). So it goes last: a box that has written the new
/// file was alive after the change.
///
/// Prevents: A dies unnoticed, and the diskless Primary ends its link to B for a new address. That outdates B, the last
/// good copy, and the Primary's I/O stops.
pub(in crate::plan) fn follow_copies(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    own.resource
        .filter(|r| drbd.is_9() && r.role == Role::Primary && r.disk() == Some(DiskState::Diskless))?;
    own.file.filter(|file| file.majority && needs_new_file(own) && is_moved(&here.conf(a, drbd), file))?;
    let me = Replica::new(&here.world, a, here.me, leg);
    let sources = || Replica::copies(&here.world, a).filter(|copy| me.sees_good(copy));
    let is_late = |copy: &Replica<'_>| {
        let Some(report) = copy.report() else { return true };
        let there = Here { me: copy.on, report, ..*here };
        let file = report.conf.known().and_then(|files| files.get(&a.resource));
        file.is_some_and(|file| file.crc != res_file::crc(&there.conf(a, drbd)))
    };
    // DRBD itself keeps the link to the only one.
    let late = sources().find(is_late).filter(|_| sources().count() > 1)?;
    Some(Next::Wait(WaitsFor::InStep(late.on.clone())))
}
