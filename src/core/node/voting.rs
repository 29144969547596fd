//! Connects [`Votes`] to the node: lends it what it reads, and carries out its effects.

use std::collections::BTreeMap;

use holdfast_model::{drbd::vote::Vote, report::Source, values::names::VolumeId};

use super::{
    Node, Output,
    votes::{Context, Effect, Votes},
};

impl Node {
    /// What this box's own store says that it has granted and asked.
    pub fn remember_votes(&mut self, kept: BTreeMap<VolumeId, Vote>) {
        self.with_votes(|votes, _| votes.remember(kept));
    }

    pub(super) fn vote_context(&self) -> Context<'_> {
        Context {
            me: &self.me,
            now_ms: self.now_ms,
            intent: &self.intent,
            world: self.world(),
            mine: self.mine(),
            committed: self.known_intent(),
            linked: &self.links.linked,
            silence: &self.silence,
            lost: &self.work.stale.lost,
            lanes: &self.work.lanes,
            newest_look: self.newest_look,
            leader: self.leader.as_ref(),
            adrift: self.adrift,
            leads: self.leads(),
            holds_commits: self.leadership.holds_commits(),
            by_order: self.lead_context().goes_on_by_order(),
        }
    }

    /// Runs `act`, and then its effects.
    pub(super) fn with_votes<T>(&mut self, act: impl FnOnce(&mut Votes, &Context<'_>) -> T) -> T {
        let mut votes = std::mem::take(&mut self.votes);
        let result = act(&mut votes, &self.vote_context());
        self.votes = votes;

        for effect in self.votes.take_effects() {
            match effect {
                Effect::Output(output) => self.out.push(output),
                Effect::Grant(id, grant) if self.mine().votes.get(&id) == grant.as_ref() => {}
                Effect::Grant(id, Some(grant)) => drop(self.change_mine().votes.insert(id, grant)),
                Effect::Grant(id, None) => drop(self.change_mine().votes.remove(&id)),
                Effect::Unsure(unsure) if self.mine().unsure == unsure => {}
                Effect::Unsure(unsure) => {
                    self.change_mine().unsure = unsure;
                    // The leader lets voting begin by it.
                    self.facts_changed = true;
                }
                Effect::Replan(resource) => self.work.planned.resource_changed(&resource),
                Effect::LookAtLinks => {
                    let request = self.next_look();
                    self.out.push(Output::Observe(Source::Links, request));
                }
                Effect::Answer(askers) => askers.into_iter().for_each(|asker| self.answer(asker, Ok(()))),
            }
        }
        result
    }
}
