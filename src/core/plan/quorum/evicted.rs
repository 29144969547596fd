//! DRBD 9: a box that was removed or given up while it was away may come back with its old .res file. It has a vote
//! with each copy whose kernel has not dropped it yet.
//!
//! Old and new majorities have a copy in common only as long as no other vote is added.

use crate::core::{
    model::{
        drbd::{ConnectionState, DiskState, Peer, Resource, res_file::ConfFile},
        intent::{Assignment, Removal},
        step::Step,
        values::names::BoxName,
    },
    plan::{
        here::{Here, Own, can_attach, has_good_elsewhere},
        lvs::by_old_file,
        waits::{Next, WaitsFor},
    },
    world::replica::Replica,
};

/// A new tie-breaker would keep the quorum of one copy, and the box that was left out that of the other. Those who
/// are not heard count by their last words.
pub(in crate::core::plan) fn vote_last(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, drbd, .. } = *own;
    if !drbd.is_9() || leg.pool.is_some() || own.file.is_some() || a.gone.is_empty() {
        return None;
    }
    let (world, all) = (&here.world, here.world.intent.with_leaving(a));
    let is_down = |on: BoxName| {
        let resources = world.current(&on).and_then(|report| report.drbd.known());
        resources.is_some_and(|resources| !resources.contains_key(&a.resource))
    };
    let may_vote = |(id, peer): (&u8, &Peer)| {
        let on = peer.name.as_deref().and_then(|name| BoxName::new(name).ok());
        !all.legs.values().any(|leg| leg.node_id == *id) && !on.is_some_and(is_down)
    };
    let may_count = |copy: &Replica<'_>| {
        let resources = world.reports.get(copy.on).and_then(|report| report.drbd.known());
        resources.is_none_or(|all| all.get(&a.resource).is_some_and(|it| it.peers.iter().any(may_vote)))
    };
    Replica::copies(world, a).find(may_count).map(|copy| Next::Wait(WaitsFor::Told(copy.on.clone())))
}

/// Of an even number of copies, half can go on with the tie-breakers. So the copy here drops one that was
/// [left out](Assignment::left_out) only after these have, and only if it still has its quorum then.
pub(in crate::core::plan) fn drop_last(own: &Own<'_>) -> Option<Next> {
    let Own { here, a, leg, .. } = *own;
    let file = own.file.filter(|file| can_tie(file))?;
    let (on, id) = a.left_out().find(|(_, id)| file.has_disk(*id))?;
    let is_made = own.lvs.as_ref().is_ok_and(|lvs| lvs.make.is_empty());
    if leg.pool.is_none() || !file.has_disk(leg.node_id) || !is_made || a.goes_on_with().is_some() {
        return None;
    }
    let me = Replica::new(&here.world, a, here.me, leg);
    if !me.has_quorum() && !has_good_elsewhere(here, a) {
        let is_due = own.resource.is_none_or(|it| it.peers.values().any(is_closed)) || can_attach(own);
        return Some(if is_due {
            Next::Do(by_old_file(own))
        } else {
            Next::Wait(WaitsFor::Newest(on.clone()))
        });
    }
    if depends_on(&me, id)
        && may_go_on(&me, on, id)
        && let Some(next) = shut_out(own, on, id)
    {
        return Some(next);
    }
    // One that has never come up waits for this copy: see `vote_last`.
    let is_new = |voter: &Replica<'_>| {
        let files = voter.report().and_then(|report| report.drbd.known().and(report.conf.known()));
        voter.resource().is_none() && files.is_some_and(|files| !files.contains_key(&a.resource))
    };
    let (untold, told): (Vec<_>, Vec<_>) =
        voters(&me).partition(|voter| may_count(voter, id) && !is_new(voter));
    let voter = untold.first().filter(|_| me.has_quorum() && untold.len() > told.len())?;
    Some(Next::Wait(WaitsFor::Told(voter.on.clone())))
}

/// The copy that was left out on that box, with this node id, could keep a quorum when `me` drops it. For that it needs
/// most of its tie-breakers, among which may be one that was given up or removed.
fn may_go_on(me: &Replica<'_>, on: &BoxName, id: u8) -> bool {
    let (a, Some(mine)) = (me.a, me.resource()) else { return true };
    // One that is Outdated cannot go on, whoever votes for it.
    if mine.peers.get(&id).and_then(Peer::disk) == Some(DiskState::Outdated) {
        return false;
    }
    let report = me.world.current(on);
    if let Some(there) = report.and_then(|report| report.resource(&a.resource)) {
        return most_voters(there, |peer| !is_closed(peer));
    }
    // A box that missed its disk has removed its file, and will never come up again.
    let files = report.and_then(|report| report.drbd.known().and(report.conf.known()));
    // If no other leg has ever gone, its tie-breakers are those of `me`.
    let have_dropped = voters(me).filter(|voter| !may_count(voter, id)).count();
    let lacks_voters =
        a.gone.len() == 1 && have_dropped * 2 > mine.peers.values().filter(|it| is_client(it)).count();
    files.is_none_or(|files| files.contains_key(&a.resource)) && !lacks_voters
}

