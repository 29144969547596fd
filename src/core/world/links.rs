//! All legs of a resource together: are they there, good and connected, and is the newest copy among them.

use holdfast_model::{
    drbd::{DiskState, DrbdVersion, Peer, Role, fence, vote::majority},
    intent::{Assignment, Intent},
    layout,
    report::Report,
    values::names::BoxName,
};

use super::{World, replica::Replica};

/// A first copy is there once the daemon that makes it is through with it: before that nobody can open it.
pub(crate) fn has_up_to_date(world: &World<'_>, a: &Assignment) -> bool {
    let is_made = |copy: &Replica<'_>| copy.resource().is_some_and(|resource| !resource.only_by_daemon);
    Replica::copies(world, a).any(|copy| copy.is_up_to_date() && is_made(&copy))
}

/// The first copy was made, and lost its disk before a leader heard of it. It may have been written. The last word of
/// a box that is not heard may be of an earlier volume with this name.
pub(crate) fn has_lost_first_copy(world: &World<'_>, a: &Assignment) -> bool {
    let is_lost = |copy: &Replica<'_>| copy.is_heard() && copy.was_lost_alone() && !copy.has_disk();
    Replica::copies(world, a).any(|copy| is_lost(&copy) && !has_namesake(world.intent, a, copy.on))
}

/// That box has yet to remove another volume of this name. What it keeps by the name may be of that one.
pub(crate) fn has_namesake(intent: &Intent, a: &Assignment, on: &BoxName) -> bool {
    intent.removals.values().any(|order| &order.on == on && order.resource == a.resource && order.id != a.id)
}

/// All legs are there, UpToDate and connected to each other, and to nobody else. Only then may another join:
/// on DRBD 9 a new one that is not there yet counts for the quorum, and so does one that was not forgotten
/// yet; with a second one away the Primary would lose it.
pub fn is_whole(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    has_no_strangers(world, a, drbd) && is_linked(world, a, drbd)
}

/// No leg that leaves is still connected to those that stay.
pub(crate) fn has_no_strangers(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    if world.intent.removals_of(&a.id).any(|(_, removal)| removal.is_linked()) {
        return false;
    }
    let is_leg = |id: &u8| a.legs.values().any(|leg| leg.node_id == *id);
    let known = Replica::all(world, a).filter_map(|leg| leg.resource());
    let mut peers = known.flat_map(|resource| resource.peers.keys());
    !drbd.is_9() || peers.all(is_leg)
}

/// All legs are there, UpToDate and connected to each other; but see [`may_miss`].
pub fn is_linked(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    is_connected(world, a, drbd) && Replica::copies(world, a).all(|copy| copy.is_up_to_date())
}

/// The same, whatever their disks say.
pub(crate) fn is_connected(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    a.born && are_connected(Replica::all(world, a).filter(|leg| !may_miss(leg)).collect(), drbd)
}

/// DRBD 9: some boxes are off, and the others are connected and have a quorum. A client can join them, as after the
/// failover of a virtual machine: a new diskless peer counts only once it has connected (`__calc_quorum_with_disk` in
/// drbd_state.c). Two copies without a third leg have no quorum that could be trusted.
pub(crate) fn is_connected_majority(world: &World<'_>, a: &Assignment, drbd: DrbdVersion) -> bool {
    let there: Vec<_> =
        Replica::all(world, a).filter(|leg| leg.is_heard() || leg.runs_without_daemon()).collect();
    a.born
        && (a.legs.len() > 2 || a.replicas().count() == 1)
        && !a.legs.values().any(|leg| leg.joins || leg.had_copy)
        && there.iter().any(Replica::has_quorum)
        && are_connected(there, drbd)
}

fn are_connected(there: Vec<Replica<'_>>, drbd: DrbdVersion) -> bool {
    there.iter().all(|one| {
        let Some((resource, _)) = one.running() else { return false };
        let linked = |id: &u8| resource.peers.get(id).is_some_and(Peer::is_connected);
        // Two without a replica have no connection: see `res_file`.
        let minds = |other: &&Replica<'_>| {
            let has_copy = other.has_copy() || one.has_copy();
            other.leg.node_id != one.leg.node_id && has_copy
        };
        !drbd.is_9() || there.iter().filter(minds).all(|other| linked(&other.leg.node_id))
    })
}

/// A client that is off, or an evicted tie-breaker, holds nothing up where there are two replicas or more: it
/// might for ever. DRBD's quorum counts replicas, and asks the legs without one only when just half of those are
/// left. As long as all replicas are connected, nobody asks them, and one that joins and is not there yet is
/// no half of three. What is missing is what breaks the tie if a replica is lost, too; it is missing whether
/// or not anything changes meanwhile. The box is told of all changes when it is back. One whose kernel goes
/// on without its daemon cannot be told, and is waited for.
fn may_miss(leg: &Replica<'_>) -> bool {
    let is_optional = || {
        let volume = leg.world.intent.volume_of(leg.a);
        volume
            .is_some_and(|it| it.clients.contains(leg.on) || leg.leg.detached || leg.world.is_evicted(leg.on))
    };
    let off = || !leg.is_heard() && !leg.runs_without_daemon();
    !leg.has_copy() && leg.a.replicas().count() > 1 && off() && is_optional()
}

