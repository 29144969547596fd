//! PURE: the vote by which boxes on DRBD 8.4 agree which copy of a resource counts.
//!
//! 8.4 has two replicas and no quorum. A kernel that has lost the other replica asks its handler whether that
//! one may be taken for outdated, and the answer is yes only when a majority of all boxes has granted it:
//! each box grants a resource to one *side* at a time, which is the box in whose favour it is, and keeps that
//! in its own store before it says so. Two majorities have a box in common, so never two sides have one.
//!
//! A grant ends by what is observed, never by time: when the side has seen both replicas connected and
//! UpToDate, or when it told no kernel. The side's own count of its asks, the *round*, tells a late message
//! from the present: a grant takes the larger round, and a release takes back only what is not newer than
//! itself. Who votes is who knows what it has granted. A box that is new, or that has lost its own store,
//! grants nothing of a resource before both sides have said that they need no older grant of it, or the other
//! one has ([`Vote::known`]). A side says so when it knows that box for a member: hence all that vote are
//! counted by both sides, and two majorities still have a box in common when boxes join. What must not go in:
//! who asks when, and what a kernel is told (core/node/votes.rs).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    intent::Stamp,
    mutant,
    values::names::{BoxName, VolumeId},
};

/// For whom a box has voted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The box whose copy counts: the other one is outdated.
    pub side: BoxName,
    /// Which of its asks was granted; the newest.
    pub round: u64,
}

/// What a box keeps about one resource in its own store, under `vote/ID`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Vote {
    /// What this box has granted.
    pub grant: Option<Grant>,
    /// How often this box has asked; never goes back.
    pub asked: u64,
    /// `grant` is all that there is: since this box began to keep it, both sides have said that they need no
    /// older grant of it. Until then it grants nothing: it is new in the cluster, or its own store was lost.
    pub known: bool,
    /// This box lost its copy while the other one had all of it, and that went on: until both have met, the
    /// old copy is not to count.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub behind: bool,
}

impl Vote {
    /// Grants it, unless the other side has it: then that one's name.
    pub fn ask(&mut self, side: &BoxName, round: u64) -> Result<(), BoxName> {
        match &mut self.grant {
            Some(held) if &held.side != side && !mutant::is("grant both sides") => Err(held.side.clone()),
            Some(held) if &held.side == side => {
                held.round = held.round.max(round);
                Ok(())
            }
            Some(_) | None => {
                self.grant = Some(Grant { side: side.clone(), round });
                Ok(())
            }
        }
    }

    /// Takes a grant back that is this side's and not newer than `upto`; whether there was one.
    pub fn release(&mut self, side: &BoxName, upto: u64) -> bool {
        self.grant.take_if(|held| &held.side == side && held.round <= upto).is_some()
    }

    /// The number of this box's next ask. To be durable before anybody hears it.
    pub fn next_round(&mut self) -> u64 {
        self.asked = self.asked.saturating_add(1);
        self.asked
    }
}

/// What boxes say to each other about votes. Who says it is the side.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum VoteMessage {
    /// The sender's copy is to count.
    Ask {
        /// Of which resource.
        id: VolumeId,
        /// Of the sender.
        round: u64,
        /// Whom the sender counts: majorities of different memberships need have no box in common.
        members: BTreeSet<BoxName>,
        /// Of the commit that says so.
        #[serde(default)]
        stamp: Stamp,
        /// It is Primary.
        primary: bool,
    },
    /// It does, as far as this box has a say, and that is durable.
    Granted {
        /// Of which resource.
        id: VolumeId,
        /// As asked.
        round: u64,
    },
    /// It does not.
    Denied {
        /// Of which resource.
        id: VolumeId,
        /// As asked.
        round: u64,
        /// The other side, if it was granted that; None: not now.
        holder: Option<BoxName>,
    },
    /// The sender needs nothing that the receiver may have granted it and does not know of.
    Free {
        /// Of which resource.
        id: VolumeId,
    },
    /// The sender needs no grant of this round or an older one any more.
    Release {
        /// Of which resource.
        id: VolumeId,
        /// The newest that is taken back.
        round: u64,
        /// The boxes that have a copy, as the sender knows it. It needs no votes against any other.
        #[serde(default)]
        sides: BTreeSet<BoxName>,
        /// Of the commit that says so.
        #[serde(default)]
        stamp: Stamp,
    },
}

/// More than half.
pub fn majority(members: usize) -> usize {
    members / 2 + 1
}

/// How an ask stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// A majority granted it.
    Won,
    /// A majority has granted it to the other side.
    Lost,
    /// Neither, and who has not answered yet cannot make it either.
    Failed,
    /// Not known yet.
    Open,
}

/// The answers to one ask.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Which.
    pub round: u64,
    /// Who granted it.
    pub granted: BTreeSet<BoxName>,
    /// Who did not, and to whom it granted the resource, if to anybody.
    pub denied: BTreeMap<BoxName, Option<BoxName>>,
}

impl Tally {
    /// Nobody has answered.
    pub fn new(round: u64) -> Self {
        Self { round, ..Self::default() }
    }

    /// A member granted this round.
    pub fn grants(&mut self, from: BoxName) {
        self.denied.remove(&from);
        self.granted.insert(from);
    }

    /// A member denied this round. A grant that was given before is not undone by that: only this side takes
    /// it back.
    pub fn denies(&mut self, from: BoxName, holder: Option<BoxName>) {
        if !self.granted.contains(&from) {
            self.denied.insert(from, holder);
        }
    }

    /// It is another box now, or none.
    pub fn forget(&mut self, name: &BoxName) {
        self.granted.remove(name);
        self.denied.remove(name);
    }

    /// How it stands among `members`, of whom those may still answer that `may_answer`. `other`: the other
    /// side.
    pub fn outcome<'a>(
        &self,
        members: impl Iterator<Item = &'a BoxName>,
        may_answer: impl Fn(&BoxName) -> bool,
        other: &BoxName,
    ) -> Outcome {
        let (mut all, mut granted, mut held, mut open) = (0, 0, 0, 0);
        for name in members {
            all += 1;
            match (self.granted.contains(name), self.denied.get(name)) {
                (true, _) => granted += 1,
                (false, Some(holder)) => held += usize::from(holder.as_ref() == Some(other)),
                (false, None) => open += usize::from(may_answer(name)),
            }
        }
        let enough = majority(all);
        if granted >= enough {
            Outcome::Won
        } else if held >= enough {
            Outcome::Lost
        } else if granted + open >= enough || held + open >= enough {
            Outcome::Open
        } else {
            Outcome::Failed
        }
    }
}

/// What a box knows of the vote about one of its copies that is frozen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// A majority is for this box: its kernel is told so when it asks again.
    Won,
    /// A majority is for the other one: what is frozen here may never be written.
    Lost,
}

#[cfg(test)]
mod tests;
