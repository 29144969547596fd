//! Runs each job in a thread of its own.

use std::{
    collections::{BTreeMap, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Instant,
};

use holdfast_core::node::{
    Input,
    priority::{self, Priority},
};
use holdfast_model::{
    intent::Intent,
    step::{Job, SnapStep, Step, StepClass, StepError},
};

use super::{
    Daemon,
    event::Event,
    monitor::{Note, Notes},
    nice,
};
use crate::host::Host;

/// Jobs of one priority that run at once; a wedged one does not count.
const WORKERS: usize = 16;

/// For each priority, the jobs that wait and the number that run. A failover therefore never queues behind bulk work.
#[derive(Default)]
pub(super) struct Workers(BTreeMap<Priority, (VecDeque<Job>, usize)>);

impl Workers {
    pub fn add(&mut self, job: Job) {
        self.0.entry(Priority::of(&job)).or_default().0.push_back(job);
    }

    /// A job of this priority has ended.
    pub fn free(&mut self, priority: Priority) {
        self.0.entry(priority).and_modify(|(_, running)| *running -= 1);
    }

    pub fn are_busy(&self) -> bool {
        self.0.values().any(|(_, running)| *running > 0)
    }

    /// See [`priority::is_part_of_burst`].
    pub fn is_part_of_burst(&self, input: &Input, intent: &Intent) -> bool {
        priority::is_part_of_burst(
            input,
            intent,
            self.0.get(&Priority::Bulk).map_or(0, |(_, running)| *running),
        )
    }

    /// The most urgent job that may start. It counts as running.
    fn next(&mut self) -> Option<(Priority, Job)> {
        let mut open = self.0.iter_mut().filter(|(_, (_, running))| *running < WORKERS);
        open.find_map(|(priority, (waiting, running))| {
            Some((*priority, waiting.pop_front().inspect(|_| *running += 1)?))
        })
    }
}

impl Daemon {
    pub(super) fn start_jobs(&mut self) {
        while let Some((priority, job)) = self.workers.next() {
            let (host, events) = (Arc::clone(&self.edges.host), self.edges.events.clone());
            let monitor = self.edges.monitor.clone();
            let worker = std::thread::Builder::new().name("worker".to_owned());
            let Job { lane, steps } = job.clone();
            let spawned = worker.spawn(move || {
                let done = nice::run(priority, || {
                    catch_unwind(AssertUnwindSafe(|| work(host.as_ref(), &job, &monitor)))
                });
                // Without an end of it the lane would be taken for busy for ever.
                let why = "a bug in holdfast aborted this operation; see journalctl -u holdfast";
                let result = done.unwrap_or_else(|_| failed_at_first(&job.steps, why.to_owned()));
                let result = result.map_or(Ok(()), Err);
                if let [Step::Snap(SnapStep::LetGo { round, .. })] = &job.steps[..]
                    && let Some(resources) = host.take_written(round)
                {
                    drop(events.send(Event::Node(Input::WrittenDuring(round.clone(), resources))));
                }
                drop(events.send(Event::Node(Input::JobDone { lane: job.lane, steps: job.steps, result })));
                drop(events.send(Event::WorkerFree(priority)));
            });
            if let Err(error) = spawned {
                log::error!("{lane}: no thread could be started for its pending operations: {error}");
                self.workers.free(priority);
                let text = format!("no thread could be started for this operation: {error}");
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

#[cfg(test)]
mod tests {
    use holdfast_model::{
        drbd::numbers::META_NAME,
        intent::Assignment,
        step::{LvRef, lane},
        values::names::PoolName,
    };

    use super::*;

    #[test]
    fn a_burst_does_not_delay_a_volume_that_may_be_in_use() {
        let a: Assignment = serde_json::from_str(
            r#"{"id":"0000000000000001","resource":"db","secret":"00","minor":1000,"port":7000,"size":1,"born":true,"legs":{}}"#,
        )
        .unwrap();
        let pool = PoolName::new("main").unwrap();
        let lv = LvRef { pool, name: "db.0".to_owned(), id: a.id.clone(), device_nr: 0, life: 0 };
        let done = Input::JobDone { lane: lane("db"), steps: vec![Step::RemoveLv { lv }], result: Ok(()) };
        let running = |jobs| Workers([(Priority::Bulk, (VecDeque::new(), jobs))].into());
        let mut intent = Intent::default();
        assert_eq!([1, 2].map(|jobs| running(jobs).is_part_of_burst(&done, &intent)), [false, true]);
        intent.assignments.insert(a.id.clone(), a);
        assert!(!running(2).is_part_of_burst(&done, &intent));
    }

    #[test]
    fn the_store_and_a_failover_overtake_bulk_work() {
        let job = |name: &str, step: fn(String) -> Step| Job {
            lane: lane(name),
            steps: vec![step(name.to_owned())],
        };
        let adjust = |resource| Step::Adjust { resource, forget: Vec::new(), needs_source: false };
        let started =
            |workers: &mut Workers| Vec::from_iter(std::iter::from_fn(|| Some(workers.next()?.1.lane)));
        let mut workers = Workers::default();
        (0..50).for_each(|nr| workers.add(job(&nr.to_string(), adjust)));
        assert_eq!(started(&mut workers).len(), WORKERS);
        workers.add(job("db", |resource| Step::Promote { resource }));
        workers.add(job(META_NAME, adjust));
        let mut boot = job("three", |resource| Step::StrictQuorum { resource, on: true });
        boot.steps.push(adjust("three".to_owned()));
        workers.add(boot);
        assert_eq!(started(&mut workers), [META_NAME, "db"].map(lane));
        [Priority::Normal, Priority::Bulk].into_iter().for_each(|priority| workers.free(priority));
        assert_eq!(started(&mut workers), [lane(&WORKERS.to_string())]);
    }
}
