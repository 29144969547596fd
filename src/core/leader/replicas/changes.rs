//! The rules that add and remove the legs of a resource with data. The leader applies one in each commit.

use std::{cmp::Reverse, collections::BTreeSet, slice};

use holdfast_model::{
    drbd::{DiskState, Role},
    intent::{Assignment, Duty, PoolKind, Removal, transfer::Stage},
    level,
    rule::{self, Named},
    values::names::BoxName,
};

use super::{
    legs::{add_client, add_diskless, add_replicas, is_idle, leave_out, release_copy, take_leg},
    places::{find_free, find_places, is_stray, others_lack, place_now},
    preloads::{self, Next},
    tie_breakers::{add_tie_breaker, check_tie_breaker},
};
use crate::{
    leader::{
        place::{Wanted, has_node_id, place_tie_breaker, replicas_max},
        sync_turns::SyncTurns,
    },
    world::{
        World,
        links::{has_no_strangers, is_connected, is_connected_majority, is_linked, is_whole, see_each_other},
        replica::Replica,
    },
};

/// The resource's legs, and how they differ from the wanted ones.
struct Legs<'a> {
    world: &'a World<'a>,
    a: &'a mut Assignment,
    wanted: &'a Wanted<'a>,
    turns: &'a mut Option<SyncTurns>,
    /// The number of copies.
    copies: usize,
    /// The boxes whose copies [have to move](is_stray).
    strays: Vec<BoxName>,
    /// Fewer copies stay than are wanted.
    lacks_copy: bool,
    /// The box on which that copy can start syncing now.
    target: Option<BoxName>,
}

/// What a rule has decided. It has already changed the assignment.
enum Decision {
    Wait,
    Added,
    Removed(Removal),
}

impl From<Option<Removal>> for Decision {
    fn from(removal: Option<Removal>) -> Self {
        removal.map_or(Self::Wait, Self::Removed)
    }
}

