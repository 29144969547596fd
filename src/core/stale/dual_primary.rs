//! Which of two Primaries continues after they have lost each other.
//!
//! **One continues only after the other has stopped reading.** Both freeze, and report a [`Claim`]. Every box that hears a claim
//! answers with a [`Ruling`], so the two need no link of their own. Nothing is stored: safety rests on DRBD 9's quorum or on the
//! votes of 8.4. Rulings that contradict each other can only stop both sides.

use std::collections::BTreeMap;

use holdfast_model::{
    drbd::{
        Counters, Device, Peer, Resource, Role,
        dual_primary::{Claim, Rank, Ruling, can_continue, is_fenced, primary_peers},
        vote::Verdict,
    },
    intent::Assignment,
    report::Rulings,
    rule,
    values::names::{BoxName, VolumeId},
};

use crate::world::{World, replica::Replica};

/// DRBD notices a silent peer within twice `ping-int`, plus `ping-timeout` (`drbd_ack_receiver`). That is 22 s at most with
/// holdfast's settings.
pub const NOTICED_WITHIN_MS: u64 = 25_000;

/// A Primary on this box that has a second one beside it, or is frozen.
#[derive(Clone, Debug, Default)]
struct Primary {
    rank: Rank,
    /// Its count of writes at the first look.
    writes: Option<u64>,
    verdict: Option<Verdict>,
}

/// By resource.
#[derive(Clone, Debug, Default)]
pub struct DualPrimaries(BTreeMap<String, Primary>);

impl DualPrimaries {
    /// The kernel has `new` in place of `old`.
    pub fn resource_changes(&mut self, name: &str, old: Option<&Resource>, new: Option<&Resource>) {
        let is_dual = |it: &Resource| it.role == Role::Primary && primary_peers(it) != 0;
        if !new.is_some_and(|it| is_dual(it) || is_fenced(it)) {
            self.0.remove(name);
            return;
        }

        let is_target = old.is_some_and(|old| old.role != Role::Primary);
        let rank = if is_target { Rank::IdleTarget } else { Rank::Source };
        self.0.entry(name.to_owned()).or_insert(Primary { rank, ..Primary::default() });
    }

    /// Notes which targets have begun to write, and returns their resources.
    pub fn counted<'a>(
        &mut self,
        resource: impl Fn(&str) -> Option<&'a Resource>,
        counters: &BTreeMap<u32, Counters>,
    ) -> Vec<String> {
        let mut writers = Vec::new();
        for (name, target) in self.0.iter_mut().filter(|(_, it)| it.rank == Rank::IdleTarget) {
            let minors =
                resource(name).into_iter().flat_map(|it| it.devices.values()).flat_map(Device::minors);
            let Some(writes) = minors.map(|minor| Some(counters.get(&minor)?.writes)).sum() else { continue };
            if *target.writes.get_or_insert(writes) != writes
                && rule::is_on("a target that writes is preferred")
            {
                target.rank = Rank::WritingTarget;
                writers.push(name.clone());
            }
        }
        writers
    }

    /// Whether this box's writes to the resource have to be counted.
    pub fn awaits_write(&self, resource: &str) -> bool {
        self.0.get(resource).is_some_and(|it| it.rank == Rank::IdleTarget)
    }

    /// The claims of the box `me`. One that it reports already stays as it is.
    pub fn claims(&self, world: &World<'_>, me: &BoxName, now_ms: u64) -> BTreeMap<VolumeId, Claim> {
        let claim = |(name, primary): (&String, &Primary)| {
            let a = world.intent.assignment_of(name)?;
            let own = Replica::of(world, a, me).filter(|own| own.resource().is_some_and(can_continue))?;
            let claim = claim_of(&own).unwrap_or(Claim { since_ms: now_ms, rank: primary.rank });
            // On 8.4 a single Primary freezes too.
            (a.two_primaries || own.is_9()).then(|| (a.id.clone(), claim))
        };
        self.0.iter().filter_map(claim).collect()
    }

    /// Renews the verdicts, and returns the resources whose verdict has changed.
    pub fn judge(&mut self, world: &World<'_>, me: &BoxName, now_ms: u64) -> Vec<String> {
        let judge = |(name, primary): (&String, &mut Primary)| {
            let own = world.intent.assignment_of(name).and_then(|a| Replica::of(world, a, me));
            let verdict = own.filter(Replica::is_9).and_then(|own| verdict(&own, now_ms));
            (std::mem::replace(&mut primary.verdict, verdict) != verdict).then(|| name.clone())
        };
        self.0.iter_mut().filter_map(judge).collect()
    }

    /// DRBD 9: whether this box's frozen Primary continues. None: it waits.
    pub fn verdict(&self, resource: &str) -> Option<Verdict> {
        self.0.get(resource)?.verdict
    }
}

fn claim_of(leg: &Replica<'_>) -> Option<Claim> {
    leg.report()?.claims.get(&leg.a.id).copied()
}

