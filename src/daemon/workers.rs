//! Runs each job in a thread of its own.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Instant,
};

use super::{
    Daemon,
    event::Event,
    monitor::{Note, Notes},
};
use crate::{
    core::{
        model::step::{Job, Step, StepClass, StepError},
        node::Input,
    },
    host::Host,
};

/// Jobs that run at once; a wedged one does not count.
const WORKERS: usize = 16;

impl Daemon {
    pub(super) fn start_jobs(&mut self) {
        while self.working < WORKERS {
            let Some(job) = self.jobs.pop_front() else { return };
            self.working += 1;
            let (host, events) = (Arc::clone(&self.edges.host), self.edges.events.clone());
            let monitor = self.edges.monitor.clone();
            let worker = std::thread::Builder::new().name("worker".to_owned());
            let Job { lane, steps } = job.clone();
            let spawned = worker.spawn(move || {
                let done = catch_unwind(AssertUnwindSafe(|| work(host.as_ref(), &job, &monitor)));
                // Without an end of it the lane would be taken for busy for ever.
                let why = "a bug in holdfast ended it; the log says where";
                let result = done.unwrap_or_else(|_| failed_at_first(&job.steps, why.to_owned()));
                let result = result.map_or(Ok(()), Err);
                drop(events.send(Event::Node(Input::JobDone { lane: job.lane, steps: job.steps, result })));
                drop(events.send(Event::WorkerFree));
            });
            if let Err(error) = spawned {
                log::error!("{lane}: no thread for its steps: {error}");
                self.working -= 1;
                let text = format!("no thread could be started for it: {error}");
                let result = failed_at_first(&steps, text).map_or(Ok(()), Err);
                self.post(Event::Node(Input::JobDone { lane, steps, result }));
            }
        }
    }
}

/// The answer for a worker with a bug: its steps are looked at and tried again like others that failed.
/// A job of which no step is known to be done.
fn failed_at_first(steps: &[Step], text: String) -> Option<(Step, StepError)> {
    steps.first().map(|step| (step.clone(), StepError { class: StepClass::Refused, text }))
}

/// Takes a job's steps in order; the first that fails ends it and is returned.
fn work(host: &dyn Host, job: &Job, monitor: &Notes) -> Option<(Step, StepError)> {
    for step in &job.steps {
        let begun = Instant::now();
        let result = host.apply(step);
        monitor.post(Note::step(step, begun.elapsed(), result.is_err()));
        match result {
            Ok(()) => log::info!("{}: {step}: done", job.lane),
            Err(error) => {
                let wedged = if error.class == StepClass::Wedged { " (wedged)" } else { "" };
                log::warn!("{}: {step}: {error}{wedged}", job.lane);
                return Some((step.clone(), error));
            }
        }
    }
    None
}