/// DRBD 9: each copy says that all others are good. One that saw another Inconsistent last has it as outdated in
/// its metadata, and needs no vote of it when it comes up again.
pub(crate) fn see_each_other(world: &World<'_>, a: &Assignment) -> bool {
    let copies = || Replica::copies(world, a);
    copies().all(|one| copies().all(|other| other.on == one.on || one.sees_good(&other)))
}

/// By their boxes' last words, the kernels of all other copies have a link for the one that
/// [joins](holdfast_model::intent::Leg::joins), and know that it has a disk.
pub(crate) fn count_new(world: &World<'_>, a: &Assignment) -> bool {
    let counts = |old: &Replica<'_>, id: u8| {
        let report = world.reports.get(old.on)?;
        let file = report.conf.known()?.get(&a.resource)?;
        Some(file.adjusted && file.has_disk(id) && report.peer(&a.resource, id).is_some())
    };
    let (new, old): (Vec<_>, Vec<_>) = Replica::copies(world, a).partition(|copy| copy.leg.joins);
    new.iter().all(|new| old.iter().all(|old| counts(old, new.leg.node_id) == Some(true)))
}

/// Each copy that joins is good and has a quorum. Every other copy sees that, or cannot have a quorum of its own:
/// it has counted the new copy, it is connected to nobody, and half of those that break a tie are on this side. One
/// that never counted it may have kept its quorum by the tie-breaker before that came back, and keeps it alone.
pub(crate) fn have_joined(world: &World<'_>, a: &Assignment) -> bool {
    let voters = || Replica::all(world, a).filter(|leg| leg.leg.only_votes());
    Replica::copies(world, a).filter(|copy| copy.leg.joins).all(|new| {
        let is_held = voters().filter(|voter| voter.sees_good(&new)).count() * 2 >= voters().count();
        let is_out =
            |old: &Replica<'_>| new.leg.counted && is_held && !old.runs_without_daemon() && !old.has_quorum();
        let mut old = Replica::copies(world, a).filter(|old| old.on != new.on);
        new.has_quorum() && old.all(|old| old.sees_good(&new) || is_out(&old))
    })
}

/// The box whose copy is lost and may be the newest, if no other box uses the resource.
pub fn newest_is_lost<'a>(world: &World<'a>, a: &'a Assignment) -> Option<&'a BoxName> {
    let is_primary = |leg: &Replica<'_>| leg.running().is_some_and(|(r, _)| r.role == Role::Primary);
    let is_used_beside =
        |copy: &Replica<'_>| Replica::all(world, a).any(|leg| leg.on != copy.on && is_primary(&leg));
    let is_lost = |copy: &Replica<'_>| match copy.disk() {
        Some(DiskState::Diskless | DiskState::Failed) => copy.may_be_newest(),
        Some(_) => false,
        None => copy.was_lost_alone(),
    };
    let mut lost = Replica::copies(world, a).filter(is_lost);
    lost.find(|copy| !is_used_beside(copy)).map(|copy| copy.on)
}

/// 8.4: both copies are connected and UpToDate, as both boxes say. Neither can be older than the other.
pub fn have_met(world: &World<'_>, a: &Assignment) -> bool {
    let met = |copy: Replica<'_>| {
        let resource = copy.resource();
        resource.is_some_and(|r| r.devices.values().all(|d| d.minor == a.minor) && fence::has_met(r))
    };
    Replica::copies(world, a).all(met)
}

/// 8.4: a box sees that the other copy is not there, or not good. That a daemon is away says nothing of the
/// copies: where no box is heard, they have neither met nor parted.
pub fn have_parted(world: &World<'_>, a: &Assignment) -> bool {
    let mut seen = Replica::copies(world, a).filter_map(|copy| copy.resource());
    seen.any(|resource| !fence::has_met(resource))
}

/// 8.4: most boxes are heard and have not voted for the other copy: asking them may come to something.
pub fn may_win(world: &World<'_>, a: &Assignment, side: &BoxName) -> bool {
    are_most_free(world, a, side, |_| true)
}

/// The same without boxes that do not know how they have voted: these vote only if the other copy lets them.
pub fn can_win(world: &World<'_>, a: &Assignment, side: &BoxName) -> bool {
    are_most_free(world, a, side, |report| !report.unsure.contains(&a.id))
}

fn are_most_free(
    world: &World<'_>,
    a: &Assignment,
    side: &BoxName,
    counts: impl Fn(&Report) -> bool,
) -> bool {
    let members = &world.intent.members;
    let heard = members.keys().filter_map(|name| world.current(name)).filter(|report| counts(report));
    let free = heard.filter(|report| report.votes.get(&a.id).is_none_or(|grant| &grant.side == side));
    free.count() >= majority(members.len())
}

/// Whether DRBD 9 lets a side go on that has so many of the replicas, and so many of the legs that only vote.
pub fn is_quorate(a: &Assignment, replicas: usize, tie_breakers: usize) -> bool {
    let voters = a.legs.values().filter(|leg| leg.only_votes()).count();
    layout::is_quorate((replicas, a.replicas().count()), (tie_breakers, voters))
}
