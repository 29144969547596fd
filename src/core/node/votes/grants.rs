//! What this box grants, and whether it knows what it has granted.

use std::{collections::BTreeSet, sync::Arc};

use holdfast_model::{
    drbd::{DiskState, Role, vote::VoteMessage},
    intent::{Assignment, Stamp, is_majority_of_use},
    message::Message,
    values::names::{BoxName, VolumeId},
};

use super::Counted;
use crate::node::{Node, Output, state::Due};

impl Node {
    /// Whether it is not granted now, whoever holds it. What keeps two sides apart is `Vote::ask`; here it
    /// is seen to that both count the same boxes and both kernels ask, and, so that the right one wins, that
    /// who runs goes on.
    pub(super) fn may_not_grant(
        &self,
        id: &VolumeId,
        side: &BoxName,
        counted: &Counted,
        primary: bool,
    ) -> bool {
        let Some(a) = self.intent.assignments.get(id).filter(|a| a.fenced) else { return true };
        if !self.sides(a).any(|name| name == side) || self.is_behind(counted) {
            return true;
        }
        // What it does not know of can only be for this side, if the other needs nothing.
        let free = |name: &BoxName| self.votes.freed.get(id).is_some_and(|freed| freed.contains(name));
        if !self.is_known(id) && !self.sides(a).all(|name| name == side || free(name)) {
            return true;
        }
        let Some(other) = self.sides(a).find(|name| *name != side) else { return true };
        let there = if self.alive.contains(other) { self.reports.get(other) } else { None };
        let resource = there.and_then(|report| report.resource(&a.resource));
        // A Primary that runs, or could, is not outvoted by a Secondary whose wire is cut.
        let used = resource
            .is_some_and(|r| r.role == Role::Primary && r.disk_of(a.minor) == Some(DiskState::UpToDate));
        used && (!primary || other == &self.me)
    }

    /// It knows less than this box of who belongs to the cluster: of boxes that joined, or of those that were
    /// removed, which may know as little, and make a majority with it.
    fn is_behind(&self, counted: &Counted) -> bool {
        counted.stamp < self.intent.stamp && !self.intent.members.keys().eq(&counted.members)
    }

    /// That box has not heard yet that the resource does without its copy.
    fn is_former_side(&self, id: &VolumeId, on: &BoxName, stamp: Stamp) -> bool {
        let a = self.intent.assignments.get(id).filter(|_| stamp < self.intent.stamp);
        a.is_some_and(|a| !self.sides(a).any(|side| side == on))
    }

    /// This box has not heard yet that the resource does without one of its copies, and would vote for that one.
    fn counts_a_former_side(&self, id: &VolumeId, sides: &BTreeSet<BoxName>, stamp: Stamp) -> bool {
        let a = self.intent.assignments.get(id).filter(|_| self.intent.stamp < stamp);
        a.is_some_and(|a| self.sides(a).any(|side| !sides.contains(side)))
    }

    pub(in crate::node) fn vote_message(&mut self, from: BoxName, message: VoteMessage) {
        // Its link may not be cut yet.
        let stranger = !self.intent.members.contains_key(&from);
        match message {
            VoteMessage::Ask { id, round, .. } if stranger => {
                let denied = VoteMessage::Denied { id, round, holder: None };
                self.out.push(Output::Send(from, Message::Vote(denied)));
            }
            _ if stranger => {}
            VoteMessage::Ask { id, round, members, stamp, primary } => {
                let counted = Counted { members, stamp };
                // Whoever leads may not reach it. If one does, it listens to that one.
                if self.is_behind(&counted) || self.is_former_side(&id, &from, stamp) {
                    let records = Arc::new(self.known_intent().records());
                    self.out.push(Output::Send(from.clone(), Message::Named(records)));
                }
                self.vote_asked(from, id, round, &counted, primary);
            }
            VoteMessage::Granted { id, round } => self.vote_answered(from, &id, round, Ok(())),
            VoteMessage::Denied { id, round, holder } => self.vote_answered(from, &id, round, Err(holder)),
            // It comes again for as long as this box reports the grant.
            VoteMessage::Release { id, sides, stamp, .. }
                if self.counts_a_former_side(&id, &sides, stamp) => {}
            VoteMessage::Release { id, round, .. } => self.release(&id, &from, round),
            VoteMessage::Free { id } => self.freed(&id, from),
        }
    }

    // ---- whether it knows what it has granted

    /// That side needs no grant of an earlier time. When none does, this box knows what it has granted:
    /// nothing.
    pub(super) fn freed(&mut self, id: &VolumeId, side: BoxName) {
        self.votes.freed.entry(id.clone()).or_default().insert(side);
        self.check_known(id);
    }

