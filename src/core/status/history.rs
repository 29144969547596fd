//! What `status` and `health` say of snapshots on their way, and of those that stay behind.

use std::collections::BTreeMap;

use holdfast_model::{
    intent::{Volume, transfer::Stage},
    values::names::{BoxName, PoolName},
};

use super::{
    healing::listed,
    problem::{Code, Problem},
};
use crate::{
    leader::history::{Missing, missing, moving},
    world::{history::Gap, replica::Replica, view::View},
};

/// The volume's preload and its snapshots' transfer, as far as it has any.
pub(super) fn progress(view: &View, volume: &Volume) -> Vec<String> {
    let world = view.world();
    let percent = |to: &BoxName, lvs: &[String]| {
        let now = world.progress(to, volume.first_id()).filter(|now| lvs.contains(&now.lv));
        format!("{}%", now.map_or(0, |now| now.percent))
    };

    let a = view.intent.assignments.get(&volume.id);
    let pass = a.and_then(|a| {
        let it = a.preload.as_deref().filter(|it| matches!(it.stage, Stage::Pass | Stage::LastPass))?;
        let lvs =
            Vec::from_iter(a.devices().filter_map(|(nr, _)| it.lv_name(volume.first_id(), it.pass, nr)));
        let which =
            if it.stage == Stage::Pass { format!("pass {}", it.pass) } else { "last pass".to_owned() };
        Some(format!("copy from {} to {}, {which}, {}", it.from, it.to, percent(&it.to, &lvs)))
    });

    let due = Vec::from_iter(missing(&world, volume).into_iter().filter(|it| it.gap == Gap::Due));
    let running = due.iter().find_map(|it| Some((it.snapshot, it.snapshot.following.transfer.as_deref()?)));
    let snapshots = due.first().map(|first| match running {
        Some((snapshot, it)) => {
            let lvs = Vec::from_iter(snapshot.lv_names());
            let how = if it.is_paused { "waits for a resync".to_owned() } else { percent(&it.to, &lvs) };
            format!("snapshot {} from {} to {}, {how}; {} to go", snapshot.name, it.from, it.to, due.len())
        }
        None => format!("snapshots to {}, waiting for their turn; {} to go", first.on, due.len()),
    });
    pass.into_iter().chain(snapshots).collect()
}

/// How many snapshots this box has yet to send or to drop, also where the new box has no space for them.
pub(super) fn leaving(view: &View, on: &BoxName) -> usize {
    let world = view.world();
    let stuck = |volume| {
        missing(&world, volume).into_iter().filter(|it| it.gap == Gap::NoSpace).map(|it| it.snapshot)
    };
    let all = view
        .intent
        .volumes
        .values()
        .flat_map(|volume| moving(&world, volume).into_iter().chain(stuck(volume)));
    all.filter(|it| it.may_be_on(on)).count()
}

/// A line for each box and reason. A snapshot that is due counts only if it has fewer copies than its volume meanwhile.
fn lines(view: &View, volume: &Volume) -> Vec<(Code, String)> {
    let replicas = usize::from(view.intent.replicas_of(volume));
    let is_short = |it: &Missing<'_>| {
        it.snapshot.on.keys().filter(|on| view.intent.members.contains_key(*on)).count() < replicas
    };
    // The volume's own lines cover a copy that is away or resyncing.
    let is_ready = |on: &BoxName| {
        let a = view.intent.assignments.get(&volume.id);
        a.and_then(|a| Replica::of(&view.world(), a, on)).is_some_and(|copy| copy.is_up_to_date())
    };
    let is_told = |it: &&Missing<'_>| it.gap != Gap::Due || is_short(it) && is_ready(it.on);

    let mut groups: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for it in missing(&view.world(), volume).iter().filter(is_told) {
        let is_problem = is_short(it) && matches!(it.gap, Gap::Due | Gap::NoSpace);
        groups.entry((it.on, it.pool, it.gap, is_problem)).or_default().push(it.snapshot.name.as_str());
    }

    let line = |((on, pool, gap, is_problem), names): (_, Vec<&str>)| {
        let (name, count, why) = (&volume.name, names.len(), cause(view, on, pool, gap));
        let code = if is_problem { Code::SnapshotDegraded } else { Code::SnapshotAdvice };
        (code, format!("volumes/{name}: {on} lacks {count} of its snapshots ({}){why}", listed(&names)))
    };
    groups.into_iter().map(line).collect()
}

fn cause(view: &View, on: &BoxName, pool: &PoolName, gap: Gap) -> String {
    match gap {
        Gap::Due => "; they are being copied, see status".to_owned(),
        Gap::NoSpace => format!(
            ", since pool {pool} would become too full: {}, or remove snapshots",
            view.world().how_to_enlarge(on, pool)
        ),
        Gap::Unasked => {
            ", which date from before the upgrade; to copy them: echo all > snapshots-follow".to_owned()
        }
        Gap::StaysBehind => format!(
            ", which cannot be added to its copy in pool {pool}; they stay on the boxes that have them, until they expire or \
             you remove them"
        ),
    }
}

/// The snapshots that have fewer copies than their volume, and are to get more.
pub(super) fn problems(view: &View, volume: &Volume) -> impl Iterator<Item = Problem> {
    let all = lines(view, volume).into_iter().filter(|(code, _)| *code == Code::SnapshotDegraded);
    all.map(|(code, text)| code.at(format!("volumes/{}", volume.name), text))
}

/// The other snapshots that a copy lacks.
pub(super) fn advice(view: &View) -> impl Iterator<Item = String> {
    let all = view.intent.volumes.values().flat_map(|volume| lines(view, volume));
    all.filter(|(code, _)| *code == Code::SnapshotAdvice).map(|(_, text)| text)
}
