//! DRBD 9: a box that was evicted or removed while it was away may return with its old `.res` file. It still has a vote
//! with each copy whose kernel has not dropped it. The assignment lists such a copy as [left out](Assignment::left_out).
//!
//! Old and new majorities share a copy only as long as no other vote is added.

use holdfast_model::{
    drbd::{ConnectionState, DiskState, Peer, Resource, res_file::ConfFile},
    intent::{Assignment, Removal},
    step::Step,
    values::names::BoxName,
};

use crate::{
    plan::{
        here::{Here, Own, can_attach, has_good_elsewhere},
        lvs::by_old_file,
        waits::{Next, WaitsFor},
    },
    world::{World, replica::Replica},
};

/// A new diskless leg stays down while the kernel of any copy may still count a removed leg. An unreachable box counts by
/// its last report.
///
/// Prevents: of three copies, A is evicted and T is added. B has not dropped A, and has quorum with it. C has dropped A,
/// and keeps quorum with T. Both sides are written.
pub(in crate::plan) fn vote_last(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    let is_new_voter = leg.pool.is_none() && own.file.is_none();
    if !drbd.is_9() || !is_new_voter || a.gone.is_empty() {
        return None;
    }

    let all = here.world.intent.with_leaving(a);
    let untold = Replica::copies(&here.world, a).find(|copy| may_count_removed_leg(copy, &all))?;
    Some(Next::Wait(WaitsFor::Told(untold.on.clone())))
}

/// By its last report, the copy's kernel has a peer that is not in `all`, and is not known to be down.
fn may_count_removed_leg(copy: &Replica<'_>, all: &Assignment) -> bool {
    let Some(resources) = copy.world.reports.get(copy.on).and_then(|report| report.drbd.known()) else {
        return true;
    };
    let mut peers = resources.get(&all.resource).into_iter().flat_map(|it| &it.peers);
    peers.any(|(id, peer)| {
        !all.legs.values().any(|leg| leg.node_id == *id) && !is_known_down(&copy.world, peer, &all.resource)
    })
}

fn is_known_down(world: &World<'_>, peer: &Peer, resource: &str) -> bool {
    let on = peer.name.as_deref().and_then(|name| BoxName::new(name).ok());
    let resources = on.and_then(|on| world.current(&on)?.drbd.known());
    resources.is_some_and(|all| !all.contains_key(resource))
}

/// A copy whose file has an even number of copies, among them one that was left out, keeps that file until:
///
/// 1. it has quorum by that file, or another copy is usable;
/// 2. the left-out copy cannot keep a quorum of its own;
/// 3. half of the tie-breakers have dropped that copy.
///
/// Prevents: A is evicted while it is away. It returns before B and T have dropped it, and writes with T's vote while B
/// is partitioned. Then B drops A, and serves stale data.
pub(in crate::plan) fn drop_last(own: &Own<'_>) -> Option<Next> {
    let Own { a, leg, .. } = *own;
    let file = own.file.filter(|file| can_tie(file))?;
    let (on, id) = a.left_out().find(|(_, id)| file.has_disk(*id))?;
    let has_copy = leg.pool.is_some() && file.has_disk(leg.node_id) && own.has_all_lvs();
    if !has_copy || a.goes_on_with().is_some() {
        return None;
    }

    await_old_quorum(own, on).or_else(|| shut_out(own, on, id)).or_else(|| await_tie_breakers(own, id))
}

/// Without any quorum, the left-out copy on `on` may be the newest. The two meet by their old files.
fn await_old_quorum(own: &Own<'_>, on: &BoxName) -> Option<Next> {
    if own.replica().has_quorum() || has_good_elsewhere(own.here, own.a) {
        return None;
    }
    let needs_adjust =
        own.resource.is_none_or(|it| it.peers.values().any(Peer::is_standalone)) || can_attach(own);
    Some(if needs_adjust { Next::Do(by_old_file(own)) } else { Next::Wait(WaitsFor::Newest(on.clone())) })
}

/// This copy's quorum depends on the left-out one, which could keep a quorum too. If that is reachable, it goes down first.
///
/// Otherwise, a quorum beside an absent peer means that DRBD knows it to have none (`calc_quorum` in drbd_state.c). It
/// would gain one by connecting, so the link is closed. A link that is just breaking proves nothing, because DRBD reports
/// the quorum in a later event.
fn shut_out(own: &Own<'_>, on: &BoxName, node_id: u8) -> Option<Next> {
    let me = own.replica();
    if !depends_on(&me, node_id) || !may_keep_quorum(&me, on, node_id) {
        return None;
    }

    let is_away = own.here.world.current(on).is_none();
    match own.here.report.peer(&own.a.resource, node_id).filter(|_| is_away).map(|peer| peer.connection) {
        Some(ConnectionState::StandAlone) => None,
        Some(ConnectionState::Connecting) => Some(Next::Do(vec![own.close_link(node_id)])),
        Some(_) | None => Some(Next::Wait(WaitsFor::Down(on.clone()))),
    }
}

/// Most tie-breakers could still vote for the copy with this node id.
fn await_tie_breakers(own: &Own<'_>, node_id: u8) -> Option<Next> {
    let me = own.replica();
    let (untold, told): (Vec<_>, Vec<_>) =
        tie_breakers(&me).partition(|voter| may_count(voter, node_id) && !has_never_run(voter));
    let voter = untold.first().filter(|_| me.has_quorum() && untold.len() > told.len())?;
    Some(Next::Wait(WaitsFor::Told(voter.on.clone())))
}

