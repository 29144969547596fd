//! What is done about votes as time goes by.

use std::{collections::BTreeSet, sync::Arc};

use holdfast_model::{
    drbd::{DrbdVersion, fence::FenceCode, vote::Vote},
    report::Source,
    values::names::{BoxName, VolumeId},
};

use crate::{
    node::{Node, Output, state::Campaign},
    world::membership,
};

/// All resources are gone through so often.
const SWEEP_MS: u64 = 250;
/// Grants that are not needed are given back, and the kernel is looked at, no more often.
const MIND_MS: u64 = 1_000;

impl Node {
    /// When something is to be done about votes though nothing happens.
    pub(in crate::node) fn votes_due_ms(&self) -> Option<u64> {
        let owes = self.reports.iter().any(|(name, report)| name != &self.me && !report.unsure.is_empty());
        let needs = self.votes.campaigns.values().any(Campaign::needs_grants);
        let lags = !self.left_behind().is_empty() || !self.caught_up().is_empty();
        let minds = needs || owes || lags || !self.mine().unsure.is_empty();
        minds.then_some(self.votes.sweep_ms)
    }

    /// Asks for what is needed, gives back what is not, and answers the kernels that have waited long enough.
    pub(in crate::node) fn check_votes(&mut self) {
        if self.now_ms < self.votes.sweep_ms {
            return;
        }
        self.votes.sweep_ms = self.now_ms + SWEEP_MS;
        if self.mine().drbd_version.is_none_or(DrbdVersion::is_9) {
            return;
        }
        for id in self.caught_up() {
            self.catch_up(&id);
        }
        for id in self.left_behind() {
            self.stay_behind(&id);
        }
        let copies = self.intent.assignments.values();
        let alone = copies.filter(|a| self.voted_copy(&a.id).is_some_and(|copy| copy.is_alone()));
        let mut ids: BTreeSet<VolumeId> = alone.map(|a| a.id.clone()).collect();
        ids.extend(self.votes.campaigns.keys().cloned());
        for id in ids {
            self.check_campaign(&id);
        }
        if self.now_ms >= self.votes.minded_ms + MIND_MS {
            self.votes.minded_ms = self.now_ms;
            self.check_grants();
        }
    }

    fn check_campaign(&mut self, id: &VolumeId) {
        let now_ms = self.now_ms;
        let alone = self.voted_copy(id).is_some_and(|copy| copy.is_alone());
        let campaign = self.votes.campaigns.entry(id.clone()).or_default();
        if campaign.calls.iter().any(|(_, until_ms)| now_ms >= *until_ms) {
            self.fails(id, FenceCode::NotKnown);
        }
        let Some(campaign) = self.votes.campaigns.get(id) else { return };
        let wanted = alone || !campaign.calls.is_empty();
        let single = self.intent.assignments.contains_key(id) && self.copy(id).is_none();
        // The other copy is gone for good. Whoever knows that grants it to nobody else.
        if single && campaign.needs_grants() && membership::most_know_members(&self.world()) {
            return self.give_votes_back(id);
        }
        if !single && campaign.needs_grants() && self.is_let_go(id) {
            return self.stay_behind(id);
        }
        if wanted && now_ms >= campaign.again_ms {
            self.ask_all(id);
        } else if !wanted && campaign.tally.is_some() && !campaign.relied {
            self.give_votes_back(id);
        }
        self.count_votes(id);
    }

    /// Grants that nobody needs any more: this box's own ones, and those that others hold for it.
    fn check_grants(&mut self) {
        let holders = self.reports.iter().filter(|(name, _)| self.alive.contains(*name));
        let held: Vec<(BoxName, VolumeId, u64)> = holders
            .flat_map(|(name, report)| report.votes.iter().map(move |(id, grant)| (name, id, grant)))
            .filter(|(_, _, grant)| grant.side == self.me)
            .map(|(name, id, grant)| (name.clone(), id.clone(), grant.round))
            .collect();
        for (name, id, round) in held {
            let vote = self.votes.kept.entry(id.clone()).or_default();
            vote.asked = vote.asked.max(round);
            let asked = vote.asked;
            if self.votes.campaigns.get(&id).is_some_and(Campaign::needs_grants) {
                continue;
            }
            if name == self.me {
                self.release(&id, &self.me.clone(), asked);
            } else {
                self.send_release(name, &id, asked);
            }
        }
        self.forget_votes();
        self.check_unsure();
        self.free_others();
        let waits = |(id, campaign): (&VolumeId, &Campaign)| {
            campaign.needs_grants() && self.copy(id).is_some_and(|copy| copy.has_met())
        };
        if self.votes.campaigns.iter().any(waits) {
            let request = self.next_look();
            self.out.push(Output::Observe(Source::Links, request));
        }
    }

    /// Of what is not wanted any more, as the leader says now, nothing is kept.
    fn forget_votes(&mut self) {
        if self.leader.is_none() {
            return;
        }
        let intent = Arc::clone(&self.intent);
        let known = |id: &VolumeId| intent.assignments.get(id);
        self.votes.freed.retain(|id, _| intent.assignments.contains_key(id));
        // A box that has forgotten a volume is unsure again when that comes back from the trash.
        self.votes.told.retain(|(name, id)| {
            known(id).is_some() && self.reports.get(name).is_some_and(|report| report.unsure.contains(id))
        });
        let gone: Vec<VolumeId> = self.votes.kept.keys().filter(|id| known(id).is_none()).cloned().collect();
        for id in gone {
            self.fails(&id, FenceCode::NotKnown);
            self.votes.campaigns.remove(&id);
            self.votes.verdicts.remove(&id);
            self.votes.kept.remove(&id);
            self.keep(&id, None);
        }
        let stray = |(id, vote): (&VolumeId, &Vote)| {
            let side = &vote.grant.as_ref()?.side;
            let has_copy = self.sides(known(id)?).any(|on| on == side);
            (!has_copy).then(|| (id.clone(), side.clone()))
        };
        let stray: Vec<_> = self.votes.kept.iter().filter_map(stray).collect();
        for (id, side) in stray {
            self.release(&id, &side, u64::MAX);
        }
    }

    /// The kernel was looked at.
    pub(in crate::node) fn links_seen(&mut self, met: BTreeSet<String>) {
        self.votes.met = met;
    }

    /// All requests to look at it up to this number are answered by what was seen.
    pub(in crate::node) fn links_looked(&mut self, upto: u64) {
        let met = std::mem::take(&mut self.votes.met);
        let ids = met.iter().filter_map(|name| Some(self.intent.assignment_of(name)?.id.clone()));
        for id in ids.collect::<Vec<_>>() {
            let over = self.votes.campaigns.get(&id).is_some_and(|campaign| {
                campaign.calls.is_empty() && campaign.needs_grants() && upto > campaign.after_look
            });
            if over {
                self.give_votes_back(&id);
            }
        }
    }
}
