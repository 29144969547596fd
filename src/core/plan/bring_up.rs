//! Ordinary work: brings a leg's LVs, .res file and kernel to the wanted state.

use holdfast_model::{
    drbd::{Device, DiskState, Peer, Resource},
    step::Step,
};

use super::{
    growth::grow_to_meet,
    here::{Own, forgotten, has_other_evidence, is_detached, lacks_pin, needs_new_file},
    lvs::lv_steps,
    quorum::{joining::is_new_to_kernel, missed_writes::needs_source},
    running::{differs, role},
    waits::{Next, Unseen, WaitsFor},
};
use crate::world::replica::Replica;

/// The LVs, the .res file, and the kernel by that.
pub(super) fn bring_up(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, drbd, .. } = *own;
    let mut steps = lv_steps(own);
    if needs_new_file(own) {
        if gets_quorum_apart(own) {
            steps.push(Step::DropQuorum { resource: own.name() });
        }
        steps.push(Step::WriteConf { resource: own.name(), text: here.conf(a, drbd) });
        // A box that comes back may hear the leader before it knows that its links are dead: `meet_old` looks again.
        if is_new_to_kernel(own) {
            return Some(Next::Do(steps));
        }
    } else if lacks_pin(a, own.file) || has_other_evidence(own) {
        steps.push(Step::WriteConf { resource: own.name(), text: here.conf(a, drbd) });
    }
    let larger = grow_to_meet(own);
    if larger.is_some() && !needs_adjust(own) && differs(own) {
        return larger;
    }
    if needs_adjust(own) || is_detached(own) || differs(own) {
        steps.push(Step::Adjust {
            resource: own.name(),
            forget: forgotten(own),
            needs_source: is_detached(own) && needs_source(own),
        });
    }
    (!steps.is_empty()).then_some(Next::Do(steps))
}

/// DRBD 9: two copies get a third box while they are apart. With `quorum off` each kernel says that it has a quorum, and
/// each would keep that as the last one standing (`calc_quorum` in drbd_state.c).
fn gets_quorum_apart(own: &Own<'_>) -> bool {
    let Own { here, a, drbd, .. } = *own;
    let Some(((resource, _), file)) = own.own_running().zip(own.file) else { return false };
    let may_go_on = |copy: Replica<'_>| {
        let id = copy.leg.node_id;
        file.has_disk(id) && resource.peers.get(&id).and_then(Peer::disk) == Some(DiskState::DUnknown)
    };
    let begins = drbd.is_9() && !a.is_meta() && !file.majority && a.legs.len() > 2;
    begins && resource.has_quorum_alone() && Replica::copies(&here.world, a).any(may_go_on)
}

pub(super) fn see_files(own: &Own<'_>) -> Option<Next> {
    own.here.report.conf.why().map(|_| Next::Wait(WaitsFor::Sight(Unseen::Files)))
}

/// Another volume had the name: its removal takes it down first.
pub(super) fn leave_others_resource(own: &Own<'_>) -> Option<Next> {
    let (_, device) = own.running()?;
    (device.minor != own.a.minor).then(|| Next::Wait(WaitsFor::ResourceName(own.name())))
}

/// It is Primary, and is not to be.
pub(super) fn demote(own: &Own<'_>) -> Option<Next> {
    let due = own.here.current && own.here.report.vgs.known().is_some();
    let demotes = |next: &Next| matches!(next, Next::Do(steps) if matches!(steps[..], [Step::Demote { .. }]));
    own.own_running().filter(|_| due).and_then(|_| role(own)).filter(demotes)
}

/// The kernel may know nothing of what the file says: adjust failed, or was never begun.
pub(super) fn is_unadjusted(own: &Own<'_>) -> bool {
    own.file.is_some_and(|file| !file.adjusted) && own.on_missing.is_none()
}

pub(super) fn needs_adjust(own: &Own<'_>) -> bool {
    needs_new_file(own) || is_unadjusted(own) && (own.here.current || needs_no_leader(own))
}

/// Who may lead hangs on the meta resource. And a copy that gave its quorum up has it back beside a good one.
pub(super) fn needs_no_leader(own: &Own<'_>) -> bool {
    let is_backed = |(resource, device): (&Resource, &Device)| {
        (device.disk, device.quorum) == (DiskState::UpToDate, Some(false))
            && resource.peers.values().any(Peer::has_good_copy)
    };
    own.a.is_meta() || own.own_running().is_some_and(is_backed)
}
