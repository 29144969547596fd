//! Decides when a problem has appeared or cleared.

use std::{collections::BTreeMap, sync::Arc};

use holdfast_model::{
    intent::{SnapshotState, Volume},
    report::Report,
    step::lane,
    storage::disk::Standing,
    values::names::VolumeName,
};

use super::Entry;
use crate::{
    status::{
        self,
        problem::{Code, Problem},
        state::{State, volume_state},
    },
    world::view::View,
};

/// A change counts once it has lasted this long, so that an election or a daemon's restart sends no mail.
const SETTLE_MS: u64 = 10_000;
/// A restarted daemon has forgotten a disk's errors, and gets this long to see new ones.
const RECOUNT_S: u64 = 3_600;

/// Path and code identify a problem, whose text may change. Only notices are told apart by their text.
type Key = (String, String, Option<String>);

fn by_key(problems: impl Iterator<Item = Problem>) -> BTreeMap<Key, Problem> {
    let key =
        |it: &Problem| (it.path.clone(), it.code.clone(), it.is(Code::DaemonNotice).then(|| it.text.clone()));
    problems.map(|problem| (key(&problem), problem)).collect()
}

#[derive(Debug, Default)]
pub(super) struct Problems {
    /// Logged, and not cleared yet.
    pub open: BTreeMap<Key, Problem>,
    current: BTreeMap<Key, Problem>,
    /// Since when a key has been in only one of `open` and `current`.
    differs_ms: BTreeMap<Key, u64>,
}

impl Problems {
    pub fn resume(open: Vec<Problem>) -> Self {
        Self { open: by_key(open.into_iter()), ..Self::default() }
    }

    pub fn concern(&self, volume: &VolumeName) -> bool {
        let first = (lane(volume.as_str()), String::new(), None);
        self.current.range(&first..).next().is_some_and(|((path, ..), _)| *path == first.0)
    }

    pub fn observe(&mut self, view: &View, volumes: &[&Volume], now_s: u64) {
        let hidden = self.open.values().filter(|problem| may_be_hidden(problem, view, now_s));
        // The last of a key wins: its first line in `health`, or else the hidden problem.
        self.current = by_key(hidden.cloned().chain(status::problems_with(view, volumes).into_iter().rev()));
    }

    /// The changes that have lasted long enough by now.
    pub fn settled(&mut self, now_ms: u64) -> Vec<Entry> {
        // Each new volume would send two mails.
        let notable = self.current.iter().filter(|(_, it)| !it.is(Code::InitialSync)).map(|(key, _)| key);
        let appeared = notable.filter(|key| !self.open.contains_key(key));
        let cleared = self.open.keys().filter(|key| !self.current.contains_key(key));
        let since = |key: &Key| (key.clone(), self.differs_ms.get(key).copied().unwrap_or(now_ms));
        let (due, waiting): (BTreeMap<_, _>, _) =
            appeared.chain(cleared).map(since).partition(|(_, since_ms)| now_ms >= since_ms + SETTLE_MS);
        self.differs_ms = waiting;
        let entry = |kind, Problem { path, code, text, .. }| (kind, path, format!("{code}: {text}"));
        let settle = |key: Key| match self.current.get(&key) {
            Some(problem) => {
                self.open.insert(key, problem.clone());
                Some(entry("problem", problem.clone()))
            }
            None => self.open.remove(&key).map(|problem| entry("cleared", problem)),
        };
        due.into_keys().filter_map(settle).collect()
    }
}

/// Whether `health` can omit the problem now although nothing has fixed it.
fn may_be_hidden(problem: &Problem, view: &View, now_s: u64) -> bool {
    let (intent, name) = (&view.intent, problem.path.split('/').nth(1).unwrap_or_default());
    if problem.path.starts_with("nodes/") {
        let is_recounting = |report: &Arc<Report>| {
            let disk = report.disks.known().and_then(|disks| disks.get(problem.path.rsplit('/').next()?));
            now_s.abs_diff(report.since_s) < RECOUNT_S
                && disk.is_some_and(|disk| matches!(disk.standing, Standing::Claimed(_)))
        };
        let is_away = intent.members.contains_key(name) && !view.alive.contains(name);
        let is_unread = |report: &Arc<Report>| {
            problem.path.contains("/pools/") && report.vgs.known().is_none()
                || problem.path.contains("/disks/") && report.disks.known().is_none()
        };
        return is_away
            || view.reports.get(name).is_some_and(is_unread)
            || problem.is(Code::DiskFailing) && view.reports.get(name).is_some_and(is_recounting)
            || problem.is(Code::OrphanLv) && view.leader.is_none();
    }
    let Some(volume) = intent.volumes.get(name) else { return false };
    if problem.is(Code::ScheduleMissed) {
        // A restarted daemon needs a while to notice it again.
        let every_s = intent.group_of(volume).map_or(0, |group| group.schedule.every_s);
        let mut ready = intent.snapshots_of(volume).filter(|snapshot| snapshot.state == SnapshotState::Ready);
        return every_s > 0 && ready.all(|snapshot| snapshot.at_s.saturating_add(every_s) < now_s);
    }
    if problem.is(Code::BackupStale) {
        // The same for a volume without any backup.
        return status::backups::of_volume(view, volume).iter().any(|it| it.time.is_none());
    }
    // A wedged command takes the place of `stopped` in the state.
    problem.is(Code::VolumeStopped) && matches!(volume_state(view, volume), State::Wedged(_))
}
