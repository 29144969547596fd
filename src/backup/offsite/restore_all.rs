//! `holdfast offsite restore-all`: the newest saved settings, and the volumes that existed then.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    manifest::SETTINGS,
    restore::{find, none_found, saved_spec},
};
use crate::{
    backup::{offsite::options::Choice, settings},
    client::{Spec, Tree},
    console::{say, warn},
    core::model::{backup::is_temporary, values::names::VolumeName},
    failure::{Failure, Outcome, fail},
};

/// Marks a restored volume with the id of its original, so that a repeated command knows it.
const RESTORED_FROM: &str = "holdfast/restored-from";

/// The object of a line `KIND/NAME/FILE:VALUE`.
fn name_in<'a>(line: &'a str, kind: &str) -> Option<&'a str> {
    line.strip_prefix(kind)?.strip_prefix('/')?.split('/').next()
}

/// Continues after a failure, and fails at the end.
pub(crate) fn run(tree: Tree<'_>, choice: &Choice, words: &[String]) -> Outcome {
    let (tree, asked) = (tree, Spec::of_operands(words)?);
    if choice.from.is_none() {
        return Err(Failure::used_wrongly("holdfast offsite restore-all needs --from TARGET"));
    }
    check_is_new(tree)?;
    let (found, whole) = find(tree, None, choice)?;
    let Some(newest) = found.last() else { return whole.and(none_found("any volume", choice)) };
    let (settings, volumes) = (newest.backup.text(&newest.restic, SETTINGS)?, newest.manifest()?.volumes);
    let (lines, foreign): (Vec<_>, Vec<_>) =
        settings.lines().filter(|line| !line.starts_with('#')).partition(|line| applies(line, tree));
    let apply = |is_chosen: &dyn Fn(&str) -> bool| {
        let chosen = Vec::from_iter(lines.iter().copied().filter(|line| is_chosen(line)));
        if chosen.is_empty() {
            Ok(())
        } else {
            settings::apply(tree, "the backup", &chosen.join("\n"), false)
        }
    };
    let mut is_complete = whole.is_ok() & apply(&|line| name_in(line, "volumes").is_none()).is_ok();
    let (mut restored, mut without_backup) = (BTreeSet::new(), Vec::new());
    for ((name, id), number) in volumes.iter().zip(1..) {
        let target = tree.volume(VolumeName::new(name.as_str())?);
        say(format_args!("volume {number} of {}: {name}", volumes.len()));
        let mark = format!("{RESTORED_FROM}={id}");
        let spec = asked.over(&saved_spec(&settings, name)?);
        let result = match found.iter().rfind(|it| it.id == *id) {
            _ if target.read("properties").is_ok_and(|all| all.contains(&mark)) => {
                target.write("spec", &spec.split(&Spec::PLACEMENT).0.to_string())
            }
            Some(found) => found.restore(&target, &spec, Some(&mark)),
            None => {
                without_backup.push(name.as_str());
                continue;
            }
        };
        match result {
            Ok(()) => drop(restored.insert(name.as_str())),
            Err(it) => warn(format_args!("{name}: {}", it.text)),
        }
    }
    let is_written =
        |line: &str| ["/spec:", "/sector-size:", RESTORED_FROM].iter().any(|it| line.contains(it));
    is_complete &=
        apply(&|line| name_in(line, "volumes").is_some_and(|it| restored.contains(it)) && !is_written(line))
            .is_ok();

    let present = settings::text(tree)?;
    let known = BTreeSet::from_iter(volumes.values());
    let removed = BTreeMap::from_iter(
        found.iter().filter(|it| !known.contains(&it.id)).map(|it| (&it.id, it.backup.name.as_str())),
    );
    let elsewhere =
        lines.iter().filter_map(|line| name_in(line, "volumes")).filter(|it| !volumes.contains_key(*it));
    left_out("volumes that had been removed, or belong to another cluster", removed.into_values());
    left_out("volumes that were not backed up to this target", elsewhere);
    left_out(
        "settings of the old boxes and pools, and backup schedules",
        foreign.into_iter().filter(|line| !line.ends_with(":none") && !present.lines().any(|it| it == *line)),
    );
    let summary = format!("{} of {} volumes are restored", restored.len(), volumes.len());
    if !is_complete || restored.len() + without_backup.len() < volumes.len() {
        return fail(format!("{summary}: fix the errors above, and repeat the command"));
    }
    if !without_backup.is_empty() {
        return none_found(&without_backup.join(", "), choice)
            .map_err(|it| Failure { text: format!("{summary}; {}", it.text), ..it });
    }
    say(format_args!(
        "{summary}; to resume backups, write groups/GROUP/backup and run holdfast offsite setup --secrets FILE"
    ));
    Ok(())
}

/// Old settings would drop copies and snapshots of a cluster that is in use.
fn check_is_new(tree: Tree<'_>) -> Outcome {
    for name in tree.names("volumes")?.into_iter().filter(|name| !is_temporary(name)) {
        let volume = tree.volume(name);
        if !volume.read("properties")?.contains(RESTORED_FROM) || volume.read("backed-up")? != "none" {
            return fail(format!(
                "this cluster is not new, since it has the volume {:?}: use holdfast offsite restore VOLUME",
                volume.name
            ));
        }
    }
    Ok(())
}

/// Whether a saved line is for the new cluster. Storage belongs to the old machines, and a trial restore must not
/// write to the real cluster's target.
fn applies(line: &str, tree: Tree<'_>) -> bool {
    let (file, value) = line.split_once(':').unwrap_or_default();
    let on = match Vec::from_iter(file.split('/'))[..] {
        ["nodes", _, "use"] | ["pools", _, "kind" | "claim" | "overcommit"] | ["groups", _, "backup"] => {
            return false;
        }
        ["pools", pool, _] => return tree.path("pools").join(pool).exists(),
        ["groups", _, "pool"] => return tree.path("pools").join(value).exists(),
        ["nodes", on, _] | ["volumes", _, "on", on, _] => on,
        ["preferred-leader"] if value != "auto" => value,
        _ => return true,
    };
    tree.path("nodes").join(on).exists()
}

fn left_out<'a>(what: &str, names: impl Iterator<Item = &'a str>) {
    let names = BTreeSet::from_iter(names);
    if !names.is_empty() {
        say(format_args!("left out: {what}"));
        names.iter().for_each(|name| say(format_args!("  {}", name.escape_debug())));
    }
}
