//! Copies of the store: every box has one, and one may be newer than what a leader opened.
//!
//! Why a copy may be taken over: a box keeps and tells only what was durable on the meta resource
//! (`committed` comes before `Save` and before `tell_others`), or what a leader told it, which was. So all
//! that is in a copy was a commit of this cluster, and if the store lacks it, the store lost it: a damaged
//! end of sled's log opens as if nothing had been there. Such a store is repaired by its owner's copy before
//! it says anything, in the epoch's first commit. Another box's copy comes later, over its link: it is taken
//! over as a whole, in an epoch of its own, as long as no wish was granted in this leadership. After that,
//! taking it would lose what was acknowledged since, so it is not taken, and `health` says what is missing.
//!
//! How it is noticed: a leader knows with which stamp it began. A stamp that is newer and of none of its own
//! epochs is of a commit that it does not have. Where that is not noticed by the leader, a box that is told a
//! first state of an epoch with a revision not above its own, or one of an epoch below its own, offers what
//! it has.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use holdfast_model::{
    drbd::DrbdVersion,
    intent::{Change, Cluster, Intent, Record, Stamp, Txn},
    message::Message,
    mutant,
    values::names::BoxName,
};

use super::{Context, Effect, Lead, Leadership};
use crate::{leader::replicas::lead_alone, node::Output};

/// A leader that takes a copy over has done so by then.
const TAKEN_WITHIN_MS: u64 = 3_000;

/// What a leadership began with.
#[derive(Debug)]
pub(super) struct Begun {
    /// The newest commit that it has of others' epochs.
    base: Stamp,
    /// The epochs that it began.
    epochs: BTreeSet<u64>,
    /// It has granted wishes: what it has must not be replaced any more.
    granted: bool,
    /// By an operator's order: which copies of the store there are is its own word.
    by_order: bool,
}

impl Begun {
    fn lacks(&self, stamp: Stamp) -> bool {
        !self.epochs.contains(&stamp.epoch) && stamp > self.base
    }
}

/// A leader was shown commits that its store lacks.
#[derive(Debug)]
pub(super) struct Offer {
    to: BoxName,
    /// In which it led then.
    epoch: u64,
    /// It is not followed before, in that epoch. None: that is over.
    until_ms: Option<u64>,
}

/// The changes that make `new` of `old`, but for the stamp.
fn difference(old: &Intent, new: &Intent) -> Txn {
    let by_key = |intent: &Intent| -> BTreeMap<String, Record> {
        intent.records().into_iter().map(|record| (record.key(), record)).collect()
    };
    let (mut old, mut new) = (by_key(old), by_key(new));
    let stamp = Record::Stamp(Stamp::default()).key();
    old.remove(&stamp);
    new.remove(&stamp);
    let gone = old.keys().filter(|key| !new.contains_key(*key));
    let mut txn: Txn = gone.map(|key| Change::Delete(key.clone())).collect();
    txn.extend(
        new.into_iter().filter(|(key, record)| old.get(key) != Some(record)).map(|(_, r)| Change::Put(r)),
    );
    txn
}

/// `own` orders a copy of the store to be removed that `other` goes on with, as after a takeover. Its box may be at
/// that already, so the order stands.
fn has_given_up_copy(own: &Intent, other: &Intent) -> bool {
    other.meta().is_some_and(|meta| {
        let mut orders = own.removals_of(&meta.id).map(|(_, order)| order).filter(|order| !order.is_linked());
        orders.any(|order| meta.legs.get(&order.on).is_some_and(|leg| leg.life == order.leg.life))
    })
}

/// The others keep no link for this member's copy of the store: what it committed there would be a fork.
fn is_left_behind(intent: &Intent, me: &BoxName) -> bool {
    intent.meta().filter(|meta| !meta.legs.contains_key(me)).is_some_and(|meta| {
        intent.removals_of(&meta.id).any(|(_, order)| &order.on == me && !order.is_linked())
    })
}

fn cluster_id(intent: &Intent) -> Option<&str> {
    intent.cluster.as_ref().map(|cluster| cluster.id.as_str())
}

fn shown(stamp: Stamp) -> String {
    format!("election term {}, revision {}", stamp.epoch, stamp.revision)
}

