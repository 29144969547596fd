//! Nothing hangs for ever where something can be done about it (invariant 10).

#![allow(clippy::wildcard_enum_match_arm)] // most records and steps do not concern a check

use holdfast_model::{
    drbd::{Role, dual_primary::is_fenced, options::Section, vote::majority},
    intent::Record,
    values::names::BoxName,
};

use super::{assignments, knows_votes};
use crate::{
    drbd::BoxId,
    machine::{Eye, Machine},
    world::World,
};

/// Nothing may hang longer.
const SUSPENDED_MAX_MS: u64 = 30_000;

impl World {
    /// Most boxes' daemons can be asked from here that have not voted for the other side: that one may have
    /// been promoted, and then be lost. With a majority for that one it is known that this one has to give
    /// way.
    fn may_be_granted(&self, at: BoxId, resource: &str) -> bool {
        let Some(a) = assignments(&self.check.durable).find(|a| a.resource == resource) else {
            // Nobody votes about a removed volume, and only a leader knows that it is not restored.
            return self.hears_a_leader(at);
        };
        let is_wiped = |on: &BoxName| self.check.wiped.contains(&(a.id.clone(), on.clone()));
        let is_last = || self.replicas(&a.id).all(|(on, lv)| on == at || !self.is_good(&a.id, lv.backing));
        let is_evicted = |(_, record): (_, &Record)| {
            let Record::Removal(it) = record else { return false };
            it.id == a.id && it.on == self.boxes[at].name && !it.is_linked()
        };
        if !a.is_meta()
            && a.replicas().any(is_wiped)
            && self.check.durable.iter().any(is_evicted)
            && is_last()
        {
            // It was evicted, and then the copy that stayed was wiped. Only an operator takes it back.
            return false;
        }
        if !a.is_fenced() && a.replicas().count() == 2 {
            // Nobody votes yet: a leader that hears of it lets it go on. Without one, for the lead itself, an
            // operator does.
            return self.hears_a_leader(at);
        }
        let for_other = |m: &Machine| {
            let grant = m.votes.get(&a.id).and_then(|vote| vote.grant.as_ref());
            grant.is_some_and(|grant| grant.side != self.boxes[at].name)
        };
        let free = |m: &Machine| !for_other(m) && knows_votes(m, &a.id);
        self.reaches_majority_of(at, for_other) || self.reaches_majority_of(at, free)
    }

    /// DRBD 9: a guest or one of two Primaries waits while it has no quorum. Two Primaries also need the daemons to decide.
    fn awaits_rejoin(&self, at: BoxId, resource: &str) -> bool {
        let Some(found) = self.kernels.look(at, resource).filter(|_| self.version.is_9()) else {
            return false;
        };
        let mut legs = self.kernels.uses().filter(|(_, name, _)| *name == resource);
        let lacks_daemon = legs.any(|(on, ..)| self.boxes[on].on && self.boxes[on].mind.is_none());
        let is_guest = self.boxes[at].guests.contains_key(resource);
        (is_guest || is_fenced(&found)) && found.lacks_quorum() || is_fenced(&found) && lacks_daemon
    }

    /// This box and one that leads reach each other, and it sees what it needs for its plan.
    fn hears_a_leader(&self, at: BoxId) -> bool {
        let leads = |to: &BoxId| {
            let there = &self.boxes[*to];
            let leads = there.on && there.mind.as_ref().is_some_and(|mind| mind.node.leads());
            leads && (at == *to || self.net.whole(at, *to))
        };
        let here = &self.boxes[at];
        let sees = here.on && here.mind.is_some() && here.blind.is_empty() && !self.is_stranger(at);
        sees && (0..self.boxes.len()).filter(leads).count() == 1
    }

    /// Most boxes' daemons can be asked from here, of those that count. With 9 nobody has to be.
    pub(super) fn reaches_majority_of(&self, at: BoxId, counts: impl Fn(&Machine) -> bool) -> bool {
        let talks = |to: BoxId| {
            let there = &self.boxes[to];
            there.on && there.mind.is_some() && (at == to || self.net.whole(at, to))
        };
        let asked = |to: &BoxId| talks(*to) && counts(&self.boxes[*to]) && !self.is_stranger(*to);
        let members = self.check.durable.keys().filter(|key| key.starts_with("member/")).count();
        let sees = !self.boxes[at].blind.contains(&Eye::Drbd);
        self.version.is_9()
            || sees
                && talks(at)
                && !self.is_stranger(at)
                && (0..self.boxes.len()).filter(asked).count() >= majority(members)
    }

    /// What has to hold at any time.
    pub(crate) fn check_world(&mut self) {
        if self.now_ms < self.check.looked_ms + 500 {
            return;
        }
        self.check_holds();
        let now = self.now_ms;
        let before = std::mem::replace(&mut self.check.looked_ms, now);
        // A daemon wakes each second. Without any event for longer, none has run.
        let none_ran = now > before + 2_000;
        let frozen = self.kernels.uses().filter(|(_, _, used)| used.suspended_since_ms.is_some());
        // The operator chose to wait, and a copy is out of reach.
        let may_wait = |at: BoxId, name: &str| {
            let is_away = |on: &BoxName| {
                self.find(on.as_str()).is_none_or(|to| !self.boxes[to].on || !self.net.whole(at, to))
            };
            assignments(&self.check.durable).any(|a| {
                let chosen =
                    || a.options.of(Section::Options, self.version).any(|(_, it)| it == "suspend-io");
                a.resource == name && chosen() && a.replicas().any(is_away)
            })
        };
        let hopeless = frozen.filter(|(at, resource, _)| {
            none_ran
                || may_wait(*at, resource)
                || self.awaits_rejoin(*at, resource)
                || !self.may_be_granted(*at, resource)
        });
        let hopeless: Vec<_> = hopeless.map(|(at, resource, _)| ((at, resource.to_owned()), now)).collect();
        self.check.alone_ms.extend(hopeless);
        let alone = &self.check.alone_ms;
        let hangs = |at: BoxId, resource: &str, since: Option<u64>| {
            let alone_ms = alone.get(&(at, resource.to_owned())).copied().unwrap_or_default();
            since.is_some_and(|since| now > since.max(alone_ms) + SUSPENDED_MAX_MS)
        };
        // A served volume is also suspended where nobody uses it, and no I/O waits there.
        let is_served = |name: &str| assignments(&self.check.durable).any(|a| a.resource == name && a.served);
        let found = self.kernels.uses().find(|(at, name, used)| {
            hangs(*at, name, used.suspended_since_ms) && (used.role == Role::Primary || !is_served(name))
        });
        let found =
            found.map(|(at, resource, _)| format!("I/O of {resource} hangs on {}", self.boxes[at].name));
        if let Some(text) = found {
            self.check.fail(10, text);
        }
    }
}
