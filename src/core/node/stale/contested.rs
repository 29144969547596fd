//! DRBD 8.4: keeps [`Report::contested`]. Without votes, a copy that stands alone is made Primary on the operator's
//! word that the other box is off or has let go. That word is wrong if the box goes on saying that it is Primary.

use holdfast_model::{
    drbd::{Peer, Role},
    report::Report,
    values::names::BoxName,
};

use crate::{node::Node, plan::waits::WaitsFor};

impl Node {
    /// Another box has just said this. What waits for that box to close it knew of the operator's word before.
    pub(in crate::node) fn note_contested(&mut self, from: &BoxName, report: &Report) {
        let is_closing = |why: &WaitsFor| matches!(why, WaitsFor::Closed(Some(by)) if by == from);
        let waiting =
            self.work.planned.waits().filter(|(name, why)| is_closing(why) && is_primary(report, name));
        for name in waiting.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            if self.is_wanted(&name) && !self.mine().contested.contains_key(&name) {
                self.change_mine().contested.insert(name, from.clone());
            }
        }
    }

    /// It ends when that box has let go or has no copy any more, when the role is taken from this one, and with a
    /// takeover, which says that the other is off.
    pub(in crate::node) fn sweep_contested(&mut self) {
        let stands = |name: &str, by: &BoxName| {
            let may_use = |report: &Report| report.drbd.known().is_none() || is_primary(report, name);
            let has_let_go = |peer: &Peer| peer.is_connected() && peer.role == Role::Secondary;
            self.is_wanted(name)
                && !self.is_ordered()
                && !self.mine().resource(name).is_some_and(|found| found.peers.values().any(has_let_go))
                && !is_primary(self.mine(), name)
                && self
                    .intent
                    .assignment_of(name)
                    .is_some_and(|a| self.intent.with_leaving(a).legs.contains_key(by))
                && self.reports.get(by).is_some_and(|report| may_use(report))
        };
        let over = self.mine().contested.iter().filter(|(name, by)| !stands(name, by));
        for name in over.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.change_mine().contested.remove(&name);
            self.work.planned.resource_changed(&name);
        }
    }

    fn is_wanted(&self, resource: &str) -> bool {
        let volume = self.intent.assignment_of(resource).and_then(|a| self.intent.volume_of(a));
        volume.is_some_and(|volume| volume.primary.as_ref() == Some(&self.me))
    }
}

fn is_primary(report: &Report, resource: &str) -> bool {
    report.resource(resource).is_some_and(|found| found.role == Role::Primary)
}