impl Leadership {
    /// What a leadership begins with, from what the store on the meta resource holds: the state, the epoch's
    /// first commit, which is in that state already, and what to remember. The error is why there is none.
    pub(super) fn begin_with(
        &mut self,
        cx: &Context<'_>,
        stored: Intent,
    ) -> Result<(Intent, Txn, Begun), String> {
        let (known, own) = (cx.intent.stamp, cx.intent);
        let is_empty = stored == Intent::default();
        if !is_empty && cluster_id(&stored) != cluster_id(own) {
            return Err(
                "the store on holdfast-meta belongs to another cluster, and is left unchanged".to_owned()
            );
        }
        // A store that is opened by order may end with commits that nobody was told of, and another has led since.
        let is_takeover = self.before_order.is_some() || cx.is_ordered;
        let is_ahead = known.revision > stored.stamp.revision || is_takeover;
        let takes_own = self.founding && is_empty || known > stored.stamp && is_ahead;
        if is_empty && !takes_own {
            // Whoever has a copy answers, and with it the next try succeeds.
            self.effects.push(Effect::TellOthers(Message::Recall));
            return Err(
                "the store on holdfast-meta is empty, and this box has no cached copy: requesting one from \
                 the other boxes"
                    .to_owned(),
            );
        }
        let by_order = self.before_order.take().is_some();
        if takes_own && (!self.founding || by_order) {
            let had = if is_empty { "was empty".to_owned() } else { format!("had {}", shown(stored.stamp)) };
            self.note(format!(
                "the store on holdfast-meta {had}, and is restored from this box's cached copy ({}): check \
                 that your recent changes are present",
                shown(known)
            ));
        } else if stored.stamp < known {
            self.note(format!(
                "the store on holdfast-meta has {}, but this box's cached copy has {}: acknowledged writes \
                 may be lost",
                shown(stored.stamp),
                shown(known)
            ));
        }
        let mut txn = if takes_own { difference(&stored, own) } else { Txn::new() };
        // The order is younger than what is stored.
        let legs = stored.meta().filter(|meta| by_order && !takes_own && !meta.legs.keys().eq([cx.me]));
        if let Some((alone, removals)) = legs.map(|meta| lead_alone(&stored, meta, cx.me)) {
            txn.extend(removals);
            txn.push(Change::Put(Record::Assignment(alone)));
        }
        let mut tip = stored;
        let base = if takes_own { known } else { tip.stamp };
        let stamp = cx.next_epoch([tip.stamp, known]);
        tip.apply(&txn);
        tip.stamp = base;
        if is_left_behind(&tip, cx.me) {
            self.effects.push(Effect::Adopt(tip));
            return Err("this copy of the cluster store has missed commits".to_owned());
        }
        if let Some(leader) = cx.leads_unelected(&tip).filter(|_| !by_order).cloned() {
            self.effects.push(Effect::Adopt(tip));
            return Err(format!("the cluster store names {leader} as the fixed leader"));
        }
        self.effects.push(Effect::Replace(tip.clone()));
        // Without a majority to ask it is who led last that leads.
        let other = tip.cluster.as_ref().filter(|cluster| cluster.leader != *cx.me || cluster.named);
        txn.extend(other.map(|cluster| cx.leads_in(cluster)));
        txn.push(Change::Put(Record::Stamp(stamp)));
        tip.apply(&txn);
        Ok((tip, txn, Begun { base, epochs: BTreeSet::from([stamp.epoch]), granted: false, by_order }))
    }

    /// Whether a box with this stamp has a commit that is missing here, and that this box should have to
    /// lead.
    pub(in crate::node) fn lacks(&self, cx: &Context<'_>, stamp: Stamp) -> bool {
        match &self.lead {
            // Another may have begun to lead in the same second, and have come further.
            Lead::Yes { begun, tip, durable: true, .. } => begun.lacks(stamp) || stamp > tip.intent.stamp,
            Lead::Failed { .. } => cx.intent.stamp == Stamp::default() && stamp > Stamp::default(),
            Lead::Yes { .. } | Lead::Opening { .. } | Lead::No => false,
        }
    }

    /// A box in touch has said that it knows commits that this leader's store lacks: they come first, or what
    /// is granted could undo them.
    pub(super) fn awaits_copy(&self, cx: &Context<'_>) -> bool {
        let Lead::Yes { begun, .. } = &self.lead else { return false };
        !begun.granted && cx.links.known.values().any(|stamp| begun.lacks(*stamp))
    }

    /// A request was granted, so no other box's copy may replace the store any more.
    pub(in crate::node) fn note_granted(&mut self) {
        if let Lead::Yes { begun, .. } = &mut self.lead {
            begun.granted = true;
        }
    }

    fn note(&mut self, line: String) {
        self.effects.push(Effect::Note(line));
    }

    /// Shows what this box has to one that leads, or is to.
    pub(in crate::node) fn offer(&mut self, cx: &Context<'_>, to: &BoxName) {
        let records = Arc::new(self.known_intent(cx.intent).records());
        self.output(Output::Send(to.clone(), Message::Copy(records)));
    }