/// What is due before such a copy is dropped. A quorum beside a peer that is away means that DRBD knows it to have none
/// (`calc_quorum` in drbd_state.c). It would get one by connecting, so the link is closed first. A link that is just
/// breaking says nothing: DRBD tells of the quorum in a later line.
fn shut_out(own: &Own<'_>, on: &BoxName, node_id: u8) -> Option<Next> {
    let link =
        own.here.report.peer(&own.a.resource, node_id).filter(|_| own.here.world.current(on).is_none());
    match link.map(|peer| peer.connection) {
        Some(ConnectionState::StandAlone) => None,
        Some(ConnectionState::Connecting) => {
            Some(Next::Do(vec![Step::Link { resource: own.name(), node_id, on: false }]))
        }
        Some(_) | None => Some(Next::Wait(WaitsFor::Down(on.clone()))),
    }
}

/// The legs that only vote, and that the kernel of this copy has a link for.
fn voters<'a>(me: &Replica<'a>) -> impl Iterator<Item = Replica<'a>> {
    Replica::all(&me.world, me.a).filter(|it| it.leg.only_votes() && me.peer(it).is_some())
}

/// This box's copy was left out: those that stay, and have not dropped it yet. See [`drop_last`].
pub(in crate::core::plan) fn still_counting<'a>(
    here: &Here<'a>,
    a: &'a Assignment,
    removal: &Removal,
) -> impl Iterator<Item = Replica<'a>> + use<'a> {
    let is_left_out = |id: &u8| a.goes_on_with().is_none() && a.left_out().any(|(_, left)| left == *id);
    let id = removal.had_node_id.filter(is_left_out);
    Replica::copies(&here.world, a).filter(move |copy| id.is_some_and(|id| may_count(copy, id)))
}

/// One of them has lost its quorum, or would without the copy here: they meet by the old files.
pub(in crate::core::plan) fn is_awaited(here: &Here<'_>, a: &Assignment, removal: &Removal) -> bool {
    let file = here.report.conf.known().and_then(|files| files.get(&removal.resource));
    let is_attached = |copy: Replica<'_>| copy.has_data() || copy.disk() == Some(DiskState::Inconsistent);
    let is_missed = || still_counting(here, a, removal).any(is_attached) && !has_good_elsewhere(here, a);
    file.zip(removal.had_node_id).is_some_and(|(file, id)| can_tie(file) && file.has_disk(id))
        && Replica::new(&here.world, a, here.me, &removal.leg).has_disk()
        && (is_missed() || holds_quorum(here, a, removal))
}

/// What is due for a copy that [`is_awaited`]. It links to copies only: with a tie-breaker it could go on alone.
pub(in crate::core::plan) fn meet(name: &str, up: Option<&Resource>) -> Option<Vec<Step>> {
    let Some(up) = up.filter(|up| up.peers.values().all(|peer| is_client(peer) || !is_closed(peer))) else {
        return Some(vec![Step::adjust(name.to_owned(), Vec::new())]);
    };
    let open = up.peers.iter().filter(|(_, peer)| is_client(peer) && peer.is_to_be_switched(false));
    let close = open.map(|(id, _)| Step::Link { resource: name.to_owned(), node_id: *id, on: false });
    Some(close.collect::<Vec<_>>()).filter(|steps| !steps.is_empty())
}

/// Of an even number of copies, one that stays has its quorum only with the one that was left out. That is then
/// dropped while it is up.
pub(in crate::core::plan) fn holds_quorum(here: &Here<'_>, a: &Assignment, removal: &Removal) -> bool {
    still_counting(here, a, removal).any(|copy| removal.had_node_id.is_some_and(|id| depends_on(&copy, id)))
}

/// The copy has a quorum. Without the one that has this node id it would have half of the votes, and lose the tie.
fn depends_on(copy: &Replica<'_>, id: u8) -> bool {
    let Some(resource) = copy.resource().filter(|_| copy.has_quorum()) else { return false };
    let others = resource.peers.iter().filter(|(other, peer)| **other != id && !is_client(peer));
    let there = others.clone().filter(|(_, peer)| peer.is_connected()).count() + 1;
    there * 2 == others.count() + 2 && !most_voters(resource, Peer::is_connected)
}

/// That is so of most links to boxes without a copy.
fn most_voters(resource: &Resource, is: impl Fn(&Peer) -> bool) -> bool {
    let voters = resource.peers.values().filter(|peer| is_client(peer));
    voters.clone().filter(|peer| is(peer)).count() * 2 > voters.count()
}

fn is_client(peer: &Peer) -> bool {
    peer.device().is_some_and(|device| device.client)
}

/// Half of the copies in it can have a quorum.
fn can_tie(file: &ConfFile) -> bool {
    file.majority && file.disks.count_ones().is_multiple_of(2)
}

fn is_closed(peer: &Peer) -> bool {
    peer.is_to_be_switched(true)
}

/// By its box's last word, the leg's kernel has a link for this node id, or it is not up.
fn may_count(leg: &Replica<'_>, id: u8) -> bool {
    let resource = leg.world.reports.get(leg.on).and_then(|report| report.resource(&leg.a.resource));
    resource.is_none_or(|resource| resource.peers.contains_key(&id))
}
