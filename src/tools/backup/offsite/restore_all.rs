//! `holdfast offsite restore-all`: the newest saved settings, and the volumes that existed then.

use std::collections::BTreeSet;

use holdfast_model::{
    backup::is_temporary,
    values::{date::utc, names::VolumeName},
};

use super::{
    attempt::{Attempt, MARKS, is_restored},
    fetch::Stored,
    options::Restoring,
    restore::saved_spec,
    search::{Search, none_found},
};
use crate::{
    backup::{
        decide::{
            choice::{self, Chosen},
            listing::Backup,
        },
        settings,
    },
    client::{Spec, Tree, Volume},
    console::{say, warn},
    failure::{Failure, Kind, Outcome, fail},
};

/// The id of a restored volume's original.
const RESTORED_FROM: &str = "holdfast/restored-from";
/// Set while a restored volume lacks its settings.
const RESTORED_PART: &str = "holdfast/restored-part";

/// The object of a line `KIND/NAME/FILE:VALUE`.
fn name_in<'a>(line: &'a str, kind: &str) -> Option<&'a str> {
    line.strip_prefix(kind)?.strip_prefix('/')?.split('/').next()
}

struct Recovery<'a> {
    tree: Tree<'a>,
    options: &'a Restoring,
    asked: Spec,
    search: &'a Search,
    /// Its settings and its list of volumes count.
    newest: &'a Stored,
    settings: &'a str,
    /// Those of the settings that are for this cluster.
    lines: Vec<&'a str>,
}

/// Continues after a failure, and fails at the end.
pub(crate) fn run(tree: Tree<'_>, options: &Restoring) -> Outcome {
    let (asked, choice) = (Spec::of_operands(&options.spec)?, &options.choice);
    if choice.from.is_none() {
        return Err(Failure::used_wrongly("holdfast offsite restore-all needs --from TARGET"));
    }
    let present = restored_volumes(tree)?;
    let mut search = Search::run(tree, None, choice)?;
    search.unread_targets.pop().map_or(Ok(()), |(_, failure)| Err(failure))?;
    search.check_entries(options.skip_damaged)?;

    // The schedule may have backed up some restored volumes since, with settings that lack all others.
    for volume in &present {
        search.backups.remove(&volume.read("id")?);
    }
    let Some((_, newest)) = search.newest() else {
        return search.check_volumes().and(none_found("any volume", choice));
    };
    let newest = &Stored::read(search.restic(newest), newest)?;

    let settings = newest.settings.as_deref().map_err(|it| it.clone().advise("try an earlier --at"))?;
    let saved = settings.lines().filter(|line| !line.starts_with('#'));
    let (lines, foreign): (Vec<_>, Vec<_>) = saved.partition(|line| applies(line, tree));
    let recovery = Recovery { tree, options, asked, search: &search, newest, settings, lines };
    let mut is_complete = search.check_volumes().is_ok() & recovery.restore_cluster(&present).is_ok();

    let volumes = &newest.manifest.volumes;
    let (mut restored, mut damaged, mut without_backup) = (0, Vec::new(), Vec::new());
    for ((name, id), number) in volumes.iter().zip(1..) {
        say(format_args!("volume {number} of {}: {name}", volumes.len()));
        let Some(backup) = recovery.choose(name, id) else {
            without_backup.push(name.as_str());
            continue;
        };
        match recovery
            .restore_volume(name, id, backup)
            .inspect_err(|it| warn(format_args!("{name}: {}", it.text)))
        {
            Ok(()) => restored += 1,
            Err(failure) if failure.kind == Kind::Incomplete => damaged.push(name.as_str()),
            Err(_) => is_complete = false,
        }
    }
    recovery.list_left_out(&foreign)?;

    let summary = format!("{restored} of {} volumes are restored", volumes.len());
    if !is_complete {
        return fail(format!("{summary}: fix the errors above, and repeat the command"));
    }
    if !without_backup.is_empty() {
        return none_found(&without_backup.join(", "), choice)
            .map_err(|it| Failure::new(format!("{summary}; {}", it.text)));
    }
    if !damaged.is_empty() {
        return Err(Failure::new(format!("{summary}, and with damaged data skipped: {}", damaged.join(" ")))
            .of(Kind::Incomplete));
    }
    say(format_args!(
        "{summary}; to resume backups, write groups/GROUP/backup and run holdfast offsite setup --secrets FILE"
    ));
    Ok(())
}