    /// Another box has what may be newer.
    pub(in crate::node) fn take_copy(&mut self, cx: &Context<'_>, from: BoxName, copy: Intent) {
        if cluster_id(&copy) != cluster_id(cx.intent) {
            return;
        }
        let lacks = self.lacks(cx, copy.stamp);
        let stamp = match &self.lead {
            Lead::Yes { tip, .. } => cx.next_epoch([tip.intent.stamp, copy.stamp]),
            Lead::No | Lead::Opening { .. } | Lead::Failed { .. } => Stamp::default(),
        };
        let leads = copy.cluster.as_ref().map(|cluster| cx.leads_in(cluster));
        match &mut self.lead {
            Lead::Yes { tip, begun, durable: true, .. } if lacks => {
                let (base, granted) = (begun.base, begun.granted);
                let mut txn = if granted { Txn::new() } else { difference(&tip.intent, &copy) };
                let keeps_meta = begun.by_order || has_given_up_copy(&tip.intent, &copy);
                txn.retain(|change| !keeps_meta || !change.is_about_meta());
                txn.extend(leads.filter(|_| !granted));
                txn.push(Change::Put(Record::Stamp(stamp)));
                begun.base = base.max(copy.stamp);
                begun.epochs.insert(stamp.epoch);
                let (had, has) = (shown(base), shown(copy.stamp));
                let note = if granted {
                    format!(
                        "{from} has {has} of the cluster store, but the leader started from an older \
                         revision ({had}) and has accepted requests since: acknowledged writes may be lost"
                    )
                } else {
                    format!(
                        "{from} has {has} of the cluster store, but the leader started from an older \
                         revision ({had}), so the store is restored from the newer one: check that your \
                         recent changes are present"
                    )
                };
                // The copy may be of who led next, and this box a leader of old: then the commit fails.
                self.push_commit(txn, Vec::new(), Some(note));
            }
            // It may have followed this box since it said what it knows: that is awaited no longer.
            Lead::Yes { durable: true, .. } => self.effects.push(Effect::NotAhead(from, copy.stamp)),
            // Without a stamp: it knows who it is and no more.
            Lead::No | Lead::Opening { .. } | Lead::Failed { .. } if cx.intent.stamp == Stamp::default() => {
                self.effects.push(Effect::Adopt(copy));
            }
            Lead::No | Lead::Opening { .. } | Lead::Failed { .. } | Lead::Yes { .. } => {}
        }
    }

    /// What a leader tells is older than what is here, or began from what was: it is told so. True: it is
    /// not followed yet, or this box would undo what it has built since.
    pub(in crate::node) fn check_older(&mut self, cx: &Context<'_>, from: &BoxName, new: Stamp) -> bool {
        let mine = cx.intent.stamp;
        let is_heard = cx.leader.is_none_or(|leader| leader == from);
        if new.epoch < mine.epoch && is_heard {
            self.offer(cx, from);
        } else if new.epoch > mine.epoch && new.revision <= mine.revision {
            if let Some(offer) = self.offer.as_ref().filter(|offer| offer.epoch == new.epoch) {
                return offer.until_ms.is_some();
            }
            self.note(format!(
                "{from} leads with a cluster store ({}) that lacks changes cached on this box ({}): \
                 sending them to the leader",
                shown(new),
                shown(mine)
            ));
            self.offer(cx, from);
            let until_ms = Some(cx.now_ms + TAKEN_WITHIN_MS);
            self.offer = Some(Offer { to: from.clone(), epoch: new.epoch, until_ms });
            return true;
        }
        false
    }

    /// A leader that has not taken this box's copy over in time is followed as it is.
    pub(in crate::node) fn check_offer(&mut self, cx: &Context<'_>) {
        let Some(offer) = &mut self.offer else { return };
        if offer.until_ms.take_if(|ms| cx.now_ms >= *ms).is_some() && cx.intent.stamp.epoch < offer.epoch {
            self.effects.push(Effect::Output(Output::Send(offer.to.clone(), Message::Behind)));
        }
    }
}

impl Context<'_> {
    /// DRBD 9: this box was elected, and the store is on too few boxes for that by now. The vote was that of a box
    /// that is out, and the one that the store names goes on without a quorum: that one.
    fn leads_unelected<'a>(&self, stored: &'a Intent) -> Option<&'a BoxName> {
        let nine = self.mine.drbd_version.is_some_and(DrbdVersion::is_9);
        let (meta, leader) = (stored.meta()?, &stored.cluster.as_ref()?.leader);
        let has_ended = nine && self.may_succeed() && !self.elects(&stored.with_leaving(meta));
        (has_ended && leader != self.me && meta.replicas().any(|on| on == leader)).then_some(leader)
    }

    fn leads_in(&self, cluster: &Cluster) -> Change {
        Change::Put(Record::Cluster(Cluster { leader: self.me.clone(), named: false, ..cluster.clone() }))
    }

    /// Newer than all of these, in an epoch that no leadership had: not only larger, since this box need not
    /// know of all that there were. Two that begin with the same old store do not begin in the same second.
    /// The clock may be behind, so the epochs that linked boxes know count, too.
    fn next_epoch(&self, stamps: [Stamp; 2]) -> Stamp {
        let epoch = stamps.iter().chain(self.links.known.values()).map(|s| s.epoch).max().unwrap_or(0);
        let revision = stamps.iter().map(|s| s.revision).max().unwrap_or(0);
        let next = epoch.saturating_add(1).max(self.now_s);
        Stamp {
            epoch: if mutant::is("keep the epoch") { epoch } else { next },
            revision: revision.saturating_add(1),
        }
    }
}
