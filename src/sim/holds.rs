//! What `holdfast hold` does on a model box, and the applications' requests that it meets.

use std::collections::BTreeMap;

use holdfast_model::{
    intent::Round,
    report::hold::{Held, Pause},
    step::{StepClass, StepError},
};

use super::{
    drbd::BoxId,
    machine::Holding,
    storage::{failed, refused},
    world::World,
};

/// A request counts as in flight for this long.
const REQUEST_MS: u64 = 100;

impl World {
    /// An application on this box makes a request. False: a hold keeps it waiting.
    pub(super) fn admit_request(&mut self, at: BoxId, resource: &str, is_write: bool) -> bool {
        let now_ms = self.now_ms;
        let anywhere = self.boxes.iter().flat_map(|machine| machine.holds.on.values());
        let mut anywhere = anywhere.filter(|hold| now_ms < hold.until_ms).flat_map(|hold| &hold.held);
        let mut is_admitted = !anywhere.any(|one| one.resource == resource && !one.pause.lvs().is_empty());

        let holds = &mut self.boxes[at].holds;
        for hold in holds.on.values_mut() {
            let Some(held) = hold.held.iter().find(|one| one.resource == resource) else { continue };
            if is_write && held.pause != Pause::Drbd {
                hold.written.insert(resource.to_owned(), held.pause != Pause::None);
            }
            is_admitted &= held.pause == Pause::None || now_ms >= hold.until_ms;
        }

        if is_admitted && !self.version.is_9() {
            holds.in_flight_until_ms.insert(resource.to_owned(), now_ms + REQUEST_MS);
        }
        is_admitted
    }

    pub(super) fn check_held(&self, at: BoxId, held: &[Held]) -> Result<(), StepError> {
        held.iter().try_for_each(|one| {
            let Some(found) = self.kernels.look(at, &one.resource) else { return refused("it is down") };
            if self.kernels.used(at, &one.resource).is_some_and(|used| used.is_in_flight) {
                return refused("writes are still in flight");
            }
            one.check(&found.as_one(), false).or_else(refused)
        })
    }

    /// DRBD 9 drains the requests in flight. 8.4 never completes them.
    pub(super) fn hold(
        &mut self,
        at: BoxId,
        round: &Round,
        held: &[Held],
        limit_s: u64,
    ) -> Result<(), StepError> {
        self.check_held(at, held)?;
        let (now_ms, machine) = (self.now_ms, &mut self.boxes[at]);
        // The process of a daemon that is dead lets go at once.
        if machine.mind.is_none() {
            return Ok(());
        }

        let is_busy = |one: &Held| machine.holds.in_flight_until_ms.get(&one.resource) > Some(&now_ms);
        if let Some(one) = held.iter().find(|one| one.pause == Pause::Drbd && is_busy(one)) {
            let text = format!(
                "a request to {} on {} was in flight at suspend-io, and hangs",
                one.resource, machine.name
            );
            self.check.fail(10, text);
        }

        // Model volumes have no file system to freeze, so a hold that pauses nothing has no process and no limit.
        let pauses = held.iter().any(|one| one.pause != Pause::None);
        let until_ms = if pauses { now_ms.saturating_add(limit_s.saturating_mul(1_000)) } else { u64::MAX };
        let holding = Holding { held: held.to_vec(), since_ms: now_ms, until_ms, written: BTreeMap::new() };
        machine.holds.on.insert(round.clone(), holding);
        Ok(())
    }

    pub(super) fn let_go(&mut self, at: BoxId, round: &Round, all_taken: bool) -> Result<(), StepError> {
        let hold = self.boxes[at].holds.on.remove(round).filter(|hold| self.now_ms < hold.until_ms);
        if !all_taken {
            return Ok(());
        }
        let hold = hold.ok_or_else(|| failed(StepClass::Refused, "it took too long, so the I/O went on"))?;

        self.check_held(at, &hold.held)?;
        self.boxes[at]
            .holds
            .written
            .extend((!hold.written.is_empty()).then(|| (round.clone(), hold.written)));
        Ok(())
    }
}