type Rule = fn(&mut Legs<'_>) -> Option<Decision>;

/// The first that applies wins. Only the first four act while a leg is missing or syncing.
#[rustfmt::skip]
const RULES: &[Named<Rule>] = &[
    (release_lost_copy,     "a copy whose LV is lost is released"),
    (release_refused_copy,  "a new copy that the Primary refuses is released"),
    (evict,                 "a leg on an evicted box is removed"),
    (attach_client,         "a client joins a connected resource"),
    (await_all_legs,        "nothing else changes until all legs are connected and UpToDate"),
    (preload,               "a planned move fills its target first"),
    (add_first_tie_breaker, "a tie-breaker joins before the second copy"),
    (add_copy,              "a missing copy is added"),
    (await_mutual_sync,     "no copy is released until all see each other UpToDate"),
    (await_verification,    "the last verified copy stays until the others are verified"),
    (add_early_tie_breaker, "a tie-breaker joins before the third copy leaves"),
    (release_surplus_copy,  "a surplus copy is released"),
    (keep_tie_breaker,      "the tie-breaker stays while the second copy waits"),
    (adjust_tie_breakers,   "an even number of copies has one tie-breaker"),
];

/// Applies the first rule that is due. Returns the removal, if it has removed a leg or a copy.
pub(super) fn next(
    world: &World<'_>,
    a: &mut Assignment,
    wanted: &Wanted<'_>,
    turns: &mut Option<SyncTurns>,
) -> Option<Removal> {
    let copies = a.replicas().count();
    let strays =
        Vec::from_iter(Replica::copies(world, a).filter(|it| is_stray(it, wanted)).map(|it| it.on.clone()));
    let lacks_copy = copies - strays.len() < wanted.replicas;
    let target = lacks_copy.then(|| place_now(world, a, wanted, turns)).flatten();

    let mut legs = Legs { world, a, wanted, turns, copies, strays, lacks_copy, target };
    match rule::all(RULES).find_map(|rule| rule(&mut legs))? {
        Decision::Removed(removal) => Some(removal),
        Decision::Wait | Decision::Added => None,
    }
}

impl Legs<'_> {
    fn is_volume_on_9(&self) -> bool {
        self.wanted.drbd.is_9() && !self.a.is_meta()
    }

    /// A removed copy needs no replacement, or that can start at once.
    fn can_replace(&self) -> bool {
        !self.lacks_copy || self.target.is_some()
    }

    /// The same, or (8.4) a box that keeps its old LV as a reserve has room as soon as the lost copy is gone.
    fn has_replacement(&self) -> bool {
        let can_return = |removal: &Removal| {
            removal.reserve
                && self.world.alive.contains(&removal.on)
                && self.world.duty(&removal.on) == Duty::Active
                && self.wanted.only.is_none_or(|only| only.contains(&removal.on))
        };
        self.can_replace()
            || !self.wanted.drbd.is_9()
                && self.world.intent.removals_of(&self.a.id).any(|(_, it)| can_return(it))
    }

    /// Nobody waits for that box: it is evicted, or is away while its leg blocks a request. On DRBD 8.4 only the former
    /// counts, since it may have a frozen Primary.
    fn is_abandoned(&self, on: &BoxName) -> bool {
        self.world.is_evicted(on)
            || self.wanted.drbd.is_9() && !self.world.alive.contains(on) && self.blocks_request(on)
    }

    /// The leg is a copy that has to move, a detached client, or a tie-breaker while it moves or the copies have to change.
    fn blocks_request(&self, on: &BoxName) -> bool {
        let is_as_wanted = self.copies == self.wanted.replicas && self.strays.is_empty();
        let are_copies_changing = !self.a.is_meta() && self.can_replace() && !is_as_wanted;
        let is_changing = are_copies_changing || self.is_vote_moving();
        self.a.legs.get(on).is_some_and(|leg| match leg.pool {
            Some(_) => self.strays.contains(on),
            None => !leg.had_copy && (leg.detached || is_changing && !self.wanted.clients.contains(on)),
        })
    }

    /// It has two tie-breakers, and DRBD needs both to break a tie.
    fn is_vote_moving(&self) -> bool {
        let diskless =
            self.a.legs.iter().filter(|(_, leg)| leg.pool.is_none() && !leg.had_copy && !leg.detached);
        diskless.filter(|(on, _)| !self.wanted.clients.contains(*on)).count() > 1
    }

    /// DRBD 9: the volume has one copy, and is to get more.
    fn awaits_second_copy(&self) -> bool {
        self.is_volume_on_9() && self.copies == 1 && self.wanted.replicas > 1
    }

    /// DRBD can take no further copy.
    fn is_full(&self) -> bool {
        self.copies >= replicas_max(self.wanted.drbd, self.a.peers)
    }

    /// The [`target`](Self::target), if the resource has a slot and a node id for its copy.
    fn usable_target(&self) -> Option<BoxName> {
        let has_id = |on: &BoxName| self.a.legs.contains_key(on) || has_node_id(self.world.intent, self.a);
        self.target.clone().filter(|on| !self.is_full() && has_id(on))
    }

    /// The boxes of which one has to give up its copy now.
    fn surplus(&self) -> Vec<BoxName> {
        let has_too_many = self.copies > self.wanted.replicas;
        if self.strays.is_empty() {
            // A daemon that has just started does not yet report the copies for which it has no room.
            let has_planned = |on: &BoxName| self.world.current(on).is_some_and(|report| report.planned);
            let is_due = has_too_many && self.a.replicas().all(has_planned);
            return self.a.replicas().filter(|_| is_due).cloned().collect();
        }

        let is_due = !self.lacks_copy || has_too_many || self.must_release_first();
        if is_due { self.strays.clone() } else { self.changing_in_place() }
    }

    /// The copies that the operator allows to change pools within their boxes, since no other box can take them. One volume
    /// releases a copy at a time, and only if the new one can start syncing.
    fn changing_in_place(&self) -> Vec<BoxName> {
        let Self { world, wanted, .. } = *self;
        let blocks_release = |it: &Removal| {
            let a = world.intent.assignments.get(&it.id).filter(|_| world.alive.contains(&it.on));
            a.is_some_and(|a| a.id == self.a.id || it.is_reserve_of(a))
        };
        let is_due = wanted.in_place
            && self.copies > 1
            && self.turns.as_ref().is_some_and(|turns| turns.has_come(world, self.a))
            && !world.intent.removals.values().any(blocks_release)
            && find_places(world, self.a, wanted, 1).0.is_empty();
        self.strays.iter().filter(|on| is_due && self.takes_next_copy(on)).cloned().collect()
    }

    /// DRBD 8.4 has no slot for a third copy, so a move releases the old one first. One volume does that at a time, since
    /// two could count on the same space.
    fn must_release_first(&self) -> bool {
        self.copies > 1
            && self.is_full()
            && self.can_replace()
            && !others_lack(self.world, self.a, self.wanted.drbd)
    }

    /// The box gets the next copy, in another pool, once it has released its present one.
    fn takes_next_copy(&self, on: &BoxName) -> bool {
        let others = BTreeSet::from_iter(self.a.replicas().filter(|other| *other != on).cloned());
        self.lacks_copy && find_free(self.world, self.a, self.wanted, &others, usize::MAX).0.contains(on)
    }

    /// These copies, the one that is best released first: one whose box takes the next copy, then an unused one, then one whose
    /// box cannot run the service, then the one without which the layout rates best.
    fn in_order_of_release(&self, mut boxes: Vec<BoxName>) -> Vec<BoxName> {
        let Self { world, wanted, .. } = *self;
        boxes.sort_by_cached_key(|on| {
            let rest = wanted.layout(world, self.a.replicas().filter(|other| *other != on));
            let fitness = Reverse(world.fitness(wanted.served, on));
            (
                !self.takes_next_copy(on),
                !is_idle(world, self.a, on),
                fitness,
                rest.rate(),
                Reverse(on.clone()),
            )
        });
        boxes
    }

    /// The copy that a planned move replaces next. On DRBD 8.4 it has to be one that can be released.
    fn moving_copy(&self) -> Option<Replica<'_>> {
        let strays = if self.copies == self.wanted.replicas { self.strays.clone() } else { Vec::new() };
        let mut copies = self
            .in_order_of_release(strays)
            .into_iter()
            .filter_map(|on| Replica::of(self.world, self.a, &on));
        copies.find(|copy| !self.is_full() || copy.blocker().is_none())
    }

    /// On DRBD 9, a copy that is added to an even number is marked as joining, for `joining::meet_old`.
    fn add_copy_on(&mut self, on: &BoxName) -> Option<Decision> {
        let joins = self.is_volume_on_9() && self.copies.is_multiple_of(2);
        add_replicas(self.world.intent, self.a, slice::from_ref(on), self.wanted.pool);
        self.a.legs.get_mut(on)?.joins = joins;
        Some(Decision::Added)
    }

    /// Other volumes must not take this one's turn to sync.
    fn hold_turn(&mut self) {
        self.turns.get_or_insert_with(|| SyncTurns::now(self.world)).take(self.world, self.a);
    }
}

