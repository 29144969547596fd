//! A guest's unit, as `serve::guest` with a libvirt that needs only a network between the two boxes.

use holdfast_model::{
    drbd::{Role, dual_primary::primary_peers},
    service::{Config, Phase, Unit},
};

use super::{drbd::BoxId, machine::Guest, world::World};

/// How long the memory is copied.
const COPY_MS: u64 = 3_000;
/// A target that is the only Primary waits so long for the guest.
const ARRIVES_WITHIN_MS: u64 = 10_000;

type Outcome = (Phase, Option<String>);

impl World {
    pub(super) fn configure_guest(&mut self, at: BoxId, config: &Config) {
        let guests = &mut self.boxes[at].guests;
        guests.remove(&config.resource);
        guests.extend(config.spec.vm.iter().map(|_| (config.resource.clone(), Guest::default())));
    }

    pub(super) fn start_guest(&mut self, at: BoxId, name: &str, incoming: bool) {
        let Some(guest) = self.boxes[at].guests.get_mut(name) else { return };
        *guest = Guest { is_here: !incoming, ..Guest::default() };
        self.check.boots += u64::from(!incoming);
    }

    /// The next move of an active unit that is not stopping.
    pub(super) fn run_guest(&mut self, at: BoxId, name: &str, unit: &mut Unit) -> Outcome {
        let (found, now_ms) = (self.kernels.look(at, name).unwrap_or_default(), self.now_ms);
        let Some(guest) = self.boxes[at].guests.get_mut(name).filter(|guest| !guest.has_left) else {
            return (Phase::Stopping, None);
        };
        if found.role != Role::Primary {
            return (Phase::Stopping, Some("the volume is no longer Primary".to_owned()));
        }

        if !guest.is_here {
            let is_alone = primary_peers(&found) == 0 && !found.is_frozen();
            let since_ms = guest.since_ms.filter(|_| is_alone).unwrap_or(now_ms);
            guest.since_ms = Some(since_ms);
            let is_late = now_ms >= since_ms + ARRIVES_WITHIN_MS;
            return if is_late {
                (Phase::Stopping, Some("the guest did not arrive".to_owned()))
            } else {
                (Phase::Starting, None)
            };
        }

        let order = unit
            .guest
            .ordered
            .filter(|run| unit.guest.stayed.as_ref().is_none_or(|(failed, _)| failed != run));
        guest.since_ms = order.map(|_| guest.since_ms.unwrap_or(now_ms));
        let is_copied = guest.since_ms.is_some_and(|since_ms| now_ms >= since_ms + COPY_MS);
        self.client_writes(at, name);
        if let Some(run) = order.filter(|_| is_copied) {
            self.switch_over(at, name, run, unit);
        }
        (Phase::Running, None)
    }

    /// The migration's network may work while DRBD's does not. QEMU waits for the guest's writes first.
    fn switch_over(&mut self, at: BoxId, name: &str, run: u32, unit: &mut Unit) {
        let waits = |to: &BoxId| {
            self.boxes[*to].on
                && self.boxes[*to]
                    .units
                    .get(name)
                    .is_some_and(|it| (it.run, it.phase) == (run, Phase::Starting))
        };
        let Some(to) = (0..self.boxes.len()).find(waits) else {
            unit.guest.stayed = Some((run, "the model's target is gone".to_owned()));
            return;
        };
        if self.kernels.used(at, name).is_some_and(|it| it.is_in_flight || it.suspended_since_ms.is_some()) {
            return;
        }

        self.boxes[at].guests.insert(name.to_owned(), Guest { has_left: true, ..Guest::default() });
        self.boxes[to].guests.insert(name.to_owned(), Guest { is_here: true, ..Guest::default() });
    }
}
