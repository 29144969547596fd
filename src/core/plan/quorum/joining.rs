//! DRBD 9: rules for the time in which a new copy [joins](Leg::joins). Each kernel counts votes by its own file, so an
//! *original* copy that does not know of the new one has another majority than those that do.

use holdfast_model::{
    drbd::{
        DiskState, Peer, Resource,
        res_file::{self, ConfFile},
    },
    intent::Leg,
    report::Known,
    step::Step,
    values::names::BoxName,
};

use crate::{
    plan::{
        growth::grow_to_meet,
        here::{Own, forgotten, has_good_elsewhere, needs_new_file},
        lvs::{by_old_file, lv_steps},
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

fn is_original(leg: &Leg) -> bool {
    leg.pool.is_some() && !leg.joins
}

/// The `.res` file with links to the original copies only.
fn short_file(own: &Own<'_>) -> String {
    let others = own.a.legs.iter().filter(|(_, leg)| !is_original(leg)).map(|(on, _)| on);
    res_file::without_links(&own.here.conf(own.a, own.drbd), &others.collect::<Vec<_>>())
}

/// This box has that file. It came from the box's own records, so restoring the links needs no leader.
pub(in crate::plan) fn has_short_file(own: &Own<'_>) -> bool {
    own.a.legs.values().any(|leg| leg.joins)
        && own.file.is_some_and(|file| file.crc == res_file::crc(&short_file(own)))
}

/// A copy whose file lacks a copy that was added since keeps that file, until it has quorum by it or another copy is
/// usable. While the new copy is marked as joining, [`meet_old`] applies instead.
///
/// Prevents: A goes down just as C is added. B is written, and fails. A returns with the new file, and forms a majority
/// with the empty C on stale data.
pub(in crate::plan) fn keep_voters(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let file = own.file.filter(|file| own.drbd.is_9() && !a.is_meta() && file.has_disk(own.leg.node_id))?;
    let others = Replica::copies(&here.world, a).filter(|copy| copy.on != here.me);
    let (listed, added): (Vec<_>, Vec<_>) = others.partition(|copy| file.has_disk(copy.leg.node_id));
    let other = listed.first().filter(|_| !added.is_empty())?;
    if !a.born || has_good_elsewhere(here, a) || a.legs.values().any(|leg| leg.joins) {
        return None;
    }

    let Some((resource, device)) = own.running() else {
        return own.has_all_lvs().then(|| Next::Do(by_old_file(own)));
    };
    let may_be_stale = device.disk == DiskState::UpToDate && resource.lacks_quorum();
    // An `adjust` that DRBD refused leaves links closed.
    may_be_stale.then(|| match resource.peers.values().any(Peer::is_standalone) {
        true => Next::Do(by_old_file(own)),
        false => Next::Wait(WaitsFor::InStep(other.on.clone())),
    })
}

/// While a copy joins, an original copy that is down, or isolated and without quorum, connects only to the other original
/// copies. That excludes clients, which count the copies that they reach. A connected one waits if it [has missed a
/// partition](has_missed_partition). The rule ends if [only the new copy is left](is_only_new_left).
///
/// Prevents: C joins A and B, but B never learns of it. A is partitioned, and B writes with T's vote. A then forms a
/// majority with C, and both sides are written.
pub(in crate::plan) fn meet_old(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let new = a.legs.values().find(|new| new.joins && is_original(leg))?;
    let (other, _) = a.legs.iter().find(|(on, leg)| *on != here.me && is_original(leg))?;
    if is_only_new_left(own, other) {
        return None;
    }

    let wait = Next::Wait(WaitsFor::InStep(other.clone()));
    if own.resource.is_some_and(|resource| !is_isolated(own, resource, new)) {
        return has_missed_partition(own, other).then_some(wait);
    }
    close_other_links(own).or_else(|| connect_originals(own)).or(Some(wait))
}

fn link<'a>(own: &Own<'a>, leg: &Leg) -> Option<&'a Peer> {
    own.resource?.peers.get(&leg.node_id)
}

fn close_other_links(own: &Own<'_>) -> Option<Next> {
    let is_open = |leg: &&Leg| !is_original(leg) && link(own, leg).is_some_and(Peer::is_connecting);
    let steps = Vec::from_iter(own.a.legs.values().filter(is_open).map(|leg| own.close_link(leg.node_id)));
    (!steps.is_empty()).then_some(Next::Do(steps))
}

