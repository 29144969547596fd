//! What is done about votes as time goes by.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::{DrbdVersion, fence::FenceCode, vote::Vote},
    values::names::{BoxName, VolumeId},
};

use super::{Campaign, Context, Effect, Votes};
use crate::world::membership;

/// All resources are gone through so often.
const SWEEP_MS: u64 = 250;
/// Grants that are not needed are given back, and the kernel is looked at, no more often.
const MIND_MS: u64 = 1_000;

impl Votes {
    /// When something is to be done about votes though nothing happens.
    pub(in crate::node) fn due_ms(&self, cx: &Context<'_>) -> Option<u64> {
        let owes = cx.world.reports.iter().any(|(name, report)| name != cx.me && !report.unsure.is_empty());
        let needs = self.campaigns.values().any(Campaign::needs_grants);
        let lags = !self.left_behind(cx).is_empty() || !self.caught_up(cx).is_empty();
        let minds = needs || owes || lags || !cx.mine.unsure.is_empty();
        minds.then_some(self.sweep_ms)
    }

    /// Asks for what is needed, gives back what is not, and answers the kernels that have waited long enough.
    pub(in crate::node) fn sweep(&mut self, cx: &Context<'_>) {
        if cx.now_ms < self.sweep_ms {
            return;
        }
        self.sweep_ms = cx.now_ms + SWEEP_MS;
        if cx.mine.drbd_version.is_none_or(DrbdVersion::is_9) {
            return;
        }
        for id in self.caught_up(cx) {
            self.catch_up(&id);
        }
        for id in self.left_behind(cx) {
            self.stay_behind(cx, &id);
        }
        let copies = cx.intent.assignments.values();
        let alone = copies.filter(|a| cx.voted_copy(&a.id).is_some_and(|copy| copy.is_alone()));
        let mut ids: BTreeSet<VolumeId> = alone.map(|a| a.id.clone()).collect();
        ids.extend(self.campaigns.keys().cloned());
        for id in ids {
            self.check_campaign(cx, &id);
        }
        if cx.now_ms >= self.minded_ms + MIND_MS {
            self.minded_ms = cx.now_ms;
            self.check_grants(cx);
        }
    }

    fn check_campaign(&mut self, cx: &Context<'_>, id: &VolumeId) {
        let alone = cx.voted_copy(id).is_some_and(|copy| copy.is_alone());
        let campaign = self.campaigns.entry(id.clone()).or_default();
        if campaign.calls.iter().any(|(_, until_ms)| cx.now_ms >= *until_ms) {
            self.fails(cx, id, FenceCode::NotKnown);
        }
        let Some(campaign) = self.campaigns.get(id) else { return };
        let wanted = alone || !campaign.calls.is_empty();
        let single = cx.intent.assignments.contains_key(id) && cx.copy(id).is_none();
        // The other copy is gone for good. Whoever knows that grants it to nobody else.
        if single && campaign.needs_grants() && membership::most_know_members(&cx.world) {
            return self.give_votes_back(cx, id);
        }
        if !single && campaign.needs_grants() && cx.is_let_go(id) {
            return self.stay_behind(cx, id);
        }
        if wanted && cx.now_ms >= campaign.again_ms {
            self.ask_all(cx, id);
        } else if !wanted && campaign.tally.is_some() && !campaign.relied {
            self.give_votes_back(cx, id);
        }
        self.count_votes(cx, id);
    }

    /// Grants that nobody needs any more: this box's own ones, and those that others hold for it.
    fn check_grants(&mut self, cx: &Context<'_>) {
        for (name, id, round) in self.grants_for_me(cx) {
            let vote = self.kept.entry(id.clone()).or_default();
            vote.asked = vote.asked.max(round);
            let asked = vote.asked;
            if self.campaigns.get(&id).is_some_and(Campaign::needs_grants) {
                continue;
            }
            if name == *cx.me {
                self.release(&id, cx.me, asked);
            } else {
                self.send_release(cx, name, &id, asked);
            }
        }
        self.forget_votes(cx);
        self.check_unsure(cx);
        self.free_others(cx);
        let waits = |(id, campaign): (&VolumeId, &Campaign)| {
            campaign.needs_grants() && cx.copy(id).is_some_and(|copy| copy.has_met())
        };
        if self.campaigns.iter().any(waits) {
            self.effects.push(Effect::LookAtLinks);
        }
    }

    /// The holder, resource and round of each grant for this box. Its own report may lack what this sweep has changed.
    fn grants_for_me(&self, cx: &Context<'_>) -> Vec<(BoxName, VolumeId, u64)> {
        let mut held = Vec::new();
        for (name, report) in cx.world.reports.iter().filter(|(name, _)| cx.world.alive.contains(*name)) {
            let own = self.kept.iter().filter_map(|(id, vote)| Some((id, vote.grant.as_ref()?)));
            let grants: Vec<_> = if name == cx.me { own.collect() } else { report.votes.iter().collect() };
            let for_me = grants.into_iter().filter(|(_, grant)| grant.side == *cx.me);
            held.extend(for_me.map(|(id, grant)| (name.clone(), id.clone(), grant.round)));
        }
        held
    }

    /// Of what is not wanted any more, as the leader says now, nothing is kept.
    fn forget_votes(&mut self, cx: &Context<'_>) {
        if cx.leader.is_none() {
            return;
        }
        let known = |id: &VolumeId| cx.intent.assignments.get(id);
        self.freed.retain(|id, _| cx.intent.assignments.contains_key(id));
        // A box that has forgotten a volume is unsure again when that comes back from the trash.
        self.told.retain(|(name, id)| {
            known(id).is_some() && cx.world.reports.get(name).is_some_and(|report| report.unsure.contains(id))
        });
        let gone: Vec<VolumeId> = self.kept.keys().filter(|id| known(id).is_none()).cloned().collect();
        for id in gone {
            self.fails(cx, &id, FenceCode::NotKnown);
            self.campaigns.remove(&id);
            self.verdicts.remove(&id);
            self.kept.remove(&id);
            self.keep(&id, None);
        }
        let stray = |(id, vote): (&VolumeId, &Vote)| {
            let side = &vote.grant.as_ref()?.side;
            let has_copy = cx.sides(known(id)?).any(|on| on == side);
            (!has_copy).then(|| (id.clone(), side.clone()))
        };
        let stray: Vec<_> = self.kept.iter().filter_map(stray).collect();
        for (id, side) in stray {
            self.release(&id, &side, u64::MAX);
        }
    }

    /// The kernel was looked at.
    pub(in crate::node) fn links_seen(&mut self, met: BTreeSet<String>) {
        self.met = met;
    }

    /// All requests to look at it up to this number are answered by what was seen.
    pub(in crate::node) fn links_looked(&mut self, cx: &Context<'_>, upto: u64) {
        let met = std::mem::take(&mut self.met);
        for id in met.iter().filter_map(|name| Some(&cx.intent.assignment_of(name)?.id)) {
            let over = self.campaigns.get(id).is_some_and(|campaign| {
                campaign.calls.is_empty() && campaign.needs_grants() && upto > campaign.after_look
            });
            if over {
                self.give_votes_back(cx, id);
            }
        }
    }
}