/// A redundant copy whose LV is gone or on a lost disk, and whose box has no room for a new one, is released. It needs a replacement, or has
/// to be surplus with a disk that cannot return. The boxes of all copies must be reachable or abandoned: one that is not
/// told would go on counting the diskless box as a copy. A copy of the cluster store needs neither, since it counts against
/// the quorum.
///
/// Prevents: a disk dies for good. Its leg never becomes UpToDate, so [`await_all_legs`] blocks the replacement.
fn release_lost_copy(it: &mut Legs<'_>) -> Option<Decision> {
    let are_all_told = it.a.replicas().all(|on| it.world.alive.contains(on) || it.is_abandoned(on));
    let is_lost = |copy: &Replica<'_>| {
        copy.is_homeless() && (copy.has_no_lv() || copy.misses_disk()) && copy.is_redundant()
    };
    let is_dispensable = |copy: &Replica<'_>| {
        it.has_replacement() || it.copies > it.wanted.replicas && copy.is_gone_for_good()
    };
    let is_due = |copy: &Replica<'_>| it.a.is_meta() || are_all_told && is_dispensable(copy);
    // 0.4.0 would remove the LV, and the snapshot with it.
    let is_upgraded = || it.world.intent.level() >= level::CURRENT;
    let spares_snapshot =
        |copy: &Replica<'_>| copy.has_no_lv() || copy.thick_snapshot().is_none() || is_upgraded();

    let copy = Replica::copies(it.world, it.a).filter(is_lost).filter(spares_snapshot).find(is_due)?;
    let (on, for_snapshot) = (copy.on.clone(), copy.thick_snapshot().is_some());
    let removal = release_copy(it.world, it.a, &on, it.wanted.drbd);
    Some(removal.map(|removal| Removal { for_snapshot, ..removal }).into())
}

