//! DRBD 9: proof that one of two copies is current while the other is away.
//!
//! A tie-breaker keeps a quorum but never restores one, because its kernel stores nothing. So its daemon does. The other copy
//! can be written alone only if it was beside a Primary, or if a diskless box stayed connected to it and not to this one. Each
//! diskless box withdraws its [`Vouch`] for a copy when its kernel shows either. If all still vouch, neither has happened.
//!
//! A record counts only if a daemon saw every event since. It survives a power cut, and no other end of the daemon.

use std::collections::BTreeSet;

use crate::core::{
    model::{
        drbd::{Peer, Role},
        intent::Assignment,
        report::vouch::{Vouch, Vouches},
        util::hex,
    },
    world::replica::Replica,
};

/// This box's records.
#[derive(Clone, Debug, Default)]
pub struct Witness {
    /// As last sent to the disk.
    pub records: Vouches,
    /// The resources of which something has changed since.
    pub due: BTreeSet<String>,
}

/// The record that follows from `old` and what is known now. `own` is this box's leg.
pub fn review(own: &Replica<'_>, old: Option<&Vouch>) -> Option<Vouch> {
    let pairs = pairs(own).filter(|_| !own.has_copy())?;
    let legs = checksum(own.a);
    let old = old.filter(|old| old.legs == legs);
    let holds = |(copy, other): &&(Replica<'_>, Replica<'_>)| {
        let held = old.is_some_and(|old| old.copies.contains(&copy.leg.node_id));
        (held || is_current(own, copy, other)) && !may_fall_behind(own, copy, other)
    };
    let copies = BTreeSet::from_iter(pairs.iter().filter(holds).map(|(copy, _)| copy.leg.node_id));
    (!copies.is_empty()).then_some(Vouch { legs, copies })
}

/// Whether a copy may be waiting for this record. The others are not reported.
pub fn is_awaited(own: &Replica<'_>) -> bool {
    own.running().is_some_and(|(resource, _)| {
        resource.lacks_quorum() && resource.peers.values().filter(|peer| peer.is_connected()).count() == 1
    })
}

/// The other copy's box is away, and all remaining boxes of the volume vouch for this copy.
pub fn is_proven(copy: &Replica<'_>) -> bool {
    let Replica { world, a, .. } = *copy;
    let vouches = |by: Replica<'_>| {
        let vouch = by.report().and_then(|report| report.vouches.get(&a.resource));
        vouch.is_some_and(|it| it.legs == checksum(a) && it.copies.contains(&copy.leg.node_id))
            && by.sees_good(copy)
            && copy.peer(&by).is_some_and(Peer::is_connected)
    };
    let Some((_, other)) = pairs(copy).into_iter().flatten().find(|(it, _)| it.on == copy.on) else {
        return false;
    };
    !other.is_heard()
        && !other.runs_on()
        && !is_doubted(copy, &other)
        && Replica::all(&world, a).filter(|leg| !leg.has_copy()).all(vouches)
}

/// Each copy with the other one, if there are two with a tie-breaker, and all kernels count the same copies.
fn pairs<'a>(own: &Replica<'a>) -> Option<[(Replica<'a>, Replica<'a>); 2]> {
    let Replica { world, a, on, .. } = *own;
    world.drbd(on).filter(|drbd| drbd.is_9() && a.born && !a.is_meta())?;
    let [one, other] = Vec::from_iter(Replica::copies(&world, a))[..] else { return None };
    let is_settled = !a.legs.values().any(|leg| leg.joins || leg.had_copy)
        && a.left_out().next().is_none()
        && !world.intent.removals_of(&a.id).any(|(_, order)| order.is_linked());
    (is_settled && a.legs.values().any(|leg| leg.only_votes())).then_some([(one, other), (other, one)])
}

fn checksum(a: &Assignment) -> u32 {
    let legs = a.legs.values().map(|leg| format!(" {}/{}/{}", leg.node_id, leg.life, leg.pool.is_some()));
    hex::crc(&format!("{} {}{}", a.id, a.lives, legs.collect::<String>()))
}

/// The copy has quorum, and is in use, in sync with the other, or the only one left.
fn is_current(own: &Replica<'_>, copy: &Replica<'_>, other: &Replica<'_>) -> bool {
    let has_same = |by: &Replica<'_>, of: &Replica<'_>| by.peer(of).is_some_and(Peer::has_same);
    own.sees_good(copy)
        && copy.has_quorum()
        && copy.is_guarded()
        && (own.peer(copy).is_some_and(|peer| peer.role == Role::Primary)
            || has_same(copy, other) && has_same(other, copy)
            || !other.is_heard() && !other.runs_on())
}

/// The other copy could be written alone before this box has recorded that.
fn may_fall_behind(own: &Replica<'_>, copy: &Replica<'_>, other: &Replica<'_>) -> bool {
    let is_open = own.resource().is_some_and(|resource| resource.role == Role::Primary);
    let may_lead =
        |peer: &Peer| peer.is_connected() && (is_open || peer.role == Role::Primary || !own.sees_good(copy));
    own.peer(other).is_some_and(may_lead) || is_doubted(copy, other)
}

/// The other evidence in [`stale`](super) speaks against the copy.
fn is_doubted(copy: &Replica<'_>, other: &Replica<'_>) -> bool {
    other.went_away_ahead() || other.may_be_newest() || copy.lacks_votes() || copy.missed_writes().is_some()
}
