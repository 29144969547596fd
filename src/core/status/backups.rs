//! What `backed-up`, `health` and `status.json` say of off-site backups.

use holdfast_model::{
    backup::Destination,
    intent::Volume,
    util::ascii,
    values::date::{span_text, utc},
};
use serde::{Deserialize, Serialize};

use super::problem::{CLUSTER, Code, Problem};
use crate::world::view::View;

/// One destination of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Backup {
    /// `backup` or `standby`.
    pub kind: String,
    /// When the newest complete one was taken, in seconds since 1970.
    pub time: Option<u64>,
    /// Why the last run failed.
    pub error: Option<String>,
    /// Its line in `backed-up`.
    pub detail: String,
}

/// Rounded down to a unit of which there are at least two.
fn age_text(seconds: u64) -> String {
    let (name, unit) =
        [("d", 86_400), ("h", 3_600)].into_iter().find(|(_, unit)| seconds >= 2 * unit).unwrap_or(("m", 60));
    format!("{}{name}", seconds / unit)
}

/// Empty if the volume is not to be backed up.
pub fn of_volume(view: &View, volume: &Volume) -> Vec<Backup> {
    let Some(plan) = view.intent.backup_of(volume) else { return Vec::new() };
    let state = volume.backup.clone().unwrap_or_default();
    let describe = |(kind, Destination { at_s, error, damage, .. }): (&str, _)| {
        let error = error.or_else(|| damage.map(|it| it.explain(volume.name.as_str())));
        let age_s = at_s.and_then(|at_s| view.activity.now_s.checked_sub(at_s));
        let doing = if view.alive.contains(state.by.as_str()) { "running" } else { "interrupted" };
        let parts = [
            Some(format!("{} {kind}", at_s.map_or_else(|| "never".to_owned(), utc))),
            age_s.map(|age_s| format!("{} old", age_text(age_s))),
            state.running.then(|| format!("{doing} on {} since {}", state.by, utc(state.tried_s))),
            state.postponed.as_ref().map(|why| format!("postponed: {why}")),
            error.as_ref().map(|why| format!("failed: {why}")),
        ];
        let detail = ascii::line(&Vec::from_iter(parts.into_iter().flatten()).join(", "));
        Backup { kind: kind.to_owned(), time: at_s, error, detail }
    };
    state.destinations(volume.first_id().as_str(), plan).into_iter().map(describe).collect()
}

/// A failed run, and a backup that is too old.
pub(super) fn problems(view: &View, volume: &Volume) -> Vec<Problem> {
    let Some(plan) = view.intent.backup_of(volume) else { return Vec::new() };
    let (name, path, mut found) = (&volume.name, format!("volumes/{}", volume.name), Vec::new());
    for Backup { kind, time, error, .. } in of_volume(view, volume) {
        let age = time.and_then(|at_s| view.activity.now_s.checked_sub(at_s));
        let age = age.map_or_else(String::new, |age_s| format!(", {} ago", age_text(age_s)));
        let last = time.map_or_else(
            || "there is none yet".to_owned(),
            |at_s| format!("the newest is from {}{age}", utc(at_s)),
        );
        if let Some(why) = error {
            let text = format!(
                "{path}: its {kind} failed ({last}): {}; to retry now: holdfast offsite run {name}",
                ascii::line(&why)
            );
            found.push(Code::BackupFailed.at(&path, text));
        }
        if view.stale_backups.contains(&(volume.first_id().clone(), kind.as_str())) {
            let text = format!(
                "{path}: its {kind} is due every {}, and {last}: see {path}/backed-up, and systemctl \
                 status holdfast-offsite.timer on its boxes",
                span_text(plan.every_s)
            );
            found.push(Code::BackupStale.at(&path, text));
        }
    }
    found
}

/// Groups whose target lacks its secrets.
pub(super) fn unready(view: &View) -> impl Iterator<Item = Problem> {
    view.intent.groups.values().filter_map(|group| {
        let (name, missing) =
            (&group.name, group.backup_secrets.missing(group.backup.as_ref()?.to.as_ref()?)?);
        let text = format!(
            "groups/{name}: nothing is backed up without {missing}: run holdfast offsite setup {name}, and \
             keep the password outside the cluster"
        );
        Some(Code::BackupUnready.at(format!("groups/{name}"), text))
    })
}

pub(super) fn advice(view: &View) -> impl Iterator<Item = Problem> {
    let plans = view.intent.groups.values().filter_map(|group| Some((group, group.backup.as_deref()?)));
    let of_plans = plans.flat_map(|(group, plan)| {
        let (name, is_set_up) =
            (&group.name, plan.to.as_ref().is_some_and(|to| group.backup_secrets.missing(to).is_none()));
        let unread = (is_set_up && plan.read_all_s.is_none()).then(|| {
            format!(
                "checks read only a sample of its backups: to download all once a year, add read-all=1y to \
                 groups/{name}/backup, or else read-all=never"
            )
        });
        let texts = unread.into_iter().chain(plan.sparse_retention());
        texts.map(move |text| {
            Code::BackupPlanAdvice.at(format!("groups/{name}"), format!("groups/{name}: {text}"))
        })
    });
    awaits_first(view).into_iter().chain(of_plans).chain(undecided(view))
}

/// Groups that were left out while another has a target.
fn undecided(view: &View) -> impl Iterator<Item = Problem> {
    let groups = || view.intent.groups.values();
    let target = groups().find_map(|group| group.backup.as_ref()?.to.as_ref());

    groups().filter(|group| view.intent.lacks_backup_choice(group)).filter_map(move |group| {
        let (name, to) = (&group.name, target?.as_str());
        let text = format!(
            "groups/{name}: its volumes are not backed up: echo to={to} > groups/{name}/backup, and run holdfast \
             offsite setup {name}; or write none there"
        );
        Some(Code::BackupUndecided.at(format!("groups/{name}"), text))
    })
}

/// Volumes that wait for their first backup.
fn awaits_first(view: &View) -> Option<Problem> {
    let has_none =
        |volume: &&Volume| of_volume(view, volume).iter().any(|it| it.time.is_none() && it.error.is_none());
    let first = &view.intent.volumes.values().find(has_none)?.name;
    Some(Code::BackupAdvice.at(
        CLUSTER,
        format!("some volumes, like {first}, await their first backup: grep ^never volumes/*/backed-up"),
    ))
}
