//! DRBD 9: two Primaries that lose only their link both keep quorum. So that link has fencing while both are Primary, and
//! `stale::dual_primary` decides which continues. A single Primary has no fencing, and needs no daemon.

use holdfast_model::{
    drbd::{
        Device, Resource, Role,
        dual_primary::{DualStep, bit, is_fenced, primary_peers},
        res_file::ConfFile,
        vote::Verdict,
    },
    rule,
    step::Step,
};

use crate::{
    plan::{
        here::{Here, Own},
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

/// A Primary that fencing has frozen resumes or gives way as the verdict says, also without a leader. Until then it only keeps
/// its links open and its file current.
///
/// Prevents: the target of a migration dies, and the guest on the source stays frozen until that box is back.
pub(in crate::plan) fn thaw(own: &Own<'_>) -> Option<Next> {
    let (resource, _) = own.own_running().filter(|(resource, _)| own.drbd.is_9() && is_fenced(resource))?;
    let step = |act| vec![Step::DualPrimary { resource: own.name(), act }];
    let closed = resource.peers.iter().filter(|(_, peer)| peer.is_standalone());
    let steps = match own.here.stale.dual.verdict(&own.a.resource) {
        Some(Verdict::Won) => step(DualStep::Resume),
        Some(Verdict::Lost) => step(DualStep::Yield),
        // DRBD refuses a link whose ends differ in the permission for two Primaries.
        None if own.here.current && own.file.is_some_and(|it| it.crc != own.crc || !it.adjusted) => {
            return None;
        }
        None => closed.map(|(id, _)| Step::Link { resource: own.name(), node_id: *id, on: true }).collect(),
    };
    Some(if steps.is_empty() { Next::Wait(WaitsFor::Votes) } else { Next::Do(steps) })
}

/// A diskless Primary reconnects to a copy that the second Primary has lost. DRBD lets no copy become Outdated while it is
/// connected to a Primary, but does when it connects (`local_disk_may_be_outdated` in drbd_state.c). A Primary with a disk must
/// not: it would resync that copy, and the other would then forget which of its writes that lacks.
///
/// Prevents: the source loses its link to a copy, and writes on. The target is a client, and keeps reading from that copy.
pub(in crate::plan) fn drop_stale_copy(own: &Own<'_>) -> Option<Next> {
    let is_diskless_primary =
        |(it, device): &(&Resource, &Device)| it.role == Role::Primary && device.is_diskless();
    let (resource, _) =
        own.own_running().filter(|it| own.drbd.is_9() && own.a.two_primaries && is_diskless_primary(it))?;
    let (me, legs) = (own.replica(), || Replica::all(&own.here.world, own.a));
    let rival = legs().find(|leg| primary_peers(resource) & bit(leg.leg.node_id) != 0)?;
    let is_lost = |copy: &Replica<'_>| rival.peer(copy).is_some_and(|peer| !peer.is_connected());

    let node_id = legs().find(|copy| me.sees_good(copy) && is_lost(copy))?.leg.node_id;
    Some(Next::Do(vec![Step::DualPrimary { resource: own.name(), act: DualStep::Reconnect(node_id) }]))
}

/// Begins or ends fencing, in place of all other steps.
///
/// Prevents: the link between a migration's source and target fails. The source writes with the tie-breaker's vote, and the
/// guest resumes on the target's stale copy.
pub(in crate::plan) fn switch_fencing(here: &Here<'_>, name: &str, steps: &mut Vec<Step>) {
    let file = here.report.conf.known().and_then(|files| files.get(name));
    let (Some(file), Some(resources)) = (file, here.report.drbd.known()) else { return };
    let resource = resources.get(name);
    let minor = here.world.intent.assignment_of(name).map(|a| a.minor);
    let is_anothers = |it: &Resource| minor.is_some_and(|minor| it.device_of(minor).is_none());
    if resource.is_some_and(|it| is_fenced(it) || is_anothers(it))
        || here.report.drbd_version.is_none_or(|drbd| !drbd.is_9())
    {
        return;
    }

    let wanted = resource.map_or(0, |resource| rivals(file, resource));
    if wanted != file.fenced && rule::is_on("the link between two Primaries has fencing") {
        *steps = vec![Step::DualPrimary { resource: name.to_owned(), act: DualStep::Fence(wanted) }];
    }
}

/// Without quorum nobody could decide between two Primaries, and a single copy is never stale.
fn rivals(file: &ConfFile, resource: &Resource) -> u32 {
    let can_diverge = file.majority && file.disks.count_ones() > 1;
    if can_diverge && resource.role == Role::Primary { primary_peers(resource) } else { 0 }
}