/// The rulings of the box `me` on all claims that it hears, including its own.
pub fn rulings(world: &World<'_>, me: &BoxName) -> Rulings {
    let mut all = Rulings::new();
    let heard = world.alive.iter().filter_map(|on| Some((on, world.current(on)?)));
    for (on, id, claim) in heard.flat_map(|(on, it)| it.claims.iter().map(move |(id, claim)| (on, id, claim)))
    {
        let Some(claimant) = world.intent.assignments.get(id).and_then(|a| Replica::of(world, a, on)) else {
            continue;
        };

        let witness = Replica::of(world, claimant.a, me);
        let is_lost = |other: &Replica<'_>| {
            // 8.4 has one peer, and does not list it while the link is StandAlone.
            let peer = claimant.peer(other);
            other.on != on && peer.map_or(!claimant.is_9(), |peer| !peer.is_connected())
        };
        let lost = Replica::all(world, claimant.a).filter(is_lost);
        let worst = lost.map(|rival| ruling(&claimant, *claim, &rival, witness.as_ref())).max();
        all.entry(id.clone())
            .or_default()
            .insert(on.clone(), (claim.since_ms, worst.unwrap_or(Ruling::Unconfirmed)));
    }
    all
}

/// What follows for a claim from one leg that the claimant has lost.
fn ruling(
    claimant: &Replica<'_>,
    claim: Claim,
    rival: &Replica<'_>,
    witness: Option<&Replica<'_>>,
) -> Ruling {
    let Some(resource) = rival.resource() else {
        let seen = witness.and_then(|witness| witness.peer(rival));
        let is_primary = seen.is_some_and(|peer| peer.is_connected() && peer.role == Role::Primary);
        return if is_primary { Ruling::Undecided } else { Ruling::Unconfirmed };
    };

    // Its report must be newer than the loss of the link. Until then it may read its own copy.
    if rival.peer(claimant).is_some_and(Peer::is_connected)
        && rule::is_on("a rival has to notice the loss first")
    {
        return Ruling::Undecided;
    }

    match claim_of(rival) {
        Some(its) if (claim.rank, rival.on) > (its.rank, claimant.on) => Ruling::Preferred,
        Some(_) => Ruling::Outranked,
        None if resource.role != Role::Primary => Ruling::Alone,
        None if resource.lacks_quorum() => Ruling::Unconfirmed,
        None if is_fenced(resource) => Ruling::Undecided,
        None => Ruling::Superseded,
    }
}

/// What the box `by` has ruled on this claim.
fn ruling_by(own: &Replica<'_>, claim: Claim, by: &BoxName) -> Option<Ruling> {
    let (since_ms, ruling) = own.world.current(by)?.rulings.get(&own.a.id)?.get(own.on)?;
    (*since_ms == claim.since_ms).then_some(*ruling)
}

fn all_rulings<'a>(own: &'a Replica<'a>, claim: Claim) -> impl Iterator<Item = Ruling> + 'a {
    own.world.alive.iter().filter_map(move |by| ruling_by(own, claim, by))
}

/// A box that nobody hears has frozen by now, if it lives.
///
/// Prevents: B's replication network fails. A notices first, continues and writes. The guest switches over to B, which has not
/// noticed yet, and reads its own stale copy.
fn has_waited(claim: Claim, now_ms: u64) -> bool {
    now_ms >= claim.since_ms + NOTICED_WITHIN_MS
        || !rule::is_on("a silent rival gets time to notice the loss")
}

/// DRBD 9: the claimant has quorum. It continues if the rival has confirmed that it is no longer Primary, or if no box that the
/// claimant reaches sees another Primary. Two quorums share a box, so then the rival has none.
fn verdict(own: &Replica<'_>, now_ms: u64) -> Option<Verdict> {
    let claim = claim_of(own)?;
    if all_rulings(own, claim).any(|it| it >= Ruling::Outranked) {
        return Some(Verdict::Lost);
    }

    let is_reached = |leg: &Replica<'_>| leg.on == own.on || own.peer(leg).is_some_and(Peer::is_connected);
    let sees_no_rival =
        |leg: Replica<'_>| ruling_by(own, claim, leg.on).is_some_and(|it| it <= Ruling::Unconfirmed);
    let is_rival_cut_off = Replica::all(&own.world, own.a).filter(is_reached).all(sees_no_rival);

    let is_alone = all_rulings(own, claim).any(|it| it == Ruling::Alone);
    (is_alone || is_rival_cut_off && has_waited(claim, now_ms)).then_some(Verdict::Won)
}

/// DRBD 8.4: whether one of two Primaries may ask for votes. It waits until the other has stopped reading, and lets a preferred
/// one ask first. One that is superseded asks in order to learn that it has lost.
pub fn may_ask_for_votes(world: &World<'_>, a: &Assignment, me: &BoxName, now_ms: u64) -> bool {
    let Some((own, claim)) = Replica::of(world, a, me).and_then(|own| Some((own, claim_of(&own)?))) else {
        return false;
    };

    let is_settled = |it| matches!(it, Ruling::Alone | Ruling::Preferred | Ruling::Superseded);
    all_rulings(&own, claim).any(is_settled) || has_waited(claim, now_ms)
}
