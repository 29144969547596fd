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

use holdfast_model::{
    drbd::{ConnectionState, Peer, Role},
    intent::Assignment,
    report::vouch::{Vouch, Vouches},
    rule::{self, Named},
    util::hex,
};

use crate::world::replica::Replica;

/// This box's records.
#[derive(Clone, Debug, Default)]
pub struct Vouching {
    /// As last sent to the disk.
    pub records: Vouches,
    /// The resources of which something has changed since.
    pub due: BTreeSet<String>,
}

/// One of two copies, as a box that may vouch for it sees it.
struct Claim<'a> {
    /// The leg of the box that vouches.
    own: Replica<'a>,
    copy: Replica<'a>,
    other: Replica<'a>,
}

type Rule = fn(&Claim<'_>) -> bool;

/// A diskless box withdraws its vouch if any of these applies.
#[rustfmt::skip]
const WITHDRAWALS: &[Named<Rule>] = &[
    (is_other_beside_primary, "a vouch ends while the other copy is beside a Primary"),
    (is_only_other_connected, "a vouch ends while only the other copy is connected"),
    (is_contradicted,         "a vouch ends if other evidence contradicts it"),
];

/// The other copy is connected, and it or this diskless box is Primary.
///
/// Prevents: the Primary writes without the vouched copy, and T loses power before it has recorded that. T then revives the stale copy.
fn is_other_beside_primary(it: &Claim<'_>) -> bool {
    let is_primary = it.own.resource().is_some_and(|resource| resource.role == Role::Primary);
    it.own
        .peer(&it.other)
        .is_some_and(|peer| peer.is_connected() && (is_primary || peer.role == Role::Primary))
}

/// The other copy is connected, and the vouched one is not connected and UpToDate.
///
/// Prevents: the other copy keeps its quorum through T, is promoted and written, and all lose power. T then revives the stale copy.
fn is_only_other_connected(it: &Claim<'_>) -> bool {
    it.own.peer(&it.other).is_some_and(Peer::is_connected) && !it.own.sees_good(&it.copy)
}

/// The other copy may be the newest, or the vouched one has lost its disk or refuses a vote.
///
/// Prevents: a copy misses writes while its disk is away, which no link to T shows. T then revives it.
fn is_contradicted(it: &Claim<'_>) -> bool {
    is_doubted(&it.copy, &it.other)
}

/// The record that follows from `old` and what is known now. `own` is this box's leg.
pub fn review(own: &Replica<'_>, old: Option<&Vouch>) -> Option<Vouch> {
    let claims = pairs(own)?.map(|(copy, other)| Claim { own: *own, copy, other });
    let legs = checksum(own.a);
    let old = old.filter(|old| old.legs == legs);

    let was_vouched = |it: &Claim<'_>| old.is_some_and(|old| old.copies.contains(&it.copy.leg.node_id));
    let vouched = Vec::from_iter(claims.iter().filter(|it| it.holds(was_vouched(it))));
    let had_survived = old.is_some_and(|old| old.survived);
    let survived = vouched.iter().any(|it| is_gone(&it.other) && (had_survived || it.is_current()));

    let copies = BTreeSet::from_iter(vouched.iter().map(|it| it.copy.leg.node_id));
    (!copies.is_empty()).then_some(Vouch { legs, copies, survived })
}

impl Claim<'_> {
    /// A box with a copy vouches only for that. A diskless one begins when it sees a copy current, and continues until a rule
    /// withdraws that.
    fn holds(&self, has_held: bool) -> bool {
        if self.own.has_copy() {
            return self.copy.on == self.own.on && self.has_stayed(has_held);
        }
        (has_held || self.is_current()) && !rule::all(WITHDRAWALS).any(|rule| rule(self))
    }

    /// The link between the copies is up, or has failed rather than been closed.
    fn has_stayed(&self, has_held: bool) -> bool {
        match self.copy.peer(&self.other).map(|peer| peer.connection) {
            Some(ConnectionState::Connected) => true,
            Some(ConnectionState::Disconnecting | ConnectionState::TearDown) => false,
            Some(_) | None => has_held,
        }
    }

    /// The copy is connected and has quorum, and is Primary, in sync with the other, or the only one left.
    fn is_current(&self) -> bool {
        let Self { own, copy, other } = self;
        let is_primary = own.peer(copy).is_some_and(|peer| peer.role == Role::Primary);
        let are_in_sync =
            [copy.peer(other), other.peer(copy)].iter().all(|peer| peer.is_some_and(Peer::has_same));
        own.sees_good(copy)
            && copy.has_quorum()
            && copy.needs_majority()
            && (is_primary || are_in_sync || is_gone(other))
    }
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
    let Some((_, other)) = pairs(copy).into_iter().flatten().find(|(it, _)| it.on == copy.on) else {
        return false;
    };

    let vouches_for_itself = vouch(copy, copy).is_some();
    let mut diskless = Replica::all(&copy.world, copy.a).filter(|leg| !leg.has_copy());
    let all_vouch = diskless.all(|by| {
        let are_connected = by.sees_good(copy) && copy.peer(&by).is_some_and(Peer::is_connected);
        are_connected && vouch(&by, copy).is_some_and(|it| it.survived || vouches_for_itself)
    });
    is_gone(&other) && !is_doubted(copy, &other) && all_vouch
}

/// The record that `by` reports, if it is for the present legs and includes `copy`.
fn vouch<'a>(by: &Replica<'a>, copy: &Replica<'_>) -> Option<&'a Vouch> {
    let vouch = by.report()?.vouches.get(&by.a.resource)?;
    (vouch.legs == checksum(by.a) && vouch.copies.contains(&copy.leg.node_id)).then_some(vouch)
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
    !copy.is_heard() && !copy.runs_without_daemon()
}

/// The other evidence in [`stale`](super) speaks against the copy.
fn is_doubted(copy: &Replica<'_>, other: &Replica<'_>) -> bool {
    other.may_be_ahead() || other.may_be_newest() || copy.lacks_votes() || copy.missed_writes().is_some()
}