    fn check_known(&mut self, id: &VolumeId) {
        let Some(a) = self.intent.assignments.get(id) else { return };
        let all = |freed: &BTreeSet<BoxName>| self.sides(a).all(|side| freed.contains(side));
        if !self.is_known(id) && self.votes.freed.get(id).is_some_and(all) {
            self.votes.kept.entry(id.clone()).or_default().known = true;
            self.keep(id, None);
        }
        if self.is_known(id) {
            self.votes.freed.remove(id);
        }
    }

    /// Resources with two copies of which it does not know that. Of its own copies, what it relied on is not
    /// known either.
    pub(super) fn check_unsure(&mut self) {
        let intent = Arc::clone(&self.intent);
        let two = |a: &&Assignment| {
            let votes = a.fenced || is_majority_of_use(&intent.members);
            votes && self.sides(a).count() == 2 && !self.is_known(&a.id)
        };
        let unsure: BTreeSet<VolumeId> =
            intent.assignments.values().filter(two).map(|a| a.id.clone()).collect();
        for id in &unsure {
            let freed = self.votes.freed.get(id).is_some_and(|freed| freed.contains(&self.me));
            if !freed && self.copy(id).is_some() {
                self.votes.campaigns.entry(id.clone()).or_default().relied = true;
            }
            self.check_known(id);
        }
        let still = |id: &VolumeId| !self.is_known(id);
        let unsure: BTreeSet<VolumeId> = unsure.into_iter().filter(still).collect();
        if self.mine().unsure != unsure {
            self.change_mine().unsure = unsure;
            // Who leads has votes begin by it.
            self.facts_changed = true;
        }
    }

    /// What others do not know whether they have granted it to this box, which has not relied on it: it needs
    /// it no more. It is said once what this box knows of them as members is durable: from then on it counts
    /// them.
    pub(super) fn free_others(&mut self) {
        let unsure =
            self.reports.iter().filter(|(name, _)| *name != &self.me && self.links.linked.contains(*name));
        let pairs = unsure.flat_map(|(name, report)| report.unsure.iter().map(move |id| (name, id)));
        let needs = |id: &VolumeId| self.votes.campaigns.get(id).is_some_and(|campaign| campaign.relied);
        let due = pairs.filter(|(name, id)| {
            let told = self.votes.told.contains(&((*name).clone(), (*id).clone()));
            !told && self.copy(id).is_some() && !needs(id) && self.intent.members.contains_key(*name)
        });
        let due: Vec<(BoxName, VolumeId)> = due.map(|(name, id)| (name.clone(), id.clone())).collect();
        for (name, id) in due {
            self.votes.told.insert((name.clone(), id.clone()));
            let campaign = self.votes.campaigns.get_mut(&id);
            campaign.and_then(|campaign| campaign.tally.as_mut()).into_iter().for_each(|t| t.forget(&name));
            self.votes.kept.entry(id.clone()).or_default();
            self.keep(&id, Some(Due::Send(name, VoteMessage::Free { id: id.clone() })));
        }
    }

    /// Its link is new: it may have begun anew.
    pub(in crate::node) fn untold(&mut self, name: &BoxName) {
        self.votes.told.retain(|(to, _)| to != name);
    }

    /// Boxes that are members no more, or that have a new life under an old name: what they granted is void,
    /// and what they said.
    pub(in crate::node) fn forget_voters(&mut self, gone: &BTreeSet<BoxName>) {
        for name in gone {
            self.untold(name);
            self.votes.freed.values_mut().for_each(|freed| freed.retain(|side| side != name));
            for campaign in self.votes.campaigns.values_mut() {
                campaign.tally.iter_mut().for_each(|tally| tally.forget(name));
            }
        }
    }

    fn vote_asked(&mut self, from: BoxName, id: VolumeId, round: u64, counted: &Counted, primary: bool) {
        let holder = match self.votes.kept.get(&id).and_then(|vote| vote.grant.as_ref()) {
            Some(held) if held.side != from => Some(held.side.clone()),
            Some(_) | None => None,
        };
        let known = self.intent.assignments.contains_key(&id);
        let denied = VoteMessage::Denied { id: id.clone(), round, holder: holder.clone().filter(|_| known) };
        if self.may_not_grant(&id, &from, counted, primary) {
            return self.out.push(Output::Send(from, Message::Vote(denied)));
        }
        let vote = self.votes.kept.entry(id.clone()).or_default();
        match vote.ask(&from, round) {
            Ok(()) => {
                vote.known = true;
                let granted = VoteMessage::Granted { id: id.clone(), round };
                self.keep(&id, Some(Due::Send(from, granted)));
            }
            Err(_) => self.out.push(Output::Send(from, Message::Vote(denied))),
        }
    }

    pub(super) fn release(&mut self, id: &VolumeId, side: &BoxName, upto: u64) {
        if self.votes.kept.get_mut(id).is_some_and(|vote| vote.release(side, upto)) {
            self.keep(id, None);
        }
    }
}