/// DRBD 9: a joining copy is released, to be created again, if it stays Inconsistent beside an UpToDate copy that no longer
/// syncs it, and has given up its link to an UpToDate Primary.
///
/// Prevents: C syncs from the Secondary A before the Primary B connects. C ends with A's bitmap UUID, which is random if A began
/// the volume (`rotate_current_into_bitmap` in drbd_main.c). B and C refuse each other as unrelated data, and the move never ends.
fn release_refused_copy(it: &mut Legs<'_>) -> Option<Decision> {
    let copies = || Replica::copies(it.world, it.a);
    let is_refused = |new: &Replica<'_>| {
        let links = || copies().filter(Replica::is_up_to_date).filter_map(|old| Some((old, new.peer(&old)?)));
        new.disk() == Some(DiskState::Inconsistent)
            && links().any(|(_, link)| link.has_same())
            && links().any(|(old, link)| {
                link.is_standalone() && old.resource().is_some_and(|it| it.role == Role::Primary)
            })
    };
    let are_all_told = copies().all(|copy| copy.is_heard());

    let on = copies().filter(|copy| copy.leg.joins && are_all_told).find(is_refused)?.on.clone();
    Some(release_copy(it.world, it.a, &on, it.wanted.drbd).into())
}

/// A leg on an [abandoned](Legs::is_abandoned) box is removed without that box's help, once the others are
/// [known to do without it](Replica::is_done_without). A copy needs a replacement; if it leaves a single one, its LV stays
/// as a reserve. A tie-breaker that is needed is replaced in the same commit, or else stays.
///
/// Prevents: a box stays dead. Its leg never connects, so [`await_all_legs`] keeps the volume from regaining its redundancy.
fn evict(it: &mut Legs<'_>) -> Option<Decision> {
    let (world, wanted) = (it.world, it.wanted);
    let is_due = |leg: &Replica<'_>| {
        it.is_abandoned(leg.on) && (!leg.has_copy() || it.has_replacement()) && leg.is_done_without()
    };
    let (on, has_copy) =
        Replica::all(world, it.a).find(is_due).map(|leg| (leg.on.clone(), leg.has_copy()))?;

    let has_spare_voter = it.a.legs.len() - it.copies > usize::from(it.copies.is_multiple_of(2));
    if !has_copy && !has_spare_voter && place_tie_breaker(world, it.a, wanted).is_none() {
        return None;
    }

    let removal = take_leg(it.a, &on)?;
    leave_out(world, it.a, &on, &removal.leg);
    if !has_copy {
        add_tie_breaker(world, it.a, wanted);
    }
    let reserve = has_copy && !it.a.is_meta() && it.copies == 2 && wanted.replicas > 1;
    Some(Decision::Removed(Removal { reserve, ..removal.unlinked() }))
}

