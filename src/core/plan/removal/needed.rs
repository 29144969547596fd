//! A removed copy that may have the only current data. The others must be able to sync from it, or must not wait for it.

use holdfast_model::{
    drbd::{DiskState, DrbdVersion, Peer, Resource, Role, fence, res_file},
    intent::{Assignment, Removal},
    rule::{self, Named},
    step::{Only, Step},
};

use crate::{
    plan::{
        here::{Here, has_good_elsewhere},
        lvs::refresh_lvs,
        quorum::evicted::{is_awaited, meet},
    },
    world::replica::Replica,
};

/// Such a copy.
struct Needed<'a> {
    here: &'a Here<'a>,
    a: &'a Assignment,
    removal: &'a Removal,
    /// Its resource, if that is up.
    up: Option<&'a Resource>,
}

type Rule = fn(&Needed<'_>) -> Option<Vec<Step>>;

/// The first that applies wins, even without steps.
#[rustfmt::skip]
const RULES: &[Named<Rule>] = &[
    (end_stuck_attach,  "a removed copy stuck in Negotiating is detached"),
    (restore_quorum,    "an evicted copy comes up for a copy that needs its vote"),
    (take_down_evicted, "an evicted copy that is unused goes down"),
    (reconnect,         "a removed copy that is needed comes up again"),
];

/// The next steps for the copy. None if it only has to wait.
pub(super) fn keep_reachable(here: &Here<'_>, removal: &Removal, up: Option<&Resource>) -> Vec<Step> {
    let Some(a) = here.world.intent.assignments.get(&removal.id) else { return Vec::new() };
    let copy = Needed { here, a, removal, up };
    rule::all(RULES).find_map(|rule| rule(&copy)).unwrap_or_default()
}

/// DRBD 9: an attach that stays in Negotiating is ended, so that it can be repeated.
///
/// Prevents: DRBD misses a peer's reply during the attach. The copy is never compared, and its removal never ends.
fn end_stuck_attach(it: &Needed<'_>) -> Option<Vec<Step>> {
    let is_negotiating = it.up.and_then(Resource::disk) == Some(DiskState::Negotiating);
    match it.here.report.drbd_version.map(DrbdVersion::is_9) {
        Some(true) => is_negotiating.then(|| vec![Step::EndAttach { resource: it.removal.resource.clone() }]),
        Some(false) => None,
        None => is_negotiating.then(Vec::new),
    }
}

/// DRBD 9: an evicted copy comes up by its old file, with links to copies only, if a remaining copy still counts it and has
/// no quorum without it.
///
/// Prevents: A is evicted, and B loses quorum before it has dropped A. B waits to meet A (`evicted::drop_last`), A stays
/// down, and the volume never starts.
fn restore_quorum(it: &Needed<'_>) -> Option<Vec<Step>> {
    is_awaited(it.here, it.a, it.removal).then(|| meet(&it.removal.resource, it.up))
}

/// An evicted copy goes down and keeps its LV, unless it is open, or is Primary while no other copy is usable.
///
/// Prevents: the others keep their old links until it is down (`leaving::keep_links`). Their new copy is never synced, so
/// this one never becomes redundant.
fn take_down_evicted(it: &Needed<'_>) -> Option<Vec<Step>> {
    let Needed { here, a, removal, .. } = *it;
    let up = it.up.filter(|_| !removal.is_linked())?;
    let is_open = up.devices.values().any(|device| device.open == Some(true));
    let is_idle = !is_open && (up.role != Role::Primary || has_good_elsewhere(here, a));
    is_idle.then(|| {
        vec![Step::Down { resource: removal.resource.clone(), minor: removal.minor, only: Only::NoSource }]
    })
}

/// A linked copy that is down, detached or disconnected is brought up again, by the current file.
///
/// Prevents: its box reboots, or its disk or link fails, before DRBD has compared it. It is never compared, and the others
/// cannot sync from it.
fn reconnect(it: &Needed<'_>) -> Option<Vec<Step>> {
    let Needed { here, a, removal, up } = *it;
    let text = here.conf(a, here.report.drbd_version.filter(|_| removal.is_linked())?);
    let file = here.report.conf.known()?.get(&removal.resource);

    let mut steps = Vec::new();
    let is_detached = up.and_then(Resource::disk) == Some(DiskState::Diskless);
    if is_detached && Replica::new(&here.world, a, here.me, &removal.leg).has_disk() {
        steps.extend(refresh_lvs(here, &a.id, &removal.leg));
    }
    // Addresses may have changed while the box was away.
    if file.is_none_or(|file| file.crc != res_file::crc(&text)) {
        steps.push(Step::WriteConf { resource: removal.resource.clone(), text });
    }

    let is_due =
        !steps.is_empty() || up.is_none_or(is_disconnected) || file.is_some_and(|file| !file.adjusted);
    steps.push(Step::adjust(removal.resource.clone(), Vec::new()));
    is_due.then_some(steps)
}

/// The copy is attached, but DRBD or a failed `down` has closed a link that it needs.
fn is_disconnected(up: &Resource) -> bool {
    let lacks_link = up.peers.values().any(Peer::is_standalone) && !up.has_up_to_date_peer();
    up.disk().is_some_and(|disk| disk != DiskState::Diskless) && (lacks_link || fence::stands_alone(up))
}
