//! DRBD 9: proof that one of two copies is current while the other is away.
//!
//! A tie-breaker keeps a quorum but never restores one, because its kernel stores nothing. So its daemon does. The other copy
//! can be written alone only if it was beside a Primary, or if a diskless box stayed connected to it and not to this one. Each
//! diskless box withdraws its [`Vouch`] for a copy when its kernel shows either. If all still vouch, neither has happened.
//!
//! A copy that disconnects in an orderly way leaves its quorum to the other, without any third box. So it vouches for itself that
//! it has not, unless the others saw it [survive](Vouch::survived).
//!
//! A record counts only if a daemon saw every event since. It survives a power cut, and no other end of the daemon.

use std::collections::BTreeSet;

use crate::core::{
    model::{
        drbd::{ConnectionState, Peer, Role},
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
    let pairs = pairs(own)?;
    let legs = checksum(own.a);
    let old = old.filter(|old| old.legs == legs);
    let holds = |(copy, other): &&(Replica<'_>, Replica<'_>)| {
        let held = old.is_some_and(|old| old.copies.contains(&copy.leg.node_id));
        match own.has_copy() {
            true => copy.on == own.on && has_stayed(copy, other, held),
            false => (held || is_current(own, copy, other)) && !may_fall_behind(own, copy, other),
        }
    };
    let survived = pairs.iter().filter(holds).any(|(copy, other)| {
        is_gone(other) && (old.is_some_and(|old| old.survived) || is_current(own, copy, other))
    });
    let copies = BTreeSet::from_iter(pairs.iter().filter(holds).map(|(copy, _)| copy.leg.node_id));
    (!copies.is_empty()).then_some(Vouch { legs, copies, survived })
}

/// Whether a copy may be waiting for this record. The others are not reported.
pub fn is_awaited(own: &Replica<'_>) -> bool {
    own.running().is_some_and(|(resource, _)| {
        let links = resource.peers.values().filter(|peer| peer.is_connected()).count();
        if own.has_copy() { resource.is_stranded() } else { resource.lacks_quorum() && links == 1 }
    })
}

/// The other copy's box is away, and all remaining boxes of the volume vouch for this copy.
pub fn is_proven(copy: &Replica<'_>) -> bool {
    let Replica { world, a, .. } = *copy;
    let record = |by: &Replica<'_>| {
        let vouch = by.report()?.vouches.get(&a.resource)?;
        (vouch.legs == checksum(a) && vouch.copies.contains(&copy.leg.node_id)).then_some(vouch.survived)
    };
    let vouches = |by: Replica<'_>| {
        record(&by).is_some_and(|survived| survived || record(copy).is_some())
            && by.sees_good(copy)
            && copy.peer(&by).is_some_and(Peer::is_connected)
    };
    let Some((_, other)) = pairs(copy).into_iter().flatten().find(|(it, _)| it.on == copy.on) else {
        return false;
    };
    is_gone(&other)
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

fn is_gone(copy: &Replica<'_>) -> bool {
    !copy.is_heard() && !copy.runs_on()
}

/// Their link is up, or has failed rather than been closed. `held`: the answer before this event.
fn has_stayed(copy: &Replica<'_>, other: &Replica<'_>, held: bool) -> bool {
    match copy.peer(other).map(|peer| peer.connection) {
        Some(ConnectionState::Connected) => true,
        Some(ConnectionState::Disconnecting | ConnectionState::TearDown) => false,
        Some(_) | None => held,
    }
}

/// The copy has quorum, and is in use, in sync with the other, or the only one left.
fn is_current(own: &Replica<'_>, copy: &Replica<'_>, other: &Replica<'_>) -> bool {
    let has_same = |by: &Replica<'_>, of: &Replica<'_>| by.peer(of).is_some_and(Peer::has_same);
    own.sees_good(copy)
        && copy.has_quorum()
        && copy.is_guarded()
        && (own.peer(copy).is_some_and(|peer| peer.role == Role::Primary)
            || has_same(copy, other) && has_same(other, copy)
            || is_gone(other))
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