/// Brings the copy up by the [`short_file`]. Closing links after `adjust` would be too late, since the first ones connect
/// before it ends. None: the copy only has to wait.
fn connect_originals(own: &Own<'_>) -> Option<Next> {
    let is_loaded =
        own.file.is_some_and(|file| file.adjusted) && (!needs_new_file(own) || has_short_file(own));
    let mut originals = own.a.legs.iter().filter(|(on, leg)| *on != own.here.me && is_original(leg));
    let is_connecting = originals.all(|(_, leg)| link(own, leg).is_some_and(|peer| !peer.is_standalone()));
    // Ending a Primary's link would outdate a copy.
    let is_used =
        own.resource.is_some_and(|it| it.has_primary() && it.peers.values().any(Peer::is_connected));
    let mut steps = lv_steps(own);
    if steps.is_empty() && is_loaded && is_connecting || is_used {
        return None;
    }
    if let Some(growth) = grow_to_meet(own).filter(|_| is_loaded) {
        return Some(growth);
    }

    // One step at a time: links may come up meanwhile, and `adjust` would end them.
    steps.push(match has_short_file(own) {
        false => Step::WriteConf { resource: own.name(), text: short_file(own) },
        true => Step::adjust(own.name(), forgotten(own)),
    });
    Some(Next::Do(steps))
}

/// The other original copy has lost its disk, and its kernel sees the new one UpToDate. The new copy must have quorum,
/// unless all kernels have counted it: then the lost disk cannot have been written alone.
fn is_only_new_left(own: &Own<'_>, other: &BoxName) -> bool {
    let Own { here, a, .. } = *own;
    let mut new = Replica::copies(&here.world, a).filter(|copy| copy.leg.joins);
    let other = Replica::of(&here.world, a, other).filter(|it| it.disk() == Some(DiskState::Diskless));
    let is_current = |new: &Replica<'_>| new.has_quorum() || new.leg.counted && new.is_up_to_date();
    other.is_some_and(|other| new.all(|new| is_current(&new) && other.sees_good(&new)))
}

/// It has no quorum, and is connected to no original copy. If its kernel counts the new copy, any link will do: it then
/// only waits for that copy to come up.
fn is_isolated(own: &Own<'_>, resource: &Resource, new: &Leg) -> bool {
    let counts_new = own.file.is_some_and(|file| is_counted(new, file, link(own, new)));
    let mut witnesses = own.a.legs.values().filter(|leg| counts_new || is_original(leg));
    resource.lacks_quorum() && !witnesses.any(|leg| link(own, leg).is_some_and(Peer::is_connected))
}

/// A kernel with this file and link counts the leg as what it is. The file may be ahead of the kernel, which then takes a
/// new copy for the tie-breaker that its box was before.
pub(in crate::plan) fn is_counted(leg: &Leg, file: &ConfFile, link: Option<&Peer>) -> bool {
    let has_copy = leg.pool.is_some();
    let knows = |peer: &Peer| file.adjusted || peer.device().is_some_and(|device| device.client != has_copy);
    file.has_disk(leg.node_id) == has_copy && link.is_some_and(|peer| !peer.is_standalone() && knows(peer))
}

/// An original copy is up here, and its kernel does not count the joining one yet.
pub(in crate::plan) fn is_new_to_kernel(own: &Own<'_>) -> bool {
    let is_known = |new: &Leg| own.file.is_some_and(|file| file.adjusted && file.has_disk(new.node_id));
    is_original(own.leg)
        && own.resource.is_some()
        && own.a.legs.values().any(|leg| leg.joins && !is_known(leg))
}

/// This kernel does not count the new copy yet, and shows a link as connected that the other original copy has lost.
fn has_missed_partition(own: &Own<'_>, other: &BoxName) -> bool {
    let me = own.replica();
    let is_one_sided = |other: Replica<'_>| {
        me.peer(&other).is_some_and(Peer::is_connected)
            && other.peer(&me).is_some_and(|it| !it.is_connected())
    };
    is_new_to_kernel(own) && Replica::of(&own.here.world, own.a, other).is_some_and(is_one_sided)
}

/// A new third leg of the cluster store gets no file while a known leader's kernel does not count it, or runs without quorum.
/// With more legs, old and new majorities overlap.
///
/// Prevents: the leader A still runs by a file for two, without quorum. It is partitioned, and B and C elect a second leader.
pub(in crate::plan) fn follow_leader(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    let has_joined = own.file.is_some_and(|file| file.has_disk(leg.node_id) == leg.pool.is_some());
    if !a.is_meta() || !drbd.is_9() || a.legs.len() != 3 || has_joined || leg.had_copy {
        return None;
    }

    let leader = here.report.leader.as_ref().filter(|name| *name != here.me)?;
    // A daemon that has just started has not read its files yet.
    let report = here.world.reports.get(leader).filter(|report| report.conf != Known::default())?;
    let file = report.conf.known().and_then(|files| files.get(&a.resource));
    let link = report.peer(&a.resource, leg.node_id);
    let counts = file.is_some_and(|file| file.majority && is_counted(leg, file, link));
    (!counts).then(|| Next::Wait(WaitsFor::InStep(leader.clone())))
}