/// All volumes. Fails unless this command has restored them: old settings would drop copies and snapshots of others.
fn restored_volumes(tree: Tree<'_>) -> Result<Vec<Volume<'_>>, Failure> {
    let all = Vec::from_iter(
        tree.names("volumes")?.into_iter().filter(|name| !is_temporary(name)).map(|it| tree.volume(it)),
    );
    for volume in &all {
        if volume.properties()?.get(RESTORED_FROM).is_none() {
            return fail(format!(
                "this cluster is not new, since it has the volume {:?}: use holdfast offsite restore VOLUME",
                volume.name
            ));
        }
    }
    Ok(all)
}

impl Recovery<'_> {
    fn apply(&self, is_chosen: impl Fn(&str) -> bool) -> Outcome {
        let chosen = Vec::from_iter(self.lines.iter().copied().filter(|line| is_chosen(line)));
        if chosen.is_empty() {
            Ok(())
        } else {
            settings::apply(self.tree, "the backup", &chosen.join("\n"), false)
        }
    }

    /// A cluster that backs up its volumes may be in use again, so it only gets the groups that it lacks.
    fn restore_cluster(&self, present: &[Volume<'_>]) -> Outcome {
        let plans = present.iter().map(Volume::plan).collect::<Result<Vec<_>, _>>()?;
        if plans.iter().all(Option::is_none) {
            return self.apply(|line| name_in(line, "volumes").is_none());
        }
        let groups = self.tree.names("groups")?;
        self.apply(|line| name_in(line, "groups").is_some_and(|name| !groups.iter().any(|it| it == name)))
    }

    fn choose(&self, name: &str, id: &str) -> Option<&Backup> {
        let existed = |id: &str| self.newest.manifest.volumes.values().any(|it| it == id);
        match choice::among_all(&self.search.backups, id, existed)? {
            Chosen::Apart(backup) => {
                warn(format_args!(
                    "{name} is not from the same instant as the rest of its set; for older backups that are: holdfast \
                     offsite restore {id} --set --as %-old"
                ));
                Some(backup)
            }
            Chosen::Consistent(backup) => {
                if let Some(newer) = self.search.backups[id].last().filter(|it| it.at_s > backup.at_s) {
                    warn(format_args!(
                        "{name} has a backup of {}, but the rest of its set does not",
                        utc(newer.at_s)
                    ));
                }
                Some(backup)
            }
        }
    }

    /// Its data, and then its settings. Those are written once only, since the volume may be in use afterwards.
    fn restore_volume(&self, name: &str, id: &str, backup: &Backup) -> Outcome {
        let volume = &self.tree.volume(VolumeName::new(name)?);
        let spec = &self.asked.over(&saved_spec(self.settings, name)?);
        let marks = format!("{RESTORED_FROM}={id} {RESTORED_PART}=data");
        let restore = || {
            let stored = &Stored::read(self.search.restic(backup), backup)?;
            Attempt {
                stored,
                volume,
                spec,
                skips_damage: self.options.skip_damaged,
                marks: Some(&marks),
                settings: &[],
            }
            .run(id)
        };

        let data =
            is_restored(volume, id, backup).and_then(|is_there| if is_there { Ok(()) } else { restore() });
        let has_data = data.as_ref().err().is_none_or(|it| it.kind == Kind::Incomplete);
        if has_data && volume.properties()?.get(RESTORED_PART).is_some() {
            volume.write("spec", &spec.split(&Spec::PLACEMENT).0.to_string())?;
            self.apply(|line| name_in(line, "volumes") == Some(name) && !is_set_by_restore(line))?;
            volume.write("properties", &format!("{RESTORED_PART}="))?;
        }
        data
    }

    /// `foreign` are the saved lines that are not for this cluster.
    fn list_left_out(&self, foreign: &[&str]) -> Outcome {
        let (present, volumes) = (settings::text(self.tree)?, &self.newest.manifest.volumes);
        let known = BTreeSet::from_iter(volumes.values());
        let removed = self.search.backups.iter().filter(|(id, _)| !known.contains(id));
        let elsewhere = self
            .lines
            .iter()
            .filter_map(|line| name_in(line, "volumes"))
            .filter(|it| !volumes.contains_key(*it));

        left_out(
            "volumes that had been removed, or belong to another cluster",
            removed.filter_map(|(_, all)| Some(all.last()?.name.as_str())),
        );
        left_out("volumes that were not backed up to this target", elsewhere);
        left_out(
            "settings of the old boxes and pools, and backup schedules",
            foreign
                .iter()
                .copied()
                .filter(|line| !line.ends_with(":none") && !present.lines().any(|it| it == *line)),
        );
        Ok(())
    }
}

fn is_set_by_restore(line: &str) -> bool {
    let (file, value) = line.split_once(':').unwrap_or_default();
    file.ends_with("/spec")
        || file.ends_with("/sector-size")
        || file.ends_with("/properties") && value.starts_with(MARKS)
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