/// DRBD 9: a requested client gets its leg once all legs are connected, or the reachable ones are and have quorum. No removed
/// leg may be left in any kernel. A running resync does not matter.
///
/// Prevents: a guest's box dies, and the guest is to restart on a box without a copy. It would wait for the dead box, or for
/// hours of resync.
fn attach_client(it: &mut Legs<'_>) -> Option<Decision> {
    let (world, drbd) = (it.world, it.wanted.drbd);
    let is_ready = is_connected(world, it.a, drbd) || is_connected_majority(world, it.a, drbd);
    (is_ready && has_no_strangers(world, it.a, drbd) && add_client(world, it.a, it.wanted))
        .then_some(Decision::Added)
}

/// While a leg is disconnected, a copy is not UpToDate, or a kernel still has a removed leg, nothing else changes. The
/// volume keeps its turn to sync if only the previous change has yet to reach all kernels.
///
/// Prevents: DRBD counts a new peer before it connects. With another one missing too, the Primary loses its quorum. Or an old
/// copy is released before the new one is synced.
fn await_all_legs(it: &mut Legs<'_>) -> Option<Decision> {
    let (world, drbd) = (it.world, it.wanted.drbd);
    if is_whole(world, it.a, drbd) {
        return None;
    }

    let is_ready = |leg: Replica<'_>| leg.is_heard() && (!leg.has_copy() || leg.is_up_to_date());
    let awaits_tie_breaker =
        it.target.is_some() && it.awaits_second_copy() && Replica::all(world, it.a).all(is_ready);
    if awaits_tie_breaker || it.lacks_copy && is_linked(world, it.a, drbd) {
        it.hold_turn();
    }
    Some(Decision::Wait)
}

/// A planned move is [preloaded](preloads) where that is possible, one at a time on each box.
///
/// Prevents: on DRBD 8.4, the remaining copy's disk dies during the hours of a full resync. In ZFS, the snapshots stay behind.
fn preload(it: &mut Legs<'_>) -> Option<Decision> {
    let (world, wanted) = (it.world, it.wanted);
    let Some((preload, next)) = preloads::advance(world, it.a, wanted) else {
        let to = it.target.as_ref().filter(|_| world.intent.is_thin(wanted.pool))?;
        let new = preloads::plan(&it.moving_copy()?, to, wanted)?;
        it.a.preload = (!preloads::must_queue(world, &new)).then(|| Box::new(new));
        return Some(Decision::Wait);
    };

    let decision = match next {
        Next::Wait => Some(Decision::Wait),
        Next::Release => release_copy(world, it.a, &preload.from, wanted.drbd)
            .map(|removal| Decision::Removed(Removal { reserve: true, ..removal })),
        Next::Place if it.a.legs.contains_key(&preload.to) || has_node_id(world.intent, it.a) => {
            it.a.checksum_resync |=
                preload.stage == Stage::Resync && world.kind(wanted.pool) == PoolKind::Zfs;
            it.add_copy_on(&preload.to)
        }
        Next::Place => None,
    };
    if decision.is_some() {
        it.a.preload = Some(Box::new(preload));
    }
    decision.or(Some(Decision::Wait))
}

/// DRBD 9: a single copy that is about to get a second, with no other leg, first gets a tie-breaker on a third box.
///
/// Prevents: the two copies run without quorum until the sync has ended and the tie-breaker has joined. They are partitioned,
/// and both are written.
fn add_first_tie_breaker(it: &mut Legs<'_>) -> Option<Decision> {
    let target = it.usable_target().filter(|_| it.awaits_second_copy())?;
    let mut pair = it.a.clone();
    add_replicas(it.world.intent, &mut pair, slice::from_ref(&target), it.wanted.pool);
    let on = (pair.legs.len() == 2).then(|| place_tie_breaker(it.world, &pair, it.wanted))??;

    add_diskless(it.world, it.a, on);
    it.hold_turn();
    Some(Decision::Added)
}

