//! `holdfast offsite restore`: one volume, or its set.

use holdfast_model::values::{date::utc, names::VolumeName};

use super::{
    attempt::{Attempt, MARKS, is_restored, unmark},
    fetch::Stored,
    options::Restoring,
    search::{Search, none_found},
};
use crate::{
    backup::decide::{choice, listing::Backup},
    client::{Spec, Tree, Volume},
    console::warn,
    failure::{Failure, Kind, Outcome, fail},
};

/// A volume's spec in saved settings, without its sizes.
pub(super) fn saved_spec(settings: &str, name: &str) -> Result<Spec, Failure> {
    let value =
        |file: &str| settings.lines().find_map(|line| line.strip_prefix(&format!("volumes/{name}/{file}:")));
    let words = [value("spec").map(str::to_owned), value(Spec::SECTOR_SIZE).and_then(Spec::unusual_sectors)];
    Ok(Spec::of_operands(&Vec::from_iter(words.into_iter().flatten()))?.split(&Spec::SIZES).1)
}

/// `word` is a volume's name or id. In `pattern`, the new name, `%` stands for the old one.
pub(crate) fn run(tree: Tree<'_>, word: &str, pattern: &str, with_set: bool, options: &Restoring) -> Outcome {
    let asked = Spec::of_operands(&options.spec)?;
    VolumeName::new(pattern.replace('%', "a"))?;
    if with_set && !pattern.contains('%') {
        return Err(Failure::used_wrongly(format_args!(
            "{pattern:?} names one volume: for --set, write --as %-old"
        )));
    }

    let mut search = Search::run(tree, Some(word), &options.choice)?;
    search.check_volumes()?;
    search.check_entries(options.skip_damaged)?;
    check_own_target(tree, word, &search)?;
    let Some((id, backup)) = choice::named(&search.backups, word).map(|(id, it)| (id.clone(), it.clone()))
    else {
        return none_found(&format!("{word:?}"), &options.choice);
    };
    for (other, newest) in search
        .backups
        .iter()
        .filter(|(other, _)| **other != id)
        .filter_map(|(id, all)| Some((id, all.last()?)))
    {
        warn(format_args!(
            "{word:?} also names the volume of ID {other}, with backups up to {}; for that one: holdfast offsite restore {other}",
            utc(newest.at_s)
        ));
    }

    // A later backup may have been made while the volume was out of its set.
    let in_set = search.backups[&id].iter().rfind(|it| with_set && !it.set.is_empty()).cloned();
    let chosen = if let Some(in_set) = in_set {
        if in_set.at_s < backup.at_s {
            warn(format_args!("{} has a backup of {}, but its set does not", backup.name, utc(backup.at_s)));
        }
        whole_set(&mut search, &in_set, options)?
    } else {
        if !backup.set.is_empty() {
            warn(format_args!(
                "{} is one of {} volumes in a set: --set restores all from one instant",
                backup.name,
                backup.set.len()
            ));
        }
        vec![(id, backup)]
    };

    let volume_of =
        |it: &Backup| VolumeName::new(pattern.replace('%', &it.name)).map(|name| tree.volume(name));
    let mut result = Ok(());
    for (id, backup) in &chosen {
        let volume = &volume_of(backup)?;
        let restore = || {
            if with_set && is_restored(volume, id, backup)? {
                return Ok(());
            }
            let stored = &Stored::read(search.restic(backup), backup)?;
            let spec = &asked.over(&former_place(tree, stored, &asked, options.skip_damaged)?);
            Attempt {
                stored,
                volume,
                spec,
                skips_damage: options.skip_damaged,
                marks: with_set.then_some(""),
                settings: &own_settings(stored, id, volume)?,
            }
            .run(id)
        };
        match restore() {
            Err(failure) if failure.kind == Kind::Incomplete => result = Err(failure),
            other => other?,
        }
    }

    // The marks serve only to continue. From now on the volumes may be written.
    if with_set && result.is_ok() {
        chosen.iter().try_for_each(|(_, backup)| unmark(&volume_of(backup)?))?;
    }
    result
}

