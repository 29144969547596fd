//! `echo BOX > continue-without`: the operator's word that the other box of [guarded](guard) volumes is off.

use holdfast_model::{
    drbd::guard,
    refusal::{Errno, Refusal, quote},
    values::names::BoxName,
};

use crate::{node::Node, world::replica::Replica};

impl Node {
    /// Lets the plan open all copies here that wait for that box.
    ///
    /// # Errors
    /// It is no member, or it is running.
    pub(in crate::node) fn continue_without(&mut self, off: &BoxName) -> Result<(), Refusal> {
        if !self.intent.members.contains_key(off) {
            let text = format!("{} is not a box of this cluster: ls nodes lists them", quote(off.as_str()));
            return Err(Refusal::new(Errno::NotFound, text));
        }
        if self.alive.contains(off) {
            return Err(Refusal::new(
                Errno::Busy,
                format!("{off} is running, so its copies still count: see health"),
            ));
        }

        let world = self.world();
        let shared = self.intent.assignments.values().filter(|a| a.is_guarded() && a.legs.contains_key(off));
        let own = shared.filter_map(|a| Replica::of(&world, a, &self.me)?.resource());
        let own = Vec::from_iter(own.filter(|resource| guard::may_close(resource)));
        if own.iter().any(|resource| !guard::is_closed(resource)) {
            let text = format!(
                "DRBD is still connected to {off}: power that box off, and repeat this after ten seconds"
            );
            return Err(Refusal::new(Errno::Busy, text));
        }

        for name in Vec::from_iter(own.iter().map(|resource| resource.name.clone())) {
            self.work.planned.resource_changed(&name);
            self.work.stale.unrivalled.insert(name);
        }
        Ok(())
    }
}
