//! Connects [`Leadership`] to the node: lends it what it reads, and carries out its effects.

use holdfast_model::{
    intent::{Intent, Txn},
    message::Message,
    values::names::VolumeId,
};

use super::{
    Node, Output,
    leadership::{Context, Effect, Leadership, MetaVote, Pending},
};

impl Node {
    pub(super) fn lead_context(&self) -> Context<'_> {
        Context {
            me: &self.me,
            now_ms: self.now_ms,
            now_s: self.now_s,
            intent: &self.intent,
            world: self.world(),
            mine: self.mine(),
            links: &self.links,
            silence: &self.silence,
            lost: &self.work.stale.lost,
            leader: self.leader.as_ref(),
            adrift: self.adrift,
            is_ordered: self.is_ordered(),
        }
    }

    pub(super) fn meta_vote(&self) -> MetaVote {
        let verdict = self.intent.meta().and_then(|meta| self.votes.verdicts().get(&meta.id));
        MetaVote { verdict: verdict.copied(), is_awaited: self.votes.awaits_votes(&self.vote_context()) }
    }

    /// Runs `act`, and then its effects. Those may call the leadership again.
    pub(super) fn with_lead<T>(&mut self, act: impl FnOnce(&mut Leadership, &Context<'_>) -> T) -> T {
        let mut leadership = std::mem::take(&mut self.leadership);
        let result = act(&mut leadership, &self.lead_context());
        self.leadership = leadership;

        self.leadership.take_effects().into_iter().for_each(|effect| self.carry_out(effect));
        result
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Output(output) => self.out.push(output),
            Effect::TellOthers(message) => self.tell_others(&message),
            Effect::Note(line) => self.note(line),
            Effect::Answer(askers) => askers.into_iter().for_each(|asker| self.answer(asker, Ok(()))),
            Effect::Apply(txn) => self.apply(&txn),
            Effect::Replace(intent) => self.replace_intent(intent),
            Effect::Adopt(intent) => self.take_over(intent),
            Effect::Committed { commit, is_first } => self.publish_commit(commit, is_first),
            Effect::Released(seq) => self.with_lead(|lead, cx| lead.committed(cx, seq, Ok(()))),
            Effect::Resumed => {
                self.facts_changed = true;
                self.admit_backlog();
            }
            Effect::NotAhead(name, stamp) => {
                self.links.known.insert(name.clone(), stamp);
                self.facts_changed = true;
                self.admit_backlog();
                self.out.push(Output::Send(name, self.state()));
            }
            Effect::Resigned => {
                self.writes.backlog.clear();
                self.writes.retried.clear();
                if self.leader.as_ref() == Some(&self.me) {
                    self.set_leader(None);
                }
            }
        }
    }

    /// Applies and stores a commit that counts, and only then tells of it.
    fn publish_commit(&mut self, commit: Pending, is_first: bool) {
        let from = self.intent.stamp;
        self.apply(&commit.txn);
        // An epoch that began within a leadership took another box's copy over.
        let newly = is_first || self.intent.stamp.epoch != from.epoch;
        let txn = if newly { self.intent.whole() } else { Txn::clone(&commit.txn) };
        self.out.push(Output::Save { whole: newly, txn });

        if newly {
            self.became_leader();
        } else {
            self.tell_commit(from, &commit.txn);
        }
        self.with_votes(|votes, _| votes.acknowledge(commit.askers));
        commit.note.into_iter().for_each(|text| self.note(text));

        self.facts_changed = true;
        self.publish_members();
        self.forward();
        // A refused one leaves no commit behind that would call for the next.
        self.admit_backlog();
        self.with_lead(Leadership::finish_hand_over);
    }

    fn became_leader(&mut self) {
        if self.leadership.end_founding() {
            self.out.push(Output::Founded);
        }
        // Before they are told what would take its place.
        let cx = self.lead_context();
        let more = self.links.known.iter().filter(|(_, stamp)| self.leadership.lacks(&cx, **stamp));
        let asks: Vec<_> = more.map(|(name, _)| Output::Send(name.clone(), Message::Recall)).collect();
        self.out.extend(asks);
        self.tell_state();
        self.set_leader(Some(self.me.clone()));
    }

    /// Without a leader for long, the links may be in the way, since not all were told of a new address. So boxes
    /// tell each other.
    pub(super) fn check_adrift(&mut self) {
        let adrift = self.leadership.is_adrift(&self.lead_context());
        if !std::mem::replace(&mut self.adrift, adrift) && adrift {
            self.tell_others(&self.hello());
        }
    }

    /// Acts on a pending takeover, so that a frozen store resumes at once.
    pub(super) fn check_order(&mut self) {
        self.with_lead(Leadership::continue_alone);
        if self.lead_context().nobody_elects() {
            self.with_votes(|votes, cx| votes.judge(cx, &VolumeId::meta()));
        }
    }

    /// The daemon may end once the leadership allows it, everybody who waits here was answered, and no leader is about to end
    /// a staged request, which the previous release could not read.
    pub(super) fn check_stop(&mut self) {
        let is_settled = self.intent.staged.is_none() || self.leader.is_none();
        if self.leadership.may_stop(&self.lead_context())
            && is_settled
            && self.writes.waiting.iter().all(|w| w.seeks)
        {
            self.out.push(Output::Stopped);
        }
    }

    pub(super) fn known_intent(&self) -> &Intent {
        self.leadership.known_intent(&self.intent)
    }
}
