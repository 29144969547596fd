//! The few changes that a box makes without a leader, most of them so that one can be elected.

use super::joining::has_short_file;
use crate::core::{
    model::{
        drbd::{Role, res_file},
        intent::Assignment,
        step::Step,
    },
    plan::{
        bring_up::{is_unadjusted, needs_no_leader},
        here::{Here, Own, can_attach, forgotten, is_stale},
        lvs::by_old_file,
        removal::release,
        waits::{Next, WaitsFor},
    },
};

/// Whatever became of the disk or the file: nothing stays frozen because of that.
pub(in crate::core::plan) fn thaw(own: &Own<'_>) -> Option<Next> {
    let frozen = own.resource.filter(|_| !own.drbd.is_9())?;
    let steps = release(own.here, own.a, own.leg, frozen)?;
    let steps = if steps.is_empty() { readdress(own) } else { Some(steps) };
    Some(steps.map_or(Next::Wait(WaitsFor::Votes), Next::Do))
}

/// What runs may well be newer than what the own disk says: its own file stays.
pub(in crate::core::plan) fn keep_old_file(own: &Own<'_>) -> Option<Next> {
    if !is_stale(own) || own.resource.is_none() || own.here.current || has_short_file(own) {
        return None;
    }
    let is_due = || is_unadjusted(own) && needs_no_leader(own) || own.a.is_meta() && can_attach(own);
    let as_it_is = || is_due().then(|| by_old_file(own));
    Some(readdress(own).or_else(as_it_is).map_or(Next::Wait(WaitsFor::Leader), Next::Do))
}

/// The meta resource's file while nobody leads: its links are what a leader has to come from, and each end
/// goes by its own file. That may be newer than what is known here, so only addresses are changed in it
/// unless all its boxes are heard: they have told each other what they know.
fn readdress(own: &Own<'_>) -> Option<Vec<Step>> {
    let Own { here, a, drbd, .. } = *own;
    let file = own.file.filter(|file| here.adrift && a.is_meta() && file.crc != own.crc)?;
    let text = here.conf(a, drbd);
    let is_idle = own.resource.is_some_and(|r| r.role == Role::Secondary || r.is_frozen_by("fencing"));
    let are_heard = a.legs.len() > 1 && a.legs.keys().all(|on| here.world.alive.contains(on));
    // 8.4: the file is ahead of the own store, and without fencing no copy leads where boxes vote. A reboot would
    // write it anew as well.
    let lacks_fencing = a.fenced && !file.majority;
    let is_known = stands_alone(here, a) || is_idle && (are_heard || lacks_fencing);
    let forget = if is_known { forgotten(own) } else { Vec::new() };
    (is_known || res_file::crc_but_addresses(&text) == file.crc_but_addresses)
        .then(|| vec![Step::WriteConf { resource: own.name(), text }, Step::adjust(own.name(), forget)])
}

/// The cluster's own state goes on with this box's copy alone, maybe by the operator's order: see
/// `Node::go_on_alone`.
pub(in crate::core::plan) fn stands_alone(here: &Here<'_>, a: &Assignment) -> bool {
    a.is_meta() && !a.gone.is_empty() && a.legs.keys().eq([here.me])
}
