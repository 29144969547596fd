//! DRBD 9: a partition can be so short that only the Primary notices it, and continues with the tie-breaker. If its box fails
//! before the partition ends, the stale copy keeps its quorum by the same vote, and stays UpToDate.
//!
//! The tie-breaker's daemon has the Primary's last report, and relays it. `plan::quorum::tie_breaker` then drops the stale copy's
//! quorum, which a tie-breaker cannot restore.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{Peer, Resource, Role},
    intent::Assignment,
    values::names::{BoxName, VolumeId},
};

use crate::world::{World, replica::Replica};

/// By resource, the unreachable boxes whose last report here showed a link to this box's copy. If a tie-breaker contradicts that
/// afterwards, its report is the newer one.
#[derive(Clone, Debug, Default)]
pub struct LastLinks(BTreeMap<String, BTreeSet<BoxName>>);

impl LastLinks {
    /// `gone` has become unreachable.
    pub fn box_goes(&mut self, world: &World<'_>, me: &BoxName, gone: &BoxName) {
        let Some(last) = world.reports.get(gone) else { return };
        for a in world.intent.assignments.values() {
            let Some(own) = a.legs.get(me).filter(|leg| leg.pool.is_some()) else { continue };
            let is_already_reported =
                world.reports.values().any(|report| report.ahead.get(&a.id) == Some(gone));
            if !is_already_reported && last.peer(&a.resource, own.node_id).is_some_and(Peer::is_connected) {
                self.0.entry(a.resource.clone()).or_default().insert(gone.clone());
            } else if let Some(boxes) = self.0.get_mut(&a.resource) {
                boxes.remove(gone);
            }
        }
    }

    /// The kernel has `new` in place of `old`. The evidence expires when the copy goes down, loses quorum, is used, or meets an
    /// UpToDate one: the other kernel may be running without its daemon.
    pub fn resource_changes(&mut self, name: &str, old: Option<&Resource>, new: Option<&Resource>) {
        if new.is_none_or(|new| new.lacks_quorum() || is_used(new) || has_just_met(old, new)) {
            self.0.remove(name);
        }
    }

    /// A tie-breaker's newer report says that an unreachable Primary has continued without this box's copy.
    pub fn is_left_behind(&self, world: &World<'_>, a: &Assignment) -> bool {
        let Some(boxes) = self.0.get(&a.resource) else { return false };
        Replica::copies(world, a)
            .any(|copy| boxes.contains(copy.on) && !copy.is_heard() && copy.is_reported_ahead())
    }
}

/// This box or a diskless peer is Primary.
fn is_used(resource: &Resource) -> bool {
    resource.role == Role::Primary
        || resource.peers.values().any(|peer| peer.role == Role::Primary && peer.is_client())
}

fn has_just_met(old: Option<&Resource>, new: &Resource) -> bool {
    let had_met = |id| old.and_then(|old| old.peers.get(id)).is_some_and(Peer::has_good_copy);
    new.peers.iter().any(|(id, peer)| peer.has_good_copy() && !had_met(id))
}

/// The volumes in which `me` is diskless, and `gone` last reported being Primary with only diskless peers. The tie-breaker
/// reports them itself, because the next leader may be the box that was partitioned.
pub fn primaries_by_tie(world: &World<'_>, me: &BoxName, gone: &BoxName) -> Vec<(VolumeId, BoxName)> {
    let all = world.intent.assignments.values();
    let voted = all.filter(|a| a.legs.get(me).is_some_and(|leg| leg.pool.is_none()));
    let ahead = voted.filter(|a| Replica::of(world, a, gone).is_some_and(|it| it.was_primary_by_tie()));
    ahead.map(|a| (a.id.clone(), gone.clone())).collect()
}
