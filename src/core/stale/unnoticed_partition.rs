//! DRBD 9: a cut can be so short that only the Primary notices it. That goes on with the tie-breaker. If its box goes
//! off before the cut ends, the old copy keeps its quorum by the same vote, and DRBD calls it UpToDate.
//!
//! The tie-breaker's daemon has heard the Primary's last word, and tells of it. The old copy then gives its quorum up,
//! as if it had noticed the cut: a tie-breaker keeps a quorum, and gives none back.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::{
    model::{
        drbd::{Peer, Resource, Role},
        intent::Assignment,
        values::names::{BoxName, VolumeId},
    },
    world::{World, replica::Replica},
};

/// By resource, boxes that said last that they were linked to the copy here. If a tie-breaker says otherwise after that, it
/// has the newer word. This ends when the copy is linked anew, is used, or has lost its quorum: a kernel goes on without
/// its daemon.
#[derive(Clone, Debug, Default)]
pub struct LastLinks(BTreeMap<String, BTreeSet<BoxName>>);

impl LastLinks {
    /// `gone` is not heard any more.
    pub fn box_goes(&mut self, world: &World<'_>, me: &BoxName, gone: &BoxName) {
        let Some(last) = world.reports.get(gone) else { return };
        for a in world.intent.assignments.values() {
            let Some(own) = a.legs.get(me).filter(|leg| leg.pool.is_some()) else { continue };
            let is_told = world.reports.values().any(|report| report.ahead.get(&a.id) == Some(gone));
            if !is_told && last.peer(&a.resource, own.node_id).is_some_and(Peer::is_connected) {
                self.0.entry(a.resource.clone()).or_default().insert(gone.clone());
            } else if let Some(boxes) = self.0.get_mut(&a.resource) {
                boxes.remove(gone);
            }
        }
    }

    /// The kernel has `new` in the place of `old`.
    pub fn resource_changes(&mut self, name: &str, old: Option<&Resource>, new: Option<&Resource>) {
        let is_met = |(id, peer): (&u8, &Peer)| {
            peer.has_good_copy() && !old.and_then(|old| old.peers.get(id)).is_some_and(Peer::has_good_copy)
        };
        let uses = |peer: &Peer| peer.role == Role::Primary && peer.device().is_some_and(|it| it.client);
        let is_used = |new: &Resource| new.role == Role::Primary || new.peers.values().any(uses);
        if new.is_none_or(|new| new.lacks_quorum() || is_used(new) || new.peers.iter().any(is_met)) {
            self.0.remove(name);
        }
    }

    /// By a newer word than was heard here, a Primary went on without the copy here, and is away.
    pub fn is_left_behind(&self, world: &World<'_>, a: &Assignment) -> bool {
        let Some(boxes) = self.0.get(&a.resource) else { return false };
        Replica::copies(world, a)
            .any(|copy| boxes.contains(copy.on) && !copy.is_heard() && copy.is_called_ahead())
    }
}

/// The volumes for which `me` breaks ties, and of which `gone` was last heard to be Primary with that vote alone. The
/// tie-breaker reports them, because the next leader may be the box that was cut off.
pub fn primaries_by_tie(world: &World<'_>, me: &BoxName, gone: &BoxName) -> Vec<(VolumeId, BoxName)> {
    let all = world.intent.assignments.values();
    let voted = all.filter(|a| a.legs.get(me).is_some_and(|leg| leg.pool.is_none()));
    let ahead = voted.filter(|a| Replica::of(world, a, gone).is_some_and(|it| it.was_primary_by_tie()));
    ahead.map(|a| (a.id.clone(), gone.clone())).collect()
}
