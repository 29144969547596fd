//! What this box grants, and whether it knows what it has granted.

use std::{collections::BTreeSet, sync::Arc};

use holdfast_model::{
    drbd::{DiskState, Role, vote::VoteMessage},
    intent::{Assignment, is_majority_of_use},
    message::Message,
    values::names::{BoxName, VolumeId},
};

use super::{Context, Counted, Due, Effect, Votes};
use crate::node::Output;

impl Votes {
    /// Whether it is not granted now, whoever holds it. What keeps two sides apart is `Vote::ask`; here it
    /// is seen to that both count the same boxes and both kernels ask, and, so that the right one wins, that
    /// who runs goes on.
    pub(super) fn may_not_grant(
        &self,
        cx: &Context<'_>,
        id: &VolumeId,
        side: &BoxName,
        counted: &Counted,
        primary: bool,
    ) -> bool {
        let Some(a) = cx.intent.assignments.get(id).filter(|a| a.is_fenced()) else { return true };
        if !cx.sides(a).any(|name| name == side) || cx.is_behind(counted) {
            return true;
        }
        // What it does not know of can only be for this side, if the other needs nothing.
        let free = |name: &BoxName| self.freed.get(id).is_some_and(|freed| freed.contains(name));
        if !self.is_known(id) && !cx.sides(a).all(|name| name == side || free(name)) {
            return true;
        }
        let Some(other) = cx.sides(a).find(|name| *name != side) else { return true };
        let resource = cx.world.current(other).and_then(|report| report.resource(&a.resource));
        // A Primary that runs, or could, is not outvoted by a Secondary whose wire is cut.
        let used = resource
            .is_some_and(|r| r.role == Role::Primary && r.disk_of(a.minor) == Some(DiskState::UpToDate));
        used && (!primary || other == cx.me)
    }

    /// Another box asks for a vote, answers, or gives one back.
    pub(in crate::node) fn vote_message(&mut self, cx: &Context<'_>, from: BoxName, message: VoteMessage) {
        // Its link may not be cut yet.
        let stranger = !cx.intent.members.contains_key(&from);
        match message {
            VoteMessage::Ask { id, round, .. } if stranger => {
                self.send(from, VoteMessage::Denied { id, round, holder: None });
            }
            _ if stranger => {}
            VoteMessage::Ask { id, round, members, stamp, primary } => {
                let counted = Counted { members, stamp };
                // Whoever leads may not reach it. If one does, it listens to that one.
                if cx.is_behind(&counted) || cx.is_former_side(&id, &from, stamp) {
                    let records = Arc::new(cx.committed.records());
                    self.output(Output::Send(from.clone(), Message::Named(records)));
                }
                self.vote_asked(cx, from, id, round, &counted, primary);
            }
            VoteMessage::Granted { id, round } => self.vote_answered(cx, from, &id, round, Ok(())),
            VoteMessage::Denied { id, round, holder } => {
                self.vote_answered(cx, from, &id, round, Err(holder))
            }
            // It comes again for as long as this box reports the grant.
            VoteMessage::Release { id, sides, stamp, .. } if cx.counts_a_former_side(&id, &sides, stamp) => {}
            VoteMessage::Release { id, round, .. } => self.release(&id, &from, round),
            VoteMessage::Free { id } => self.freed(cx, &id, from),
        }
    }

    // ---- whether it knows what it has granted

    /// That side needs no grant of an earlier time. When none does, this box knows what it has granted:
    /// nothing.
    pub(super) fn freed(&mut self, cx: &Context<'_>, id: &VolumeId, side: BoxName) {
        self.freed.entry(id.clone()).or_default().insert(side);
        self.check_known(cx, id);
    }

    fn check_known(&mut self, cx: &Context<'_>, id: &VolumeId) {
        let Some(a) = cx.intent.assignments.get(id) else { return };
        let all = |freed: &BTreeSet<BoxName>| cx.sides(a).all(|side| freed.contains(side));
        if !self.is_known(id) && self.freed.get(id).is_some_and(all) {
            self.kept.entry(id.clone()).or_default().known = true;
            self.keep(id, None);
        }
        if self.is_known(id) {
            self.freed.remove(id);
        }
    }

