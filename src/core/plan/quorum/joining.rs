//! DRBD 9: while a third copy [joins](Leg::joins), one that was away links to nobody but the other old copy.
//!
//! That one may not know of the third, and may have gone on with the tie-breaker, or after that alone. Links to
//! clients wait, too: these count the copies that they reach.

use crate::core::{
    model::{
        drbd::{
            DiskState, Peer, Resource,
            res_file::{self, ConfFile},
        },
        intent::Leg,
        report::Known,
        step::Step,
        values::names::BoxName,
    },
    plan::{
        growth::grow_to_meet,
        here::{Own, forgotten, has_good_elsewhere, is_stale},
        lvs::{by_old_file, lv_steps},
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

fn is_old(leg: &Leg) -> bool {
    leg.pool.is_some() && !leg.joins
}

/// The .res file with links to old copies only.
fn short_file(own: &Own<'_>) -> String {
    let others = own.a.legs.iter().filter(|(_, leg)| !is_old(leg)).map(|(on, _)| on);
    res_file::without_links(&own.here.conf(own.a, own.drbd), &others.collect::<Vec<_>>())
}

/// That is the one here. It came from this box's own intent, so it needs no leader to get its links back.
pub(in crate::core::plan) fn has_short_file(own: &Own<'_>) -> bool {
    own.a.legs.values().any(|leg| leg.joins)
        && own.file.is_some_and(|file| file.crc == res_file::crc(&short_file(own)))
}

/// DRBD 9: a copy was added as this box went away, and the box that went on may have been written alone. By
/// the new file this copy and the empty one would be a majority: first it needs one by the old file.
pub(in crate::core::plan) fn keep_voters(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, .. } = *own;
    let file = own.file.filter(|file| own.drbd.is_9() && !a.is_meta() && file.has_disk(own.leg.node_id))?;
    let copies = || Replica::copies(&here.world, a).filter(|copy| copy.on != here.me);
    copies().find(|copy| !file.has_disk(copy.leg.node_id))?;
    let other = copies().find(|copy| file.has_disk(copy.leg.node_id))?;
    // While a copy joins, `meet_old` holds this one back instead.
    if !a.born || has_good_elsewhere(here, a) || a.legs.values().any(|leg| leg.joins) {
        return None;
    }
    let Some((resource, device)) = own.running() else {
        return own.lvs.as_ref().is_ok_and(|lvs| lvs.make.is_empty()).then(|| Next::Do(by_old_file(own)));
    };
    let is_unsure = device.disk == DiskState::UpToDate && device.quorum == Some(false);
    // An `adjust` that DRBD refused leaves links closed.
    let is_closed = resource.peers.values().any(|peer| peer.is_to_be_switched(true));
    is_unsure.then(|| match is_closed {
        true => Next::Do(by_old_file(own)),
        false => Next::Wait(WaitsFor::InStep(other.on.clone())),
    })
}

/// Open links are closed. Where `adjust` is due, it gets a file without them: to close them afterwards would be
/// too late, since the first ones stand before it ends.
pub(in crate::core::plan) fn meet_old(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let new = a.legs.values().find(|new| new.joins && is_old(leg))?;
    let (old, _) = a.legs.iter().find(|(on, leg)| *on != here.me && is_old(leg))?;
    if is_only_new_left(own, old) {
        return None;
    }
    if own.resource.is_some_and(|resource| !was_away(own, resource, new)) {
        return has_not_noticed(own, old).then(|| Next::Wait(WaitsFor::InStep(old.clone())));
    }
    let link = |leg: &Leg| own.resource?.peers.get(&leg.node_id);
    let is_open = |leg: &&Leg| link(leg).is_some_and(|peer| peer.is_to_be_switched(false));
    let close = |leg: &Leg| Step::Link { resource: own.name(), node_id: leg.node_id, on: false };
    let steps: Vec<_> = a.legs.values().filter(|leg| !is_old(leg)).filter(is_open).map(close).collect();
    if !steps.is_empty() {
        return Some(Next::Do(steps));
    }
    let is_written = own.file.is_some_and(|file| file.adjusted) && (!is_stale(own) || has_short_file(own));
    let mut to_old = a.legs.iter().filter(|(on, leg)| *on != here.me && is_old(leg));
    let seeks = to_old.all(|(_, leg)| link(leg).is_some_and(|peer| !peer.is_to_be_switched(true)));
    // To end a link of a Primary would outdate a copy.
    let is_used = own.resource.is_some_and(|r| r.has_primary() && r.peers.values().any(Peer::is_connected));
    let mut steps = lv_steps(own);
    if steps.is_empty() && is_written && seeks || is_used {
        return Some(Next::Wait(WaitsFor::InStep(old.clone())));
    }
    if let Some(larger) = grow_to_meet(own).filter(|_| is_written) {
        return Some(larger);
    }
    // One at a time: links may have come up meanwhile, and `adjust` would end them.
    steps.push(match has_short_file(own) {
        false => Step::WriteConf { resource: own.name(), text: short_file(own) },
        true => Step::adjust(own.name(), forgotten(own)),
    });
    Some(Next::Do(steps))
}

/// The other old copy has lost its disk, and its box sees that the new one is good: only that is left to meet. Once
/// all have counted the new one it needs no quorum for that, since the lost disk was not written alone.
fn is_only_new_left(own: &Own<'_>, old: &BoxName) -> bool {
    let Own { here, a, .. } = *own;
    let mut new = Replica::copies(&here.world, a).filter(|copy| copy.leg.joins);
    let old = Replica::of(&here.world, a, old).filter(|old| old.disk() == Some(DiskState::Diskless));
    let is_good = |new: &Replica<'_>| new.has_quorum() || new.leg.counted && new.is_up_to_date();
    old.is_some_and(|old| new.all(|new| is_good(&new) && old.sees_good(&new)))
}

/// It has no quorum, and meets no old copy. Not so one that counts the new copy and has kept some link: that only
/// waits for the new copy to come up.
fn was_away(own: &Own<'_>, resource: &Resource, new: &Leg) -> bool {
    let link = |leg: &Leg| resource.peers.get(&leg.node_id);
    let counts_new = own.file.is_some_and(|file| is_counted(new, file, link(new)));
    let mut witnesses = own.a.legs.values().filter(|leg| counts_new || is_old(leg));
    resource.lacks_quorum() && !witnesses.any(|leg| link(leg).is_some_and(Peer::is_connected))
}

/// A kernel with this file and this link counts the leg as what it is. The file may be ahead of the kernel, which
/// then takes a new copy for the tie-breaker that was on its box.
pub(in crate::core::plan) fn is_counted(leg: &Leg, file: &ConfFile, link: Option<&Peer>) -> bool {
    let has_copy = leg.pool.is_some();
    let knows = |peer: &Peer| file.adjusted || peer.device().is_some_and(|device| device.client != has_copy);
    file.has_disk(leg.node_id) == has_copy
        && link.is_some_and(|peer| !peer.is_to_be_switched(true) && knows(peer))
}

/// An old copy is up here, and its kernel does not count the one that joins yet.
pub(in crate::core::plan) fn is_new_to_kernel(own: &Own<'_>) -> bool {
    let is_known = |new: &Leg| own.file.is_some_and(|file| file.adjusted && file.has_disk(new.node_id));
    is_old(own.leg) && own.resource.is_some() && own.a.legs.values().any(|leg| leg.joins && !is_known(leg))
}

/// The kernel does not count the new copy yet, and calls a link to the other old one connected that is down there.
fn has_not_noticed(own: &Own<'_>, old: &BoxName) -> bool {
    let Own { here, a, leg, .. } = *own;
    let me = Replica::new(&here.world, a, here.me, leg);
    let is_one_sided = |old: Replica<'_>| {
        me.peer(&old).is_some_and(Peer::is_connected) && old.peer(&me).is_some_and(|it| !it.is_connected())
    };
    is_new_to_kernel(own) && Replica::of(&here.world, a, old).is_some_and(is_one_sided)
}

/// DRBD 9: a third part of the cluster's own state and the second would elect a leader beside the old one, as long
/// as that one's kernel does not count the third. From three on, old and new majorities overlap.
pub(in crate::core::plan) fn follow_leader(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    let is_mine = |file: &ConfFile| file.has_disk(leg.node_id) == leg.pool.is_some();
    if !a.is_meta() || !drbd.is_9() || a.legs.len() != 3 || own.file.is_some_and(is_mine) || leg.had_copy {
        return None;
    }
    let leader = here.report.leader.as_ref().filter(|name| *name != here.me)?;
    // The released version tells nothing of its files.
    let there = here.world.reports.get(leader).filter(|there| there.conf != Known::default())?;
    let file = there.conf.known().and_then(|files| files.get(&a.resource));
    let link = there.peer(&a.resource, leg.node_id);
    let counts = file.is_some_and(|file| file.majority && is_counted(leg, file, link));
    (!counts).then(|| Next::Wait(WaitsFor::InStep(leader.clone())))
}