/// A missing copy is added where it can start syncing now.
///
/// Prevents: a volume stays below its wanted redundancy, or a move never begins.
fn add_copy(it: &mut Legs<'_>) -> Option<Decision> {
    it.add_copy_on(&it.usable_target()?)
}

/// DRBD 9: a surplus copy stays until every copy reports every other as UpToDate.
///
/// Prevents: B last saw the new copy C as Inconsistent, which its metadata records like Outdated. A is released, B goes down,
/// and C is written. B returns, needs no vote from C, and serves stale data.
fn await_mutual_sync(it: &mut Legs<'_>) -> Option<Decision> {
    (it.wanted.drbd.is_9() && !it.surplus().is_empty() && !see_each_other(it.world, it.a))
        .then_some(Decision::Wait)
}

/// A surplus copy stays while all that would remain may be [unverified](Assignment::unverified).
///
/// Prevents: the only copy moves from A to B, and B loses power during the sync, with blocks that count as synced. A is
/// deleted after the sync, and nothing can repair them.
fn await_verification(it: &mut Legs<'_>) -> Option<Decision> {
    let surplus = if it.a.unverified.is_empty() { Vec::new() } else { it.surplus() };
    let keeps_verified = it.a.replicas().any(|on| !it.a.unverified.contains(on) && !surplus.contains(on));
    (!surplus.is_empty() && !keeps_verified).then_some(Decision::Wait)
}

/// DRBD 9: before three copies become two, a fourth box gets the tie-breaker. Not with clients, which may break the tie, nor
/// with labels, by which the box that loses its copy may be the better place.
///
/// Prevents: the third copy is removed, and another box fails before the tie-breaker has joined. The volume stops.
fn add_early_tie_breaker(it: &mut Legs<'_>) -> Option<Decision> {
    let (world, wanted) = (it.world, it.wanted);
    let becomes_pair = it.is_volume_on_9() && it.a.legs.len() == 3 && it.copies == 3 && wanted.replicas == 2;
    let is_unconstrained = wanted.zones.is_none() && wanted.spread.is_none() && wanted.clients.is_empty();
    if !becomes_pair || !is_unconstrained || it.surplus().is_empty() {
        return None;
    }

    let on = place_tie_breaker(world, it.a, wanted).filter(|on| world.duty(on) == Duty::Active)?;
    add_diskless(world, it.a, on);
    Some(Decision::Added)
}

/// One [surplus](Legs::surplus) copy is released. If that leaves one copy of several, its LV stays as a reserve.
///
/// Prevents: a move or a drain never ends. On 8.4, the only remaining copy fails during a move, with no fallback.
fn release_surplus_copy(it: &mut Legs<'_>) -> Option<Decision> {
    let (world, wanted) = (it.world, it.wanted);
    let surplus = it.in_order_of_release(it.surplus());

    let removal = surplus.iter().find_map(|on| release_copy(world, it.a, on, wanted.drbd))?;
    let reserve = it.copies == 2 && !it.a.is_meta() && wanted.replicas > 1;
    Some(Decision::Removed(Removal { reserve, ..removal }))
}

/// DRBD 9: a single copy keeps its diskless legs while its second copy has a place, but waits for its turn to sync.
///
/// Prevents: [`adjust_tie_breakers`] removes the tie-breaker as surplus, and [`add_first_tie_breaker`] has to add it again.
fn keep_tie_breaker(it: &mut Legs<'_>) -> Option<Decision> {
    let is_waiting = it.awaits_second_copy() && !find_places(it.world, it.a, it.wanted, 1).0.is_empty();
    is_waiting.then_some(Decision::Wait)
}

/// DRBD 9: once the copies are settled, [`check_tie_breaker`] removes an unused former copy or a surplus tie-breaker, or adds a
/// missing one.
///
/// Prevents: an even number of copies loses half, and stops because nobody breaks the tie.
fn adjust_tie_breakers(it: &mut Legs<'_>) -> Option<Decision> {
    Some(check_tie_breaker(it.world, it.a, it.wanted).into())
}
