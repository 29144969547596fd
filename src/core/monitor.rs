//! Turns a series of views into events and rates.
//!
//! It runs beside the node and only reads its views, so it can neither delay nor change a decision. Each box keeps a log of
//! its own: that needs no leader, and survives the loss of any other box.

mod changes;
mod journal;
mod problems;
mod resyncs;
mod scope;

use std::{collections::BTreeSet, sync::Arc};

use holdfast_model::{
    activity::{Activity, Latency, News},
    values::names::{BoxName, VolumeName},
};

use super::{
    status::problem::{CLUSTER, Problem},
    world::view::View,
};
use changes::Changes;
use journal::Journal;
use problems::Problems;
use resyncs::Resyncs;

/// A daemon that has just started hears the other boxes one by one, which is no change in the cluster.
const STARTUP_MS: u64 = 5_000;

/// The kind, path and text of an event.
type Entry = (&'static str, String, String);

/// See the module.
#[derive(Debug, Default)]
pub struct Monitor {
    journal: Journal,
    changes: Changes,
    problems: Problems,
    resyncs: Resyncs,
    activity: Activity,
    started_ms: Option<u64>,
    last_view: Option<View>,
    /// The volumes that were not ready in that view, or had a problem.
    watched: BTreeSet<VolumeName>,
    last_leader: Option<BoxName>,
}

impl Monitor {
    /// Continues after a restart, from the saved events and [open problems](Self::open_problems). Damaged lines are skipped.
    pub fn resume<'a>(events: impl Iterator<Item = &'a str>, open: Vec<Problem>) -> Self {
        Self { journal: Journal::resume(events), problems: Problems::resume(open), ..Self::default() }
    }

    /// Compares the view with the previous one. `now_ms` never decreases; `now_s` is in seconds since 1970.
    pub fn observe(&mut self, view: &View, now_ms: u64, now_s: u64) {
        self.activity.now_s = now_s;
        self.activity.samples.retain(|on, _| view.alive.contains(on));
        let mut entries = Vec::new();
        let started_ms = *self.started_ms.get_or_insert_with(|| {
            entries.push((
                "daemon",
                CLUSTER.to_owned(),
                format!("started, version {}", env!("CARGO_PKG_VERSION")),
            ));
            now_ms
        });
        if !view.is_early && now_ms >= started_ms + STARTUP_MS {
            let view = View { activity: Arc::new(self.activity.only_hung()), ..view.clone() };
            if self.last_view.as_ref() != Some(&view) {
                entries.extend(self.compare(&view, now_s));
                self.count_leader_change(&view);
            }
            let settled = self.problems.settled(now_ms);
            if !settled.is_empty() || self.activity.problems.is_none() {
                let lines = self.open_problems().map(|it| format!("{} {} {}\n", it.code, it.path, it.text));
                self.activity.problems = Some(lines.collect::<String>().into());
            }
            entries.extend(settled);
            self.activity.resync_rates = self.resyncs.rates(now_ms);
            self.last_view = Some(view);
        }
        for entry in entries {
            self.journal.add(now_s, view.me.as_ref().map_or("-", BoxName::as_str), "-", entry);
        }
    }

    fn compare(&mut self, view: &View, now_s: u64) -> Vec<Entry> {
        let all = &view.intent.volumes;
        let volumes: Vec<_> = match self.last_view.as_ref().and_then(|old| scope::affected(old, view)) {
            Some(names) => names.union(&self.watched).filter_map(|name| all.get(name)).collect(),
            None => all.values().collect(),
        };
        let entries = self.changes.observe(view, &volumes);
        self.problems.observe(view, &volumes, now_s);
        self.resyncs.observe(view, &volumes);
        let is_watched = |name: &&VolumeName| !self.changes.is_ready(name) || self.problems.concern(name);
        self.watched = volumes.iter().map(|volume| &volume.name).filter(is_watched).cloned().collect();
        entries
    }

    fn count_leader_change(&mut self, view: &View) {
        let Some(leader) = &view.leader else { return };
        let before = self.last_leader.replace(leader.clone());
        self.activity.leader_changes += u64::from(before.is_some_and(|before| before != *leader));
    }

    /// Takes news from any box, including this one.
    pub fn hear(&mut self, news: News, now_s: u64) {
        match news {
            News::Accepted(on, request) => self.journal.add(
                now_s,
                on.as_str(),
                &request.user,
                ("request", request.path, request.command),
            ),
            News::Sample(on, sample) => drop(self.activity.samples.insert(on, sample)),
        }
    }

    /// A step of this kind has ended on this box.
    pub fn count_step(&mut self, kind: String, took_ms: u64, failed: bool) {
        let latency = self.activity.steps.entry(kind).or_default();
        for (count, bound_ms) in latency.within.iter_mut().zip(Latency::BOUNDS_MS) {
            *count += u64::from(took_ms <= bound_ms);
        }
        latency.count += 1;
        latency.failed += u64::from(failed);
        latency.sum_ms += took_ms;
    }

    /// The results so far, for [`View::activity`].
    pub fn activity(&self) -> Arc<Activity> {
        Arc::new(Activity { events: self.journal.lines.clone(), ..self.activity.clone() })
    }

    /// The problems that have been logged and not yet cleared.
    pub fn open_problems(&self) -> impl Iterator<Item = &Problem> {
        self.problems.open.values()
    }
}