/// The files and values by which platforms know a volume. A second copy must not claim the same owner: one under another
/// name, or beside the original of this `id`.
fn own_settings<'a>(
    stored: &'a Stored,
    id: &str,
    new: &Volume<'_>,
) -> Result<Vec<(&'a str, &'a str)>, Failure> {
    let (old_name, name, tree) = (&stored.backup.name, &new.name, new.tree);
    let lines = stored.settings.iter().flat_map(|text| text.lines());
    let own = lines.filter_map(|line| line.strip_prefix(&format!("volumes/{old_name}/"))?.split_once(':'));
    let is_wanted = |(file, value): &(&str, &str)| {
        *file == "two-primaries" || *file == "properties" && !value.starts_with(MARKS)
    };
    let wanted = Vec::from_iter(own.filter(is_wanted));
    let original =
        tree.names("volumes")?.into_iter().find(|it| tree.volume(it).read("id").is_ok_and(|it| it == id));
    let owner = original.as_ref().unwrap_or(old_name);
    if name == owner || wanted.is_empty() {
        return Ok(wanted);
    }

    let names = wanted.iter().map(|(file, value)| value.split_once('=').map_or(*file, |(key, _)| key));
    let names = Vec::from_iter(names).join(", ");
    warn(format_args!("{name}: left out, since they belong to {owner}: {}", names.escape_debug()));
    Ok(Vec::new())
}

/// Another target may have older backups of the volume, but its newest are in its own.
fn check_own_target(tree: Tree<'_>, name: &str, search: &Search) -> Outcome {
    let volume = tree.volume(name);
    let own = if volume.exists()? { volume.plan()?.and_then(|plan| plan.to) } else { None };
    match search.unread_targets.iter().find(|(address, _)| Some(address) == own.as_ref()) {
        Some(_) => fail(format!(
            "the target of {name} cannot be read, as said above; to use another, name it with --from"
        )),
        None => Ok(()),
    }
}

/// The newest backups of one instant, each with its volume's id.
fn whole_set(
    search: &mut Search,
    of: &Backup,
    options: &Restoring,
) -> Result<Vec<(String, Backup)>, Failure> {
    search.add_set(of, &options.choice);
    search.check_volumes()?;
    search.check_entries(options.skip_damaged)?;
    match choice::of_set(&search.backups, &of.set) {
        Some(all) => Ok(of.set.iter().cloned().zip(all.into_iter().cloned()).collect()),
        None => fail(format!(
            "the set of {} has no backups of one instant: try an earlier --at, or restore each without --set: {}",
            of.name,
            of.set.join(" ")
        )),
    }
}

/// The volume's group, which decides who may use the data, its pool and its sectors. Boxes and labels may be others by now.
fn former_place(tree: Tree<'_>, stored: &Stored, asked: &Spec, skips_damage: bool) -> Result<Spec, Failure> {
    let saved = match &stored.settings {
        Ok(settings) => saved_spec(settings, &stored.backup.name)?,
        Err(failure) if skips_damage => {
            warn(format_args!("{}; check the volume's group and pool", failure.text));
            Spec::default()
        }
        Err(failure) => return Err(failure.clone().advise("to restore only the data, add --skip-damaged")),
    };
    let has_pool = saved.get("pool").map_or(Ok(false), |name| tree.has(format!("pools/{name}")))?;
    let place =
        saved.split(&Vec::from_iter(has_pool.then_some("pool").into_iter().chain([Spec::SECTOR_SIZE]))).0;

    let mut groups = Vec::new();
    for name in tree.names("groups")? {
        groups.push((tree.read(format!("groups/{name}/id"))?, name));
    }
    let by_id = groups.iter().find(|(id, _)| Some(id) == stored.backup.group.as_ref());
    match (
        by_id.or_else(|| groups.iter().find(|(_, name)| Some(name.as_str()) == saved.get("group"))),
        saved.get("group"),
    ) {
        (Some((_, name)), _) => return Ok(Spec::of_operands(&[format!("group={name}")])?.over(&place)),
        (None, Some(gone)) if !asked.has("group") => {
            warn(format_args!(
                "its group {gone} is gone, so it is restored into default, whose operators can use it"
            ));
        }
        (None, _) => {}
    }
    Ok(place)
}
