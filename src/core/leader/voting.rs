//! Who takes part in votes on DRBD 8.4, and who may leave them.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{DrbdVersion, res_file, vote::majority},
    intent::{Assignment, Change, Fencing, Record, Txn, is_majority_of_use},
    values::names::{BoxName, VolumeId},
};

use crate::world::{
    World,
    links::{have_met, have_parted},
    membership::knows_members,
};

/// What leads to votes about it (8.4), one step a commit: the files ask, and then, once both kernels were
/// brought to those, the boxes vote.
pub(crate) fn begin_votes(world: &World<'_>, a: &mut Assignment, drbd: DrbdVersion) {
    if !a.asks() && res_file::may_fence(a, &world.intent.members, drbd) && have_met(world, a) {
        (a.fencing, a.asks_count) = (Fencing::Requested, a.asks_count.wrapping_add(1));
    }
    if is_fenced(world, a) {
        a.fencing = Fencing::Voted;
    }
}

/// Both replicas' kernels ask (8.4), as boxes say that know of the commit by which they are to. Until then
/// the one that does not could be written while boxes vote for the other. They are connected and UpToDate:
/// whatever was voted before this is over.
fn is_fenced(world: &World<'_>, a: &Assignment) -> bool {
    let asks = |name: &BoxName| {
        a.asks() && world.current(name).is_some_and(|report| report.fences.get(&a.id) == Some(&a.asks_count))
    };
    let members = &world.intent.members;
    let votes = |name: &BoxName| world.current(name).is_some_and(|report| !report.unsure.contains(&a.id));
    let enough = || members.keys().filter(|name| votes(name)).count() >= majority(members.len());
    let of_use = is_majority_of_use(members);
    let kernels = a.replicas().count() == 2 && a.replicas().all(|name| asks(name) && votes(name));
    a.born && of_use && kernels && enough() && have_met(world, a)
}

/// Resources that nobody votes about any more (8.4): one of the two copies is gone, or the loss of one box
/// leaves no majority any more. That while both copies are connected: until then the votes that there are may
/// count. And while both sides count the two boxes only: one that counts a third might be granted it by that
/// one, which knows nothing of all this. Where one copy is gone, what was granted to the other is not given
/// back before most boxes know that (core/node/votes.rs). And those that nobody votes about yet, and whose
/// copies are known to have parted: a Primary would stay frozen for as long as the other box is away.
pub(crate) fn votes_over(world: &World<'_>, touched: &BTreeSet<VolumeId>) -> Txn {
    let intent = world.intent;
    let over = |a: &&Assignment| {
        let single =
            intent.with_leaving(a).replicas().filter(|name| intent.members.contains_key(*name)).count() < 2;
        let of_use = is_majority_of_use(&intent.members);
        let too_soon = !a.is_fenced() && have_parted(world, a);
        let both_know = || a.replicas().all(|name| knows_members(world, name));
        single || too_soon || !of_use && have_met(world, a) && both_know()
    };
    // First what costs nothing: on DRBD 9 nothing is voted about.
    let over = touched.iter().filter_map(|id| intent.assignments.get(id)).filter(|a| a.asks()).filter(over);
    over.map(|a| Change::Put(Record::Assignment(Assignment { fencing: Fencing::Off, ..a.clone() }))).collect()
}

/// A resource that boxes have voted about (8.4), and among `members` those who have not might be a majority
/// for its other copy: then the cluster must not become that one. A vote for a copy that is connected again
/// is soon given back.
pub fn outvoted<'a>(world: &World<'a>, members: &BTreeSet<&BoxName>) -> Option<&'a Assignment> {
    let voted = |name: &BoxName, a: &Assignment, side: &BoxName| {
        let votes = world.reports.get(name).map(|report| &report.votes);
        votes.and_then(|votes| votes.get(&a.id)).is_some_and(|grant| &grant.side == side)
    };
    let could_lose = |a: &&Assignment| {
        let mut held = a.replicas().filter(|side| world.intent.members.keys().any(|m| voted(m, a, side)));
        held.any(|side| {
            let for_side = members.iter().filter(|name| **name == side || voted(name, a, side));
            members.len() - for_side.count() >= majority(members.len())
        })
    };
    let two = |a: &&Assignment| a.replicas().count() == 2 && a.replicas().all(|side| members.contains(side));
    world.intent.assignments.values().filter(|a| a.is_fenced()).filter(two).find(could_lose)
}

/// Most boxes are there, and yet no copy that is there can be voted for by a majority of all (8.4): too many
/// have voted for the one on a box that is away. That box, and who has voted for it.
pub fn voted_for_away<'a>(world: &World<'a>, a: &'a Assignment) -> Option<(&'a BoxName, Vec<&'a BoxName>)> {
    let members = &world.intent.members;
    let enough = majority(members.len());
    let there: Vec<_> = members.keys().filter(|name| world.current(name).is_some()).collect();
    let voted = |name: &BoxName, side: &BoxName| {
        let grant = world.current(name).and_then(|report| report.votes.get(&a.id));
        grant.is_some_and(|grant| &grant.side == side)
    };
    let mut away = a.replicas().filter(|side| world.current(side).is_none());
    away.find_map(|side| {
        let voters: Vec<_> = there.iter().copied().filter(|name| voted(name, side)).collect();
        let bound = a.is_fenced() && there.len() >= enough && there.len() - voters.len() < enough;
        bound.then_some((side, voters))
    })
}

/// A resource that boxes vote about (8.4) and whose two copies stay and have not met, though without
/// `leaving` there are too few boxes to vote: the votes could not end, and each of the two boxes would need
/// the other for good.
pub fn left_to_vote<'a>(world: &World<'a>, leaving: &BoxName) -> Option<&'a Assignment> {
    let mut rest = world.intent.members.clone();
    rest.remove(leaving);
    let two = |a: &&Assignment| a.replicas().filter(|name| rest.contains_key(*name)).count() == 2;
    let mut voted = world.intent.assignments.values().filter(|a| a.is_fenced()).filter(two);
    voted.find(|a| !is_majority_of_use(&rest) && !have_met(world, a))
}
