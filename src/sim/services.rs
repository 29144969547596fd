//! A box's service units (`holdfast serve`), each with a client that writes all the time; invariants 16 and 17.

use std::collections::BTreeMap;

use holdfast_model::{
    drbd::Role,
    report::Source,
    service::{GuestState, Phase, ServiceStep, Unit},
    step::{StepClass, StepError},
};

use super::{
    check::assignments,
    drbd::{BoxId, IoError},
    machine::ServiceFault,
    storage::failed,
    world::{Ev, World},
};

impl World {
    /// What the daemon sees of them.
    pub(super) fn units(&self, at: BoxId) -> BTreeMap<String, Unit> {
        let machine = &self.boxes[at];
        let lacks = (machine.service_fault == Some(ServiceFault::Lacks))
            .then(|| "lacks the model's package: mend".to_owned());
        machine
            .units
            .iter()
            .map(|(name, unit)| (name.clone(), Unit { lacks: lacks.clone(), ..unit.clone() }))
            .collect()
    }

    pub(super) fn set_service_fault(&mut self, at: BoxId, fault: Option<ServiceFault>) {
        if std::mem::replace(&mut self.boxes[at].service_fault, fault) != fault {
            self.ask_to_look(at, Source::Services, 0);
        }
    }

    pub(super) fn service_step(&mut self, at: BoxId, step: &ServiceStep) -> Result<(), StepError> {
        let name = step.resource().to_owned();
        let mut unit = self.boxes[at].units.get(&name).cloned().unwrap_or_default();
        match step {
            ServiceStep::Stop { .. } if unit.phase.is_active() => unit.phase = Phase::Stopping,
            ServiceStep::Migrate { run, .. } => unit.guest.ordered = Some(*run),
            ServiceStep::Stop { .. } => return Ok(()),
            ServiceStep::Start { run, .. } if *run == unit.run => return Ok(()),
            _ if unit.phase.is_active() => return Err(failed(StepClass::Busy, "its unit is active")),
            ServiceStep::Configure(config) => {
                unit.crc = config.crc();
                self.configure_guest(at, config);
            }
            ServiceStep::Start { run, incoming, .. } => {
                self.kernels.promote(at, &name)?;
                self.kernels
                    .open(at, &name)
                    .map_err(|error| failed(StepClass::Refused, format!("{error:?}")))?;
                (unit.run, unit.phase, unit.why) = (*run, Phase::Starting, None);
                unit.guest = GuestState::default();
                self.start_guest(at, &name, *incoming);
                self.serve_soon(at, name.clone());
            }
            ServiceStep::Ping { run, .. } => {
                drop(self.kernels.promote(at, &name));
                unit.pinged = Some(*run);
            }
            ServiceStep::Remove { .. } => {
                self.boxes[at].units.remove(&name);
                return Ok(());
            }
        }
        self.boxes[at].units.insert(name, unit);
        Ok(())
    }

    fn serve_soon(&mut self, at: BoxId, resource: String) {
        let delay = self.streams.of(at, &["service", &resource]).within(50, 500);
        self.after(delay, Ev::Serve(at, self.boot(at), resource));
    }

    /// An active unit's next move.
    pub(super) fn serve(&mut self, at: BoxId, name: String) {
        let Some(mut unit) = self.boxes[at].units.get(&name).cloned() else { return };
        let (found, fault) = (self.kernels.look(at, &name).unwrap_or_default(), self.boxes[at].service_fault);
        let is_cut_off = found.lacks_quorum() || found.role != Role::Primary;
        let stop = |why: &str| (Phase::Stopping, Some(why.to_owned()));
        (unit.phase, unit.why) = match (unit.phase, fault) {
            (Phase::Stopping, _) => {
                let is_busy = fault == Some(ServiceFault::Hangs);
                if self.version.is_9() && (is_cut_off || is_busy || found.is_frozen()) {
                    drop(self.kernels.force_secondary(at, &name));
                }
                if is_busy {
                    stop("the model keeps the mount busy")
                } else {
                    self.kernels.close(at, &name);
                    let is_released = found.role != Role::Primary || self.kernels.demote(at, &name).is_ok();
                    (if is_released { Phase::Ended } else { Phase::Stopping }, unit.why)
                }
            }
            (_, None | Some(ServiceFault::Lacks | ServiceFault::Hangs))
                if self.boxes[at].guests.contains_key(&name) =>
            {
                self.run_guest(at, &name, &mut unit)
            }
            _ if is_cut_off => stop("the volume lost its quorum"),
            (_, Some(ServiceFault::Fails)) => stop("the model's unit has failed"),
            (_, Some(ServiceFault::Stops)) => (Phase::Stopping, None),
            _ => {
                self.client_writes(at, &name);
                (Phase::Running, None)
            }
        };
        if unit.phase.is_active() {
            self.serve_soon(at, name.clone());
        }
        if self.boxes[at].units.insert(name, unit.clone()) != Some(unit) {
            self.ask_to_look(at, Source::Services, 0);
        }
    }

    pub(super) fn client_writes(&mut self, at: BoxId, name: &str) {
        let id = assignments(&self.check.durable).find(|a| a.resource == name).map(|a| a.id.clone());
        let Some(id) = id.filter(|_| self.admit_request(at, name, true)) else { return };
        let on = self.boxes[at].name.clone();
        let content = match self.kernels.write(at, name) {
            Ok(content) => content,
            Err(IoError::Frozen) => return,
            Err(IoError::Io | IoError::Gone) => {
                return self.check.fail(17, format!("a client of {name} on {on} gets an I/O error"));
            }
        };
        for other in (0..self.boxes.len()).filter(|other| *other != at) {
            let serves = self.boxes[other].units.get(name).is_some_and(|unit| unit.phase == Phase::Running)
                && self.boxes[other].guests.get(name).is_none_or(|guest| guest.is_here);
            if serves && self.kernels.write(other, name).is_ok() {
                self.check.fail(
                    16,
                    format!("{on} and {} both serve {name}, and can write", self.boxes[other].name),
                );
            }
        }
        if self.check.written.get(&id).is_some_and(|written| !self.kernels.descends(content, *written)) {
            self.check.fail(17, format!("{on} serves {name} without an acknowledged write"));
        }
        self.note_written(at, id, content);
    }
}