    /// Resources with two copies of which it does not know that. Of its own copies, what it relied on is not
    /// known either.
    pub(super) fn check_unsure(&mut self, cx: &Context<'_>) {
        let two = |a: &&Assignment| {
            let votes = a.is_fenced() || is_majority_of_use(&cx.intent.members);
            votes && cx.sides(a).count() == 2 && !self.is_known(&a.id)
        };
        let unsure: BTreeSet<VolumeId> =
            cx.intent.assignments.values().filter(two).map(|a| a.id.clone()).collect();
        for id in &unsure {
            let freed = self.freed.get(id).is_some_and(|freed| freed.contains(cx.me));
            if !freed && cx.copy(id).is_some() {
                self.campaigns.entry(id.clone()).or_default().relied = true;
            }
            self.check_known(cx, id);
        }
        let still = |id: &VolumeId| !self.is_known(id);
        let unsure = unsure.into_iter().filter(still).collect();
        self.effects.push(Effect::Unsure(unsure));
    }

    /// What others do not know whether they have granted it to this box, which has not relied on it: it needs
    /// it no more. It is said once what this box knows of them as members is durable: from then on it counts
    /// them.
    pub(super) fn free_others(&mut self, cx: &Context<'_>) {
        let unsure = cx.world.reports.iter().filter(|(name, _)| *name != cx.me && cx.linked.contains(*name));
        let pairs = unsure.flat_map(|(name, report)| report.unsure.iter().map(move |id| (name, id)));
        let needs = |id: &VolumeId| self.campaigns.get(id).is_some_and(|campaign| campaign.relied);
        let due = pairs.filter(|(name, id)| {
            let told = self.told.contains(&((*name).clone(), (*id).clone()));
            !told && cx.copy(id).is_some() && !needs(id) && cx.intent.members.contains_key(*name)
        });
        let due: Vec<(BoxName, VolumeId)> = due.map(|(name, id)| (name.clone(), id.clone())).collect();
        for (name, id) in due {
            self.told.insert((name.clone(), id.clone()));
            let campaign = self.campaigns.get_mut(&id);
            campaign.and_then(|campaign| campaign.tally.as_mut()).into_iter().for_each(|t| t.forget(&name));
            self.kept.entry(id.clone()).or_default();
            self.keep(&id, Some(Due::Send(name, VoteMessage::Free { id: id.clone() })));
        }
    }

    /// Its link is new: it may have begun anew.
    pub(in crate::node) fn untold(&mut self, name: &BoxName) {
        self.told.retain(|(to, _)| to != name);
    }

    /// Boxes that are members no more, or that have a new life under an old name: what they granted is void,
    /// and what they said.
    pub(in crate::node) fn forget_voters(&mut self, gone: &BTreeSet<BoxName>) {
        for name in gone {
            self.untold(name);
            self.freed.values_mut().for_each(|freed| freed.retain(|side| side != name));
            for campaign in self.campaigns.values_mut() {
                campaign.tally.iter_mut().for_each(|tally| tally.forget(name));
            }
        }
    }

    fn vote_asked(
        &mut self,
        cx: &Context<'_>,
        from: BoxName,
        id: VolumeId,
        round: u64,
        counted: &Counted,
        primary: bool,
    ) {
        let holder = match self.kept.get(&id).and_then(|vote| vote.grant.as_ref()) {
            Some(held) if held.side != from => Some(held.side.clone()),
            Some(_) | None => None,
        };
        let known = cx.intent.assignments.contains_key(&id);
        let denied = VoteMessage::Denied { id: id.clone(), round, holder: holder.clone().filter(|_| known) };
        if self.may_not_grant(cx, &id, &from, counted, primary) {
            return self.send(from, denied);
        }
        let vote = self.kept.entry(id.clone()).or_default();
        match vote.ask(&from, round) {
            Ok(()) => {
                vote.known = true;
                let granted = VoteMessage::Granted { id: id.clone(), round };
                self.keep(&id, Some(Due::Send(from, granted)));
            }
            Err(_) => self.send(from, denied),
        }
    }

    pub(super) fn release(&mut self, id: &VolumeId, side: &BoxName, upto: u64) {
        if self.kept.get_mut(id).is_some_and(|vote| vote.release(side, upto)) {
            self.keep(id, None);
        }
    }
}