/// Such a leg waits for the copies in turn: see [`vote_last`].
fn has_never_run(voter: &Replica<'_>) -> bool {
    voter.resource().is_none() && is_known_without_file(&voter.world, voter.on, &voter.a.resource)
}

fn is_known_without_file(world: &World<'_>, on: &BoxName, resource: &str) -> bool {
    let files = world.current(on).and_then(|report| report.drbd.known().and(report.conf.known()));
    files.is_some_and(|files| !files.contains_key(resource))
}

/// The left-out copy on `on` could keep a quorum after `me` has dropped it. That needs most of its own tie-breakers, which
/// may include evicted or removed ones.
fn may_keep_quorum(me: &Replica<'_>, on: &BoxName, node_id: u8) -> bool {
    let (a, Some(mine)) = (me.a, me.resource()) else { return true };
    // An Outdated copy cannot continue, whoever votes for it.
    if mine.peers.get(&node_id).and_then(Peer::disk) == Some(DiskState::Outdated) {
        return false;
    }
    if let Some(theirs) = me.world.current(on).and_then(|report| report.resource(&a.resource)) {
        return most_diskless_peers(theirs, |peer| !peer.is_standalone());
    }

    // If no other leg was ever removed, it has the same tie-breakers as `me`.
    let have_dropped = tie_breakers(me).filter(|voter| !may_count(voter, node_id)).count();
    let all = mine.peers.values().filter(|peer| peer.is_client()).count();
    let lacks_voters = a.gone.len() == 1 && have_dropped * 2 > all;
    // A box that missed its disk has removed its file, and never comes up again.
    !lacks_voters && !is_known_without_file(&me.world, on, &a.resource)
}

/// The voting diskless legs that this copy's kernel has as peers.
fn tie_breakers<'a>(me: &Replica<'a>) -> impl Iterator<Item = Replica<'a>> {
    Replica::all(&me.world, me.a).filter(|it| it.leg.only_votes() && me.peer(it).is_some())
}

/// If this box's copy was left out: the remaining copies that have not dropped it yet. See [`drop_last`].
pub(in crate::plan) fn still_counting<'a>(
    here: &Here<'a>,
    a: &'a Assignment,
    removal: &Removal,
) -> impl Iterator<Item = Replica<'a>> + use<'a> {
    let is_left_out = |id: &u8| a.goes_on_with().is_none() && a.left_out().any(|(_, left)| left == *id);
    let id = removal.had_node_id.filter(is_left_out);
    Replica::copies(&here.world, a).filter(move |copy| id.is_some_and(|id| may_count(copy, id)))
}

/// A remaining copy has no quorum, or would have none without the left-out copy on this box.
pub(in crate::plan) fn is_awaited(here: &Here<'_>, a: &Assignment, removal: &Removal) -> bool {
    let file = here.report.conf.known().and_then(|files| files.get(&removal.resource));
    let can_come_up =
        file.zip(removal.had_node_id).is_some_and(|(file, id)| can_tie(file) && file.has_disk(id))
            && Replica::new(&here.world, a, here.me, &removal.leg).has_disk();

    let is_attached = |copy: Replica<'_>| copy.has_data() || copy.disk() == Some(DiskState::Inconsistent);
    let is_missed = still_counting(here, a, removal).any(is_attached) && !has_good_elsewhere(here, a);
    can_come_up && (is_missed || holds_quorum(here, a, removal))
}

/// The steps for a copy that [`is_awaited`]. It connects only to copies, since a tie-breaker would let it continue alone.
pub(in crate::plan) fn meet(name: &str, up: Option<&Resource>) -> Vec<Step> {
    let Some(up) = up.filter(|up| up.peers.values().all(|peer| peer.is_client() || !peer.is_standalone()))
    else {
        return vec![Step::adjust(name.to_owned(), Vec::new())];
    };

    let open = up.peers.iter().filter(|(_, peer)| peer.is_client() && peer.is_connecting());
    open.map(|(id, _)| Step::Link { resource: name.to_owned(), node_id: *id, on: false }).collect()
}

/// A remaining copy has quorum only with the left-out one, so it drops that while it is up.
pub(in crate::plan) fn holds_quorum(here: &Here<'_>, a: &Assignment, removal: &Removal) -> bool {
    still_counting(here, a, removal).any(|copy| removal.had_node_id.is_some_and(|id| depends_on(&copy, id)))
}

/// The copy has quorum. Without the peer with this node id it would have half of the votes, and lose the tie.
fn depends_on(copy: &Replica<'_>, node_id: u8) -> bool {
    let Some(resource) = copy.resource().filter(|_| copy.has_quorum()) else { return false };
    let others = resource.peers.iter().filter(|(id, peer)| **id != node_id && !peer.is_client());
    let votes = others.clone().filter(|(_, peer)| peer.is_connected()).count() + 1;
    let voters = others.count() + 2;
    votes * 2 == voters && !most_diskless_peers(resource, Peer::is_connected)
}

fn most_diskless_peers(resource: &Resource, are: impl Fn(&Peer) -> bool) -> bool {
    let diskless = resource.peers.values().filter(|peer| peer.is_client());
    diskless.clone().filter(|peer| are(peer)).count() * 2 > diskless.count()
}

/// By this file, half of the copies can have quorum.
fn can_tie(file: &ConfFile) -> bool {
    file.majority && file.disks.count_ones().is_multiple_of(2)
}

/// By its last report, the leg's kernel has a peer with this node id. A leg that is down may come up with one.
fn may_count(leg: &Replica<'_>, node_id: u8) -> bool {
    let resource = leg.world.reports.get(leg.on).and_then(|report| report.resource(&leg.a.resource));
    resource.is_none_or(|resource| resource.peers.contains_key(&node_id))
}
