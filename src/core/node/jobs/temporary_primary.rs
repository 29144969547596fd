//! Promotions of the daemon's own. To make a first copy or a file system, and on 8.4 to have a larger size taken over, it
//! makes the resource Primary for a moment. Nobody uses it then, and nobody can count on it: it is not shown
//! as used, nor as there before that is over. One that somebody has asked for is not shown before its command
//! has ended: 8.4 says Primary, then writes its metadata, and only then makes the device writable.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::{Resource, Role, numbers::META_NAME},
    step::{Job, SeedHow, Step},
};

/// DRBD's last event of it is there by then. If it is Primary still, somebody has opened it meanwhile.
const EVENT_WITHIN_MS: u64 = 1_000;

#[derive(Debug, Default)]
struct Moment {
    /// An event said that it is Primary.
    seen: bool,
    /// The step has ended, and then this has, too.
    until_ms: Option<u64>,
}

#[derive(Debug, Default)]
pub(in crate::node) struct TemporaryPrimaries {
    /// By resource.
    own: BTreeMap<String, Moment>,
    /// Resources that are being made Primary for somebody.
    asked: BTreeSet<String>,
    /// Resources whose demotion has begun, until it fails or DRBD reports it.
    pub(in crate::node) demoting: BTreeSet<String>,
}

impl TemporaryPrimaries {
    /// The resources that are being promoted, for somebody or for a moment.
    pub(in crate::node) fn promoting(&self) -> BTreeSet<String> {
        self.asked.iter().chain(self.own.keys()).cloned().collect()
    }

    /// This job starts; `is_primary`: somebody uses the resource already.
    pub(in crate::node) fn begin(&mut self, job: &Job, is_primary: impl Fn(&str) -> bool) {
        for step in &job.steps {
            if let Some(resource) = step.promotes() {
                self.own.remove(resource); // that one is for who asked for it
                self.asked.insert(resource.clone());
                self.demoting.remove(resource);
            } else if let Step::Demote { resource } = step {
                self.demoting.insert(resource.clone());
            }
        }
        let promoted = job.steps.iter().filter_map(promoted);
        let promoted = promoted.filter(|resource| *resource != META_NAME && !is_primary(resource));
        self.own.extend(promoted.map(|resource| (resource.to_owned(), Moment::default())));
    }

    /// These steps have ended, or were not taken.
    pub(in crate::node) fn end(&mut self, steps: &[Step], failed: bool, now_ms: u64) {
        for step in steps {
            if let Some(resource) = step.promotes() {
                self.asked.remove(resource);
            } else if failed && let Step::Demote { resource } = step {
                self.demoting.remove(resource);
            }
        }
        for resource in steps.iter().filter_map(promoted) {
            if let Some(moment) = self.own.get_mut(resource) {
                moment.until_ms = Some(now_ms + EVENT_WITHIN_MS);
            }
        }
    }

    /// Marks what DRBD says of a resource. Once it was Primary and is not any more, that is over.
    pub(in crate::node) fn mark(&mut self, name: &str, resource: &mut Resource) {
        let is_primary = resource.role == Role::Primary;
        if !is_primary {
            self.demoting.remove(name);
        }
        if let Some(moment) = self.own.get_mut(name) {
            resource.only_by_daemon = is_primary;
            moment.seen |= is_primary;
            if moment.seen && !is_primary {
                self.own.remove(name);
            }
        }
    }

    /// Resources for which the last event has had its time.
    pub(in crate::node) fn take_over(&mut self, now_ms: u64) -> Vec<String> {
        let is_over = |moment: &Moment| moment.until_ms.is_some_and(|until_ms| now_ms >= until_ms);
        let over = self.own.iter().filter(|(_, moment)| is_over(moment)).map(|(name, _)| name.clone());
        let over: Vec<String> = over.collect();
        self.own.retain(|_, moment| !is_over(moment));
        over
    }
}

fn promoted(step: &Step) -> Option<&str> {
    let (Step::Seed {
        resource,
        how: SeedHow::Force | SeedHow::Only | SeedHow::Outdated | SeedHow::Survivor,
    }
    | Step::Format { resource, .. }
    | Step::Resize { resource, .. }
    | Step::InvalidateRemote { resource, .. }) = step
    else {
        return None;
    };
    Some(resource)
}
