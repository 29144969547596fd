//! What is committed: in order, without a number used twice, and nothing shrinks (invariants 4, 6 and 9).

#![allow(clippy::wildcard_enum_match_arm)] // most records and steps do not concern a check

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    intent::{Assignment, Record, Removal, Stamp},
    values::names::{BoxName, VolumeId},
};

use super::{Checker, assignment, stamp_of, volume};
use crate::{drbd::BoxId, machine::Records};

impl Checker {
    /// What a daemon takes for current never goes back while it lives.
    pub fn stamp(&mut self, name: &BoxName, before: Stamp, after: Stamp) {
        self.told = self.told.max(after);
        if after < before {
            let text = format!("{name} went back from commit {before:?} to {after:?}");
            self.fail(4, text);
        }
    }

    /// A commit is durable on the meta resource.
    pub fn durable(&mut self, at: BoxId, life: u64, before: &Records, after: &Records) {
        let stamp = stamp_of(after);
        let newest = stamp_of(&self.durable);
        let beside = |by| {
            stamp_of(before) != newest && stamp <= newest
                || by != at && self.behind.contains(&by) && stamp_of(before) < newest
        };
        self.forked |= self.ordered.is_some_and(beside);
        // It grants something before it was shown what its store lacks.
        let is_wished = || before.changes(after).any(|(.., new)| matches!(new, Some(Record::Done(_))));
        let is_first_epoch = || self.epochs.values().filter(|owner| **owner == (at, life)).count() == 1;
        self.forked |= self.ordered == Some(at)
            && self.behind.contains(&at)
            && stamp.epoch == stamp_of(before).epoch
            && is_first_epoch()
            && is_wished();
        if self.forked && stamp < newest {
            return; // its leader gives way when it hears the other
        }
        if stamp <= stamp_of(before) || stamp <= stamp_of(&self.durable) {
            self.fail(4, format!("commit {stamp:?} follows {:?}", stamp_of(&self.durable)));
        }
        let owner = *self.epochs.entry(stamp.epoch).or_insert((at, life));
        if owner != (at, life) {
            self.fail(4, format!("two leaderships commit in epoch {}", stamp.epoch));
        }
        // A store that was behind may have had a last commit that nobody was told of.
        if !self.behind.contains(&at) || stamp.epoch == stamp_of(before).epoch {
            self.check_sizes(before, after);
        }
        self.check_numbers(before, after);
        let done = self.durable.changes(after).filter_map(|(.., new)| match new {
            Some(Record::Done(done)) => Some(&done.seed),
            _ => None,
        });
        let asked = done.filter_map(|seed| self.asked.get(self.tickets.get(seed)?));
        if let Some(asked) = asked.filter(|asked| asked.refused).last() {
            let text = format!("{:?} was refused and is committed after that", asked.wish);
            self.fail(3, text);
        }
        self.durable = after.clone();
    }

    fn check_sizes(&mut self, before: &Records, after: &Records) {
        for record in before.changes(after).filter_map(|(_, old, _)| old) {
            let (old, new, what) = match record {
                Record::Volume(v) if !v.undeployed => {
                    let same = volume(after, &v.id, v.name.as_str());
                    (v.size, same.map_or(v.size, |n| n.size), v.name.as_str())
                }
                Record::Assignment(a) => {
                    let same = assignment(after, &a.id);
                    (Some(a.size), Some(same.map_or(a.size, |n| n.size)), a.resource.as_str())
                }
                _ => continue,
            };
            if new < old {
                self.fail(9, format!("{what} shrinks from {old:?} to {new:?}"));
            }
        }
    }

    fn check_numbers(&mut self, before: &Records, after: &Records) {
        let mut seen: BTreeMap<u32, &VolumeId> = BTreeMap::new();
        let mut node_ids = NodeIds::new();
        let mut secrets: BTreeSet<&str> = BTreeSet::new();
        let mut tokens: BTreeSet<&str> = BTreeSet::new();
        let mut wrong = Vec::new();
        for change in before.changes(after) {
            if let (_, Some(Record::Assignment(old)), Some(Record::Assignment(new))) = change {
                wrong.extend(changed(old, new));
            }
        }
        for record in after.values() {
            match record {
                Record::Assignment(a) => {
                    if seen.insert(a.minor, &a.id).is_some_and(|id| id != &a.id) {
                        wrong.push(format!("minor {} is used twice", a.minor));
                    }
                    if !secrets.insert(&a.secret) {
                        wrong.push(format!("{} has another's secret", a.resource));
                    }
                    for (on, leg) in &a.legs {
                        if is_anothers(&mut node_ids, &a.id, leg.node_id, on) {
                            wrong.push(format!("{} has node-id {} twice", a.resource, leg.node_id));
                        }
                    }
                }
                Record::Removal(l) => {
                    if seen.insert(l.minor, &l.id).is_some_and(|id| id != &l.id) {
                        wrong.push(format!("minor {} is used by what leaves and by another", l.minor));
                    }
                    let told = l.leg.node_id != Removal::NO_NODE_ID;
                    if told && is_anothers(&mut node_ids, &l.id, l.leg.node_id, &l.on) {
                        wrong.push(format!(
                            "{} has node-id {} again, which leaves",
                            l.resource, l.leg.node_id
                        ));
                    }
                }
                Record::Member(m) if m.token.iter().any(|token| !tokens.insert(token)) => {
                    wrong.push(format!("{} joined with another's token", m.name));
                }
                _ => {}
            }
        }
        wrong.into_iter().for_each(|text| self.fail(6, text));
    }
}

/// Which box has a node id in a resource.
type NodeIds<'r> = BTreeMap<(&'r VolumeId, u8), &'r BoxName>;

/// It is another box's already. One that stays without its copy keeps its own.
fn is_anothers<'r>(seen: &mut NodeIds<'r>, id: &'r VolumeId, node_id: u8, on: &'r BoxName) -> bool {
    seen.insert((id, node_id), on).is_some_and(|there| there != on)
}

fn changed(old: &Assignment, new: &Assignment) -> Option<String> {
    let numbers = |a: &Assignment| (a.minor, a.port, a.secret.clone());
    if numbers(old) != numbers(new) {
        return Some(format!("{}'s minor, port or secret changes", new.resource));
    }
    let other = |(name, leg): (&BoxName, &holdfast_model::intent::Leg)| {
        new.legs.get(name).is_some_and(|n| n.node_id != leg.node_id && n.life == leg.life)
    };
    old.legs.iter().any(other).then(|| format!("a node-id of {} changes", new.resource))
}
